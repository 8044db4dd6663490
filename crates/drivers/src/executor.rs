//! Runs the jobs that the heart process sends. Each group has at most one job at a time, in its own
//! task, and a new job cancels the previous one.
//!
//! [`systole_supervisor::groups`] decides the steps of a job. This module carries them out.

mod actions;
mod adoption;
mod change_findings;
mod compose;
mod context;
mod deadlines;
mod error;
mod forwarding;
mod hand_over;
mod jobs;
mod member;
mod monitoring;
mod nonlocal_bind;
pub mod preflight;
pub mod reload;
mod runner;
mod standby;
mod start;
mod stop;

use crate::agent::environment::ScriptEnvironment;
use crate::agent::systemd::SystemdBus;
use crate::agent::{ActionTimeouts, orphans};
use crate::group_checks;
use crate::native::mailto::Mailer;
use crate::network::forwarding::PortForwarder;
use crate::network::{ServiceNetwork, seconds_left};
use crate::replica::GroupReplicas;
use crate::services::ServiceReporter;
use crate::task::{Locked, Task, now};
use crate::work::{GroupExecutor, TaskReport};
use adoption::UnmanagedServices;
use context::ExecutorContext;
pub use runner::GroupRunner;
use standby::StandbyFindings;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use systole_config::Configuration;
use systole_protocol::bridge::{GroupRequest, LogLevel};
use systole_supervisor::groups::{
    GroupHandle, NodeConfiguration, PreviousRun, SavedPart, Supervisor,
};
use systole_supervisor::maintenance::Maintenance;
use systole_types::{
    GroupCondition, GroupId, Input, Job, JobId, JobKind, JobOutcome, NetworkResponse,
};
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::JoinHandle;
use tokio::time::Instant;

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
    /// Groups that the daemon's previous run had started, but that are no longer in haresources.
    _removed: Vec<Arc<GroupRunner>>,
    /// The groups that keep running without the heart process, as during maintenance, and until
    /// when.
    spared: (BTreeSet<GroupId>, Option<Instant>),
    /// Background tasks: address monitoring and leader checks.
    watchers: Vec<Task>,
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
    pub instance_names: crate::agent::ocf::InstanceNames,
}

/// Ends the first inspection, also if the heart process exits meanwhile and everything must stop.
struct InspectionGuard<'a>(&'a ExecutorContext);

impl Drop for InspectionGuard<'_> {
    fn drop(&mut self) {
        self.0.supervise(Supervisor::end_inspection);
    }
}

/// Creates the runners of one configuration.
struct RunnerFactory<'a> {
    configuration: &'a Configuration,
    options: &'a ExecutorOptions,
    shared: &'a Arc<ExecutorContext>,
    replicas: &'a BTreeMap<GroupId, GroupReplicas>,
    environment: Arc<ScriptEnvironment>,
    bus: SystemdBus,
}

