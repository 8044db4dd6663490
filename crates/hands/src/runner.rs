//! Runs the jobs that the heart process sends. Each group has at most one job at a time, in its own
//! task, and a new job cancels the previous one.
//!
//! [`systole_supervisor::groups`] decides the steps of a job. This module carries them out.

mod actions;
mod adoption;
mod change_findings;
mod changes;
mod configure;
mod context;
mod contract;
mod error;
mod forwarding;
mod group;
pub mod group_checks;
mod hand_over;
mod jobs;
mod member;
mod monitor;
mod monitoring;
mod nonlocal_bind;
mod owner;
pub mod preflight;
mod start;
pub mod state_file;
mod stop;
#[cfg(test)]
pub mod testing;

pub use changes::ChangeTracker;
use context::ExecutorContext;
pub use contract::GroupExecutor;
pub use group::GroupRunner;
use group_checks::GroupChecks;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::network::forwarding::PortForwarder;
use systole_drivers::network::{NetworkWatchers, ServiceNetwork, seconds_left};
use systole_drivers::process::lasting::LastingCall;
use systole_drivers::process::orphans;
use systole_drivers::reports::TaskReport;
use systole_drivers::services::activity::ServiceReporter;
use systole_drivers::services::agent::ActionTimeouts;
use systole_drivers::services::kinds::mailto::Mailer;
use systole_drivers::services::kinds::systemd::SystemdBus;
use systole_drivers::services::replica::GroupReplicas;
use systole_drivers::task::{Locked, Stopwatch, now};
use systole_protocol::bridge::{GroupRequest, LogLevel};
use systole_supervisor::groups::{SavedState, Supervisor};
use systole_supervisor::maintenance::Maintenance;
use systole_supervisor::survival::{Reprieve, SparedGroups};
use systole_types::{
    GroupCondition, GroupId, Input, Job, JobId, JobKind, JobOutcome, NetworkResponse,
};
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::JoinHandle;

/// The job under way on one group.
#[derive(Debug)]
struct RunningJob {
    job: JobId,
    task: JoinHandle<()>,
}

/// Runs the resources of this node. Lives within a current-thread tokio runtime.
#[derive(Debug)]
pub struct Executor {
    shared: Arc<ExecutorContext>,
    pub groups: BTreeMap<GroupId, Arc<GroupRunner>>,
    replicas: BTreeMap<GroupId, GroupReplicas>,
    running: BTreeMap<GroupId, RunningJob>,
    /// Groups that are no longer in haresources, but may still run.
    removed: Vec<Arc<GroupRunner>>,
    spared: SparedGroups,
    /// The clock of `spared`.
    clock: Stopwatch,
    /// `None` once the daemon is about to exit.
    watchers: Option<Watchers>,
    options: ExecutorOptions,
    bus: SystemdBus,
}

/// The background tasks that do not belong to one group.
#[derive(Debug)]
struct Watchers {
    network: NetworkWatchers,
    checks: GroupChecks,
}

/// Settings that tests override: timeouts, the mailer and the directories.
#[derive(Debug, Clone, Default)]
pub struct ExecutorOptions {
    pub limits: Option<ActionTimeouts>,
    pub mailer: Mailer,
    /// The directory for state that the daemon needs again after a restart.
    pub run_dir: Option<PathBuf>,
    /// The directory with the saved copy of the keys.
    pub state_dir: Option<PathBuf>,
    pub instance_names: systole_drivers::services::kinds::ocf::InstanceNames,
}

/// Ends the first inspection, also if the heart process exits meanwhile and everything must stop.
struct InspectionGuard<'a>(&'a Arc<ExecutorContext>);

impl Drop for InspectionGuard<'_> {
    fn drop(&mut self) {
        self.0.supervise(Supervisor::end_inspection);
    }
}