impl RunnerFactory<'_> {
    /// Creates a runner for each group, including the resources that the change removed from it.
    fn configured_groups(&self) -> BTreeMap<GroupId, Arc<GroupRunner>> {
        let handles = self.shared.supervisor.lock().configured_groups();
        let mut groups = BTreeMap::new();
        for (handle, group) in handles.into_iter().zip(&self.configuration.groups) {
            let mut runner = self.runner(handle);
            let earlier = self.shared.supervisor.lock().earlier(handle);
            if let Some(earlier) = earlier {
                let mut earlier = self.runner(earlier);
                earlier.process_lock = runner.process_lock.clone();
                runner.earlier = Some(self.register_outdated(earlier));
            }

            if let Some(state_dir) = &self.options.state_dir {
                match UnmanagedServices::of(group, state_dir) {
                    Ok(Some(services)) => {
                        self.shared.unmanaged.lock().insert(handle, services);
                        self.shared
                            .supervise(|supervisor| supervisor.set_unmanaged(handle));
                    }
                    Ok(None) => {}
                    Err(error) => self.shared.log(LogLevel::Warn, error.to_string()),
                }
            }
            groups.insert(group.id, Arc::new(runner));
        }
        groups
    }

    /// Creates the runners of the groups that the change removed entirely.
    fn removed_groups(&self) -> Vec<Arc<GroupRunner>> {
        let handles = self.shared.supervisor.lock().removed_groups();
        let runners = handles.into_iter().map(|handle| self.runner(handle));
        runners
            .map(|runner| self.register_outdated(runner))
            .collect()
    }

    fn register_outdated(&self, runner: GroupRunner) -> Arc<GroupRunner> {
        let runner = Arc::new(runner);
        let mut outdated = self.shared.outdated.lock();
        outdated.insert(runner.handle, Arc::downgrade(&runner));
        runner
    }

    fn runner(&self, handle: GroupHandle) -> GroupRunner {
        let group = self.shared.supervisor.lock().definition(handle).clone();
        let members = member::of_group(
            &group,
            self.configuration,
            &self.environment,
            &self.bus,
            self.options,
            self.replicas.get(&group.id),
        );

        let is_pair = self.configuration.core.nodes.len() == 2;
        GroupRunner::new(handle, &group, members, Arc::clone(self.shared), is_pair)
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
        let previous = run_dir.map(|dir| reload::read_previous_run(dir, &configuration.groups));
        let (previous, unreadable) = match previous.transpose() {
            Ok(previous) => (previous.unwrap_or_default(), None),
            Err(error) => (PreviousRun::default(), Some(error)),
        };
        let node = NodeConfiguration {
            me: &configuration.core.me,
            groups: &configuration.groups,
            service_defaults: &configuration.service_defaults,
        };
        let standby = StandbyFindings::new(reports.clone());
        let shared = Arc::new(ExecutorContext {
            forwarder: PortForwarder::new(&configuration.core.me, run_dir, reports.clone()),
            network,
            reports,
            services,
            standby,
            supervisor: Locked::new(Supervisor::new(node, &previous, now())),
            unblocked: tokio::sync::Notify::new(),
            waiters: Locked::default(),
            outdated: Locked::default(),
            unmanaged: Locked::default(),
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

        let factory = RunnerFactory {
            configuration,
            options,
            shared: &shared,
            replicas: &replicas,
            environment: Arc::new(ScriptEnvironment::new(configuration)),
            bus: SystemdBus::default(),
        };
        let groups = factory.configured_groups();
        let removed = factory.removed_groups();

        let specs = groups
            .values()
            .map(|runner| (runner.id, runner.specs()))
            .collect();
        let ping_nodes = configuration
            .pings
            .iter()
            .flat_map(|ping| ping.hosts.clone())
            .collect();
        let runners = groups.clone();
        let mut watchers = shared.network.watch(specs, ping_nodes, move |group| {
            runners.get(&group)?.is_here()
        });
        watchers.extend(group_checks::start(configuration, run_dir, &shared.reports));

        Executor {
            groups,
            replicas,
            running: BTreeMap::new(),
            spared: Default::default(),
            watchers,
            _removed: removed,
            shared,
        }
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
        if job.kind != JobKind::Inspect {
            runner.stop_monitoring();
        }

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
        let specs: Vec<_> = runners.iter().flat_map(|runner| runner.specs()).collect();
        self.shared.network.addresses.lock().renew(&specs, since_ns);
        runners
            .into_iter()
            .for_each(|runner| runner.announce_adopted());
    }

    /// Lets `groups` run for `lifetime_s` of maintenance, even if the heart process exits.
    pub fn maintain(&mut self, groups: &[GroupId], since_ns: u64, lifetime_s: u32) {
        let left = Duration::from_secs(seconds_left(lifetime_s, since_ns).into());
        self.spared = (
            groups.iter().copied().collect(),
            (!groups.is_empty()).then(|| Instant::now() + left),
        );
        let runners = groups.iter().filter_map(|group| self.groups.get(group));
        let specs: Vec<_> = runners.flat_map(|runner| runner.specs()).collect();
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
        // If no daemon returns, the services must stop when their addresses expire. Another node
        // takes over then, and both nodes would write to the same disk.
        let left = Duration::from_secs(seconds_left(lifetime_s, since_ns).into());
        if self.spares_for().is_none() {
            self.spared = (
                groups.iter().copied().collect(),
                Some(Instant::now() + left),
            );
        }
        // Other groups are in maintenance, which lasts longer than `lifetime_s`. So stop the groups
        // that are not in maintenance on their own timer.
        let ending = groups
            .iter()
            .filter(|group| !self.spared.0.contains(*group));
        for runner in ending.filter_map(|group| self.groups.get(group).cloned()) {
            tokio::spawn(async move {
                tokio::time::sleep(left).await;
                runner.release().await
            });
        }
        // The daemon is about to exit, so stop the background tasks that monitor and repair
        // resources.
        self.watchers.clear();
        self.replicas.values().for_each(GroupReplicas::suspend);
        for runner in groups.iter().filter_map(|group| self.groups.get(group)) {
            runner.stop_monitoring();
            runner.leave_addresses(seconds_left(lifetime_s, since_ns));
        }
        self.save_adoption_deadline(groups, left);
    }

    fn save_adoption_deadline(&self, groups: &[GroupId], left: Duration) {
        let Some(run_dir) = &self.shared.run_dir else {
            return;
        };
        let routed = groups
            .iter()
            .filter_map(|group| self.groups.get(group))
            .filter(|runner| {
                runner.client_route.is_some() && runner.specs().is_empty() && runner.is_held()
            })
            .map(|runner| runner.id);

        if let Err(error) = deadlines::save(run_dir, routed.collect(), left) {
            let text = format!(
                "The next daemon will restart the groups without a service address: {error}"
            );
            self.shared.log(LogLevel::Warn, text);
        }
    }

    fn disable_addresses(&mut self, groups: &[GroupId]) {
        let specs = groups
            .iter()
            .filter_map(|group| self.groups.get(group))
            .flat_map(|runner| runner.specs());
        if let Err(why) = self
            .shared
            .network
            .addresses
            .lock()
            .disable_addresses(specs.map(|spec| spec.ip).collect())
        {
            self.shared.log(LogLevel::Error, why.to_string());
        }
    }

    /// Returns each group's process lock, so that a test can wait until no agent runs.
    #[cfg(any(test, feature = "testing"))]
    pub fn process_locks(&self) -> Vec<crate::agent::process::ProcessLock> {
        self.groups
            .values()
            .map(|runner| runner.process_lock.clone())
            .collect()
    }

    /// Returns a handle that reports the progress of the last configuration change.
    pub fn changes(&self) -> reload::ChangeTracker {
        reload::ChangeTracker(self.shared.supervisor.clone())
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

    /// Kills the agents of the previous run, recovers its routes, and records the current groups.
    fn recover_previous_run(&self) {
        let Some(run_dir) = &self.shared.run_dir else {
            return;
        };

        orphans::kill_previous(run_dir);
        let addresses = &self.shared.network.addresses;
        if let Err(error) = addresses.lock().source_routes.recover(run_dir) {
            let text = format!("{error}. Check the routes whose source is a service address");
            self.shared.log(LogLevel::Warn, text);
        }

        let saved = reload::save(run_dir, &self.shared.supervisor.lock(), SavedPart::Groups);
        if let Err(error) = saved.and_then(|()| reload::release(run_dir, &[])) {
            let text = format!(
                "cannot write to {}: {error}. Until that is fixed, resources removed from \
                 haresources will not be stopped after a reload",
                run_dir.display()
            );
            self.shared.log(LogLevel::Warn, text);
        }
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
            GroupRequest::SetMaintenance(record) => {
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

    fn spare(&mut self, groups: &[GroupId], span: Duration) {
        let named = |group: &GroupId| groups.is_empty() || groups.contains(group);
        self.spared = (
            self.groups.keys().copied().filter(named).collect(),
            Some(Instant::now() + span),
        );
    }

    fn spares_for(&self) -> Option<Duration> {
        let (groups, until) = &self.spared;
        let runs = |group: &GroupId| {
            self.groups
                .get(group)
                .is_some_and(|runner| runner.may_run())
        };
        if !groups.iter().any(runs) {
            return None;
        }
        let left = until.as_ref()?.saturating_duration_since(Instant::now());
        (!left.is_zero()).then_some(left)
    }

    /// Inspects all groups concurrently, and preloads data that a failover needs. Starts monitoring
    /// the groups that are running.
    async fn inspect_all(&mut self) -> Vec<(GroupId, GroupCondition)> {
        self.recover_previous_run();
        let deadline = self.shared.run_dir.as_deref().and_then(deadlines::take);
        self.shared
            .supervise(|supervisor| supervisor.begin_inspection(deadline.unwrap_or_default()));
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
        let left = self.spares_for();
        let mut spared = BTreeSet::new();
        if let Some(left) = left {
            spared.clone_from(&self.spared.0);
            // Give even permanent addresses a lifetime, because no process may be left to remove
            // them.
            let lifetime_s = u32::try_from(left.as_secs().max(1)).unwrap_or(u32::MAX);
            let runners = spared.iter().filter_map(|group| self.groups.get(group));
            runners.for_each(|runner| runner.leave_addresses(lifetime_s));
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
    }
}

#[cfg(test)]
mod tests;