impl Executor {
    /// Creates the executor and starts its background tasks. Does not touch any resource.
    pub fn with(
        configuration: &Configuration,
        reports: UnboundedSender<TaskReport>,
        options: &ExecutorOptions,
    ) -> Executor {
        let services = ServiceReporter::new(reports.clone());
        let network = ServiceNetwork::new(
            configuration.service_addresses(),
            configuration.address_lifetime_s(),
            reports.clone(),
        );

        let run_dir = options.run_dir.as_deref();
        let (previous, unreadable) = match run_dir.map(state_file::read).transpose() {
            Ok(previous) => (previous.flatten().unwrap_or_default(), None),
            Err(error) => (SavedState::default(), Some(error)),
        };
        let supervisor = Supervisor::new(configure::of_node(configuration), previous, now());
        let (configured, removed) = (supervisor.configured_groups(), supervisor.removed_groups());

        let shared = Arc::new(ExecutorContext {
            forwarder: PortForwarder::new(&configuration.core.me, run_dir, reports.clone()),
            network,
            reports,
            services,
            supervisor: Locked::new(supervisor),
            unblocked: tokio::sync::Notify::new(),
            progressed: tokio::sync::Notify::new(),
            waiters: Locked::default(),
            outdated: Locked::default(),
            removals: Locked::default(),
            unmanaged: Locked::default(),
            saving: Locked::default(),
            leftovers: Locked::default(),
            run_dir: options.run_dir.clone(),
        });
        if let Some(error) = unreadable {
            let text =
                format!("{error}. If you removed resources from haresources, stop them by hand");
            shared.log(LogLevel::Warn, text);
        }

        let mut replicas = BTreeMap::new();
        for group in &configuration.groups {
            if let Some(found) = GroupReplicas::of(
                group,
                configuration,
                options.state_dir.as_deref(),
                &shared.reports,
            ) {
                replicas.insert(group.id, found);
            }
        }

        let mut ping_nodes = Vec::new();
        for ping in &configuration.pings {
            ping_nodes.extend(ping.hosts.iter().cloned());
        }
        let watchers = Watchers {
            network: shared.network.watch(Vec::new(), ping_nodes, |_| None),
            checks: GroupChecks::new(run_dir, shared.supervisor.clone(), shared.reports.clone()),
        };

        let mut executor = Executor {
            groups: BTreeMap::new(),
            replicas,
            running: BTreeMap::new(),
            spared: SparedGroups::default(),
            clock: Stopwatch::start(),
            watchers: Some(watchers),
            removed: Vec::new(),
            options: options.clone(),
            bus: SystemdBus::default(),
            shared,
        };
        executor.add_runners(configuration, &configured, &removed, &BTreeMap::new());
        executor.watch(configuration);
        executor
    }

    /// Cancels a group's job. Jobs run on this thread, so an unfinished one cannot complete
    /// concurrently.
    fn cancel_job(&mut self, group: GroupId) -> Option<JoinHandle<()>> {
        let RunningJob { job, task } = self.running.remove(&group)?;
        if !task.is_finished() {
            task.abort();
            self.shared.done(job, group, JobOutcome::Cancelled);
        }
        Some(task)
    }

    /// Starts a job. A job still running for the group is reported as cancelled and its processes
    /// are killed. The new job begins once they have exited.
    pub fn run(&mut self, job: Job) {
        if job.kind == JobKind::Announce {
            return self.announce(&job);
        }
        let Job { id, group, .. } = job;
        let Some(runner) = self.groups.get(&group).cloned() else {
            drop(self.cancel_job(group));
            let why = format!("group {group} is not in this node's haresources");
            return self.shared.done(id, group, JobOutcome::Failed { why });
        };

        if job.addresses_first {
            runner.drop_addresses();
            if self
                .running
                .get(&group)
                .is_some_and(|running| running.job == id)
            {
                // Let the running stop job continue.
                return;
            }
        }
        runner.make_way_for(&job);

        let before = self.cancel_job(group);
        let task = tokio::spawn(async move {
            if let Some(before) = before {
                // Wait for the previous task to end, whatever its result.
                let _ = before.await;
            }
            runner.run_job(job).await;
        });
        self.running.insert(group, RunningJob { job: id, task });
    }

    /// Announces the group's addresses without cancelling its running job.
    fn announce(&self, job: &Job) {
        let outcome = self
            .groups
            .get(&job.group)
            .map_or(JobOutcome::Done, |runner| runner.announce());
        self.shared.done(job.id, job.group, outcome);
    }

    /// Renews the address leases of `groups`, as granted at `since_ns`.
    pub fn renew_leases(&mut self, groups: &[GroupId], since_ns: u64) {
        let runners: Vec<_> = groups
            .iter()
            .filter_map(|group| self.groups.get(group))
            .collect();
        let specs: Vec<_> = runners
            .iter()
            .flat_map(|runner| runner.leased_specs())
            .collect();
        self.shared.network.addresses.lock().renew(&specs, since_ns);
        runners
            .into_iter()
            .for_each(|runner| runner.announce_adopted());
    }

    /// Lets `groups` run for `lifetime_s` of maintenance, even if the heart process exits.
    pub fn maintain(&mut self, groups: &[GroupId], since_ns: u64, lifetime_s: u32) {
        let left = Duration::from_secs(seconds_left(lifetime_s, since_ns).into());
        self.spared
            .replace(groups.iter().copied(), self.clock.now() + left);

        let runners = groups.iter().filter_map(|group| self.groups.get(group));
        let specs: Vec<_> = runners.flat_map(|runner| runner.leased_specs()).collect();
        let until_ns = since_ns.saturating_add(u64::from(lifetime_s) * 1_000_000_000);
        self.shared
            .network
            .addresses
            .lock()
            .leases
            .extend(&specs, until_ns);
    }

    /// Leaves `groups` running for `lifetime_s` seconds, so that the daemon can adopt them after
    /// its restart.
    pub fn leave(&mut self, groups: &[GroupId], since_ns: u64, lifetime_s: u32) {
        let left = Duration::from_secs(seconds_left(lifetime_s, since_ns).into());
        let running = self.groups_that_may_run();
        let uncovered = self
            .spared
            .leave_for_restart(self.clock.now(), groups, left, &running);
        for runner in uncovered
            .iter()
            .filter_map(|group| self.groups.get(group).cloned())
        {
            tokio::spawn(async move {
                tokio::time::sleep(left).await;
                runner.release().await
            });
        }

        // The daemon is about to exit, so stop the background tasks that monitor and repair
        // resources.
        self.watchers = None;
        self.replicas.values().for_each(GroupReplicas::suspend);
        for runner in groups.iter().filter_map(|group| self.groups.get(group)) {
            runner.stop_monitoring();
            runner.leave_addresses(seconds_left(lifetime_s, since_ns));
        }
        self.shared
            .supervise(|supervisor| supervisor.leave_running(groups, now() + left));
    }

    fn groups_that_may_run(&self) -> BTreeSet<GroupId> {
        let running = self.groups.iter().filter(|(_, runner)| runner.may_run());
        running.map(|(group, _)| *group).collect()
    }

    fn reprieve(&self) -> Option<Reprieve> {
        self.spared
            .reprieve(self.clock.now(), &self.groups_that_may_run())
    }

    fn disable_addresses(&mut self, groups: &[GroupId]) {
        let runners = groups.iter().filter_map(|group| self.groups.get(group));
        let specs = runners.flat_map(|runner| runner.leased_specs());
        let ips = specs.map(|spec| spec.ip).collect();
        if let Err(why) = self.shared.network.addresses.lock().disable_addresses(ips) {
            self.shared.log(LogLevel::Error, why.to_string());
        }
    }

    /// Returns each agent's process lock, so that a test can wait until no agent runs.
    #[cfg(test)]
    pub fn process_locks(&self) -> Vec<systole_drivers::process::ProcessLock> {
        self.groups
            .values()
            .flat_map(|runner| runner.agents().map(|(_, agent)| runner.process_lock(agent)))
            .collect()
    }

    /// Returns a handle that reports the progress of the last configuration change.
    pub fn changes(&self) -> ChangeTracker {
        ChangeTracker(Arc::clone(&self.shared))
    }

    /// Probes a group's addresses in the background, and reports the result.
    pub fn probe(&mut self, group: GroupId, span: Duration) {
        let Some(runner) = self.groups.get(&group).cloned() else {
            return;
        };
        tokio::spawn(async move {
            let wire = runner.probe(span).await;
            // Sending fails only after the main loop has exited.
            let _ = runner.shared.reports.send(TaskReport::Input(Input::Reply(
                NetworkResponse::Probed {
                    group,
                    result: wire,
                },
            )));
        });
    }

    /// Kills the agents of the previous run, and recovers its routes.
    fn recover_previous_run(&self) {
        let Some(run_dir) = &self.shared.run_dir else {
            return;
        };

        let rejoins = self.lasting_rejoins();
        let names: Vec<_> = rejoins.keys().cloned().collect();
        let spared = orphans::kill_previous(run_dir, &names);
        for (name, call) in rejoins {
            if let Some(process) = spared.get(&name) {
                call.inherit(*process);
            }
        }

        let addresses = &self.shared.network.addresses;
        if let Err(error) = addresses.lock().source_routes.recover(run_dir) {
            let text = format!("{error}. Check the routes whose source is a service address");
            self.shared.log(LogLevel::Warn, text);
        }
    }

    fn lasting_rejoins(&self) -> BTreeMap<String, LastingCall> {
        let replicas = self.replicas.values();
        replicas.flat_map(GroupReplicas::lasting_rejoins).collect()
    }

    fn leave_rejoins(&self) {
        for (name, call) in self.lasting_rejoins() {
            call.leave(&name);
        }
        self.replicas.values().for_each(GroupReplicas::suspend);
    }

    fn remove_switchover_rules(&self) {
        let may_have_tables = self.groups.values().any(|runner| runner.hands_over());
        if self.shared.network.filter.sweep(may_have_tables) {
            let text = "Removed the nftables rules and routes of an interrupted switchover. \
                        No action is needed.";
            self.shared.log(LogLevel::Info, text.to_owned());
        }
    }
}

impl GroupExecutor for Executor {
    fn carry_out(&mut self, operation: GroupRequest) {
        match operation {
            GroupRequest::Do(job) => self.run(job),
            GroupRequest::RenewAddresses { groups, since_ns } => {
                self.renew_leases(&groups, since_ns)
            }
            GroupRequest::Maintain {
                groups,
                since_ns,
                lifetime_s,
            } => self.maintain(&groups, since_ns, lifetime_s),
            GroupRequest::Leave {
                groups,
                since_ns,
                lifetime_s,
            } => self.leave(&groups, since_ns, lifetime_s),
            GroupRequest::LeaveRejoins => self.leave_rejoins(),
            GroupRequest::SetMaintenance(record) => {
                // A daemon that starts during maintenance spares all groups, even those that it runs
                // only later.
                let is_leaving = self.watchers.is_none();
                if record.left_ms == 0 && !is_leaving {
                    self.spared = SparedGroups::default();
                }

                let maintenance = Maintenance::new(&record, now());
                self.shared
                    .supervise(|supervisor| supervisor.set_maintenance(maintenance));
            }
            GroupRequest::DisableAddresses { groups } => self.disable_addresses(&groups),
            GroupRequest::Steer { group, steer } => {
                if let Some(replicas) = self.replicas.get(&group) {
                    replicas.instruct(steer);
                }
            }
            GroupRequest::Probe { group, span_ms } => {
                self.probe(group, Duration::from_millis(span_ms))
            }
        }
    }

    fn configure(&mut self, configuration: &Configuration, edited: &BTreeSet<GroupId>) {
        self.reconfigure(configuration, edited);
    }

    fn spare(&mut self, groups: &[GroupId], span: Duration) {
        let named = |group: &GroupId| groups.is_empty() || groups.contains(group);
        let spared = self.groups.keys().copied().filter(named);
        self.spared.replace(spared, self.clock.now() + span);
    }

    fn spares_for(&self) -> Option<Duration> {
        Some(self.reprieve()?.remaining)
    }

    /// Inspects all groups concurrently, and preloads data that a failover needs. Starts monitoring
    /// the groups that are running.
    async fn inspect_all(&mut self) -> Vec<(GroupId, GroupCondition)> {
        self.recover_previous_run();
        self.shared.supervise(Supervisor::begin_inspection);
        let inspection = InspectionGuard(&self.shared);
        self.remove_switchover_rules();

        let mut inspections = Vec::new();
        for (id, runner) in self.groups.clone() {
            let task = tokio::spawn(async move {
                runner.prepare().await;
                runner.inspect().await
            });
            inspections.push((id, task));
        }

        let mut found = Vec::new();
        for (id, inspection) in inspections {
            // If the inspection panicked, assume that something is running.
            found.push((id, inspection.await.unwrap_or(GroupCondition::Partial)));
        }
        drop(inspection);

        // Start monitoring only at this point: the heart process ignores failures of a group whose
        // state it has not received.
        for (id, condition) in &found {
            if let Some(runner) = self.groups.get(id) {
                runner.conclude(JobKind::Inspect, &JobOutcome::Found(*condition));
            }
        }
        found
    }

    /// Stops all groups concurrently after the heart process has exited, each in reverse start
    /// order and within its own timeouts. Returns whether every stop succeeded.
    async fn release_everything(&mut self) -> bool {
        self.replicas.values().for_each(GroupReplicas::suspend);

        let mut spared = BTreeSet::new();
        if let Some(reprieve) = self.reprieve() {
            for runner in reprieve.groups.iter().filter_map(|id| self.groups.get(id)) {
                runner.leave_addresses(reprieve.address_lifetime_s());
            }
            spared = reprieve.groups;
        }

        let ending = |group: &GroupId| !spared.contains(group);
        let busy: Vec<GroupId> = self.running.keys().copied().filter(ending).collect();
        self.groups
            .values()
            .for_each(|runner| runner.stop_monitoring());
        let cancelled: Vec<_> = busy
            .into_iter()
            .filter_map(|group| self.cancel_job(group))
            .collect();
        let runners = self
            .groups
            .iter()
            .filter(|(group, _)| ending(group))
            .map(|(_, runner)| Arc::clone(runner));
        let stops: Vec<_> = runners
            .map(|runner| tokio::spawn(async move { runner.release().await }))
            .collect();
        for task in cancelled {
            let _ = task.await;
        }
        let mut all = true;
        for stop in stops {
            // A stop that panicked counts as failed.
            all &= stop.await.unwrap_or(false);
        }
        all
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        self.replicas.values().for_each(GroupReplicas::suspend);
        // Monitoring tasks hold their runners, so break the reference cycle.
        self.groups
            .values()
            .for_each(|runner| runner.stop_monitoring());
        for running in self.running.values() {
            running.task.abort();
        }
        self.shared.close();
    }
}

#[cfg(test)]
mod tests;
