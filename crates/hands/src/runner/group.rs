//! The drivers and background tasks of one group on this node. The supervisor has the group's state,
//! and decides what they do.

use super::context::ExecutorContext;
use super::hand_over::DataHandOver;
use super::member::GroupMember;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use systole_config::ResourceGroup;
use systole_config::address::AddressSpec;
use systole_config::client_route::ClientRoute;
use systole_drivers::network::{Handover, kernel, service};
use systole_drivers::process::{ProcessLock, ProcessLocks};
use systole_drivers::reports::TaskReport;
use systole_drivers::services::activity::{ActivityGuard, ServiceActivity};
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::group::{GroupServices, ServiceHistory};
use systole_drivers::services::replica::GroupReplicas;
use systole_drivers::task::{Locked, Task, now};
use systole_observer::incidents::{InterruptionKind, ServiceInterruption};
use systole_observer::unanswered::MonitorReport;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::DecisionStage;
use systole_supervisor::groups::{Duty, GroupHandle, MemberDefinition, Supervisor, members};
use systole_types::{ArpProbeResult, GroupId, JobOutcome};

/// A shorter stop from outside is a routine restart, and no incident.
const NOTABLE_STOP: Duration = Duration::from_millis(750);

/// What the drivers of a group remember between jobs. Members are identified by their index.
#[derive(Debug, Default)]
pub struct RunnerState {
    /// The task that runs the group's preflight and standby checks.
    pub standby_check: Option<Task>,
    /// The task that looks for a hung disk during the recovery from a failure.
    pub(super) disk_watch: Option<Task>,
    pub(super) hand_over: DataHandOver,
    /// The task that reviews the last change, or awaits the end of a failed stop.
    pub(super) monitoring: Option<Task>,
    /// The task of each member that has a duty.
    pub(super) duties: BTreeMap<usize, (Duty, Task)>,
    /// Whether the running job gives the group up.
    pub(super) is_releasing: bool,
    /// Whether the group was found running, and the heart process has not yet confirmed that it may
    /// stay.
    adopted: bool,
    announcing: Option<Task>,
}

/// Starts, stops and monitors one group.
#[derive(Debug)]
pub struct GroupRunner {
    pub id: GroupId,
    pub key: String,
    /// The name of the group in problem reports. Log lines use `key` instead.
    pub label: String,
    pub members: Vec<GroupMember>,
    pub(super) process_locks: ProcessLocks,
    pub(super) handle: GroupHandle,
    /// The drivers of the resources that the last edit has removed from the group, or restarts.
    pub(super) earlier: Option<Arc<GroupRunner>>,
    /// Connection draining for switchovers, if the group supports it.
    pub(super) handover: Option<Handover>,
    pub(super) client_route: Option<ClientRoute>,
    pub(super) shared: Arc<ExecutorContext>,
    memory: Locked<RunnerState>,
    pub history: Locked<ServiceHistory>,
}

impl GroupRunner {
    /// Creates the runner. `pair` is true if the cluster has two nodes.
    pub(super) fn new(
        handle: GroupHandle,
        group: &ResourceGroup,
        members: Vec<GroupMember>,
        shared: Arc<ExecutorContext>,
        pair: bool,
    ) -> GroupRunner {
        let process_locks = ProcessLocks::default();
        let memory = Locked::default();
        let mut services = members
            .iter()
            .filter(|member| matches!(member, GroupMember::Agent(_)))
            .peekable();
        // Draining connections in a switchover needs every service to run on both nodes (warm).
        // Otherwise draining would only delay the start on the peer. It also needs ARP.
        let possible = pair
            && group.route.is_none()
            && services.peek().is_some()
            && services.all(GroupMember::is_warm);
        let handover = possible.then(|| {
            Handover::new(
                group.id,
                shared.network.probes.clone(),
                shared.network.filter.clone(),
            )
        });
        let label = shared.supervisor.lock().label(handle).to_owned();
        GroupRunner {
            id: group.id,
            key: group.key.clone(),
            label,
            members,
            process_locks,
            handle,
            earlier: None,
            handover,
            client_route: group.route.clone(),
            shared,
            memory,
            history: Locked::default(),
        }
    }

    /// Takes over what the runner of the group's previous definition knows of the unchanged services.
    pub(super) fn inherit_from(&mut self, previous: &GroupRunner) {
        // The next job must wait for the processes of the checks that the reload cancels.
        self.process_locks = previous.process_locks.clone();

        let supervisor = self.supervisor();
        let before = members(supervisor.definition(previous.handle));
        let after = members(supervisor.definition(self.handle));
        let known = previous.history.lock();
        let mut history = self.history.lock();
        for (index, member) in after.iter().enumerate() {
            let MemberDefinition::Service(resource) = member else {
                continue;
            };
            for (old_index, old) in before.iter().enumerate() {
                let MemberDefinition::Service(old) = old else {
                    continue;
                };
                if old.word == resource.word
                    && let Some(ticks) = known.start_ticks.get(&old_index)
                {
                    history.start_ticks.insert(index, ticks.clone());
                }
                if old == resource && known.passed_check.contains(&old_index) {
                    history.passed_check.insert(index);
                }
            }
        }
    }

    /// Ends the background tasks of a definition that a reload has replaced or removed.
    pub(super) fn retire(&self) {
        self.stop_monitoring();
        self.stop_announcing();
        if let Some(handover) = &self.handover {
            handover.end();
        }
        for (index, agent) in self.agents() {
            self.report_state(index, agent, None);
        }
    }

    /// Continues the background tasks that the group's previous definition has been running.
    pub(super) fn resume_from(self: &Arc<Self>, previous: &GroupRunner) {
        if previous.is_monitoring() && self.supervisor().may_resume_monitoring(self.handle) {
            self.start_monitoring();
        }
        if previous.memory().announcing.is_some() {
            self.start_announcing();
        }
    }

    /// Whether a switchover can keep open connections, provided that the peer and the kernel
    /// support it.
    pub fn hands_over(&self) -> bool {
        self.handover.is_some()
    }

    /// Announces those addresses of the group that are present.
    pub fn announce(&self) -> JobOutcome {
        match self.shared.network.addresses.lock().announce(&self.specs()) {
            Ok(()) => JobOutcome::Done,
            Err(error) => JobOutcome::Failed {
                why: error.to_string(),
            },
        }
    }

    /// Opens sockets and preloads metadata, so that a failover need not wait for them.
    pub async fn prepare(&self) {
        self.shared.network.addresses.lock().prepare(&self.specs());
        for member in &self.members {
            if let GroupMember::Agent(agent) = member {
                agent.prepare().await;
            }
        }
    }

    /// Returns whether a resource may be started, stopped or repaired without a job of the core.
    pub fn may_act(&self) -> bool {
        self.supervisor().may_act(self.handle, now())
    }

    /// Locks the supervisor for a question. Changes go through [`ExecutorContext::supervise`].
    pub(super) fn supervisor(&self) -> impl Deref<Target = Supervisor> {
        self.shared.supervisor.lock()
    }

    /// Returns the lock that keeps the calls of one agent apart.
    pub fn process_lock(&self, agent: &ServiceAgent) -> ProcessLock {
        self.process_locks.of(&agent.resource)
    }

    /// Returns the view of the group that a probe needs.
    pub fn services(&self) -> GroupServices<'_> {
        GroupServices {
            by_index: self.agents().collect(),
            addresses: self.addresses(),
            is_held: self.is_held(),
            history: &self.history,
            process_locks: &self.process_locks,
        }
    }

    /// Locks what the group's drivers remember.
    pub fn memory(&self) -> MutexGuard<'_, RunnerState> {
        self.memory.lock()
    }

    /// Logs a line.
    pub fn log(&self, level: LogLevel, text: String) {
        self.shared.log(level, text);
    }

    /// Reports the outage that a service has caused so far, if the group is active here.
    pub fn report_interruption(
        &self,
        index: usize,
        agent: &ServiceAgent,
        kind: InterruptionKind,
        length: Duration,
    ) {
        if !self.affects_clients(index) || kind == InterruptionKind::Stop && length < NOTABLE_STOP {
            return;
        }
        let stop = ServiceInterruption {
            key: self.key.clone(),
            service: agent.label.clone(),
            length,
            kind,
        };
        let _ = self.shared.reports.send(TaskReport::Interrupted(stop));
    }

    /// Reports that a member has left a health check or a commit unanswered for this long.
    pub(super) fn report_unanswered(&self, member: usize, length: Duration) {
        if self.affects_clients(member) {
            self.report_monitoring(MonitorReport::Unanswered { member, length });
        }
    }

    pub(super) fn report_monitoring(&self, report: MonitorReport) {
        let _ = self
            .shared
            .reports
            .send(TaskReport::Monitored(self.id, report));
    }

    /// Returns whether clients would notice the failure of a member.
    pub(super) fn affects_clients(&self, index: usize) -> bool {
        let is_background = self.supervisor().is_background(self.handle.member(index));
        !is_background && self.is_held()
    }

    /// Publishes an unusual state of a member for `status`, or clears it.
    pub fn report_state(&self, index: usize, agent: &ServiceAgent, what: Option<ServiceActivity>) {
        self.shared
            .services
            .set_state((self.id, index), &agent.resource, what);
    }

    /// Publishes a temporary state of a member until the returned guard is dropped.
    pub fn under_way(
        &self,
        index: usize,
        agent: &ServiceAgent,
        what: ServiceActivity,
    ) -> ActivityGuard<'_> {
        self.shared
            .services
            .under_way((self.id, index), &agent.resource, what)
    }

    /// Records that the group has reached `stage`, for the timeline of the last decision to start
    /// or stop it.
    pub fn reached(&self, stage: DecisionStage) {
        self.shared.reached(self.id, stage);
    }

    /// Returns whether services were left running on purpose, although the group is not active here.
    pub fn spares_services(&self) -> bool {
        self.supervisor().spares_services(self.handle)
    }

    /// Returns false while the services still run as on a single server.
    pub fn manages_services(&self) -> bool {
        self.supervisor().manages_services(self.handle)
    }

    /// Returns whether the service at this index may be running for another group.
    pub fn is_for_other_group(&self, index: usize) -> bool {
        let member = self.handle.member(index);
        let supervisor = self.supervisor();
        let is_here = |specs| kernel::present(specs).is_ok_and(|present| !present.is_empty());
        supervisor.is_for_other_group(member)
            || supervisor.addresses_of_sharers(member).any(is_here)
    }

    /// Returns true unless all members are verified to be stopped.
    pub fn may_run(&self) -> bool {
        self.supervisor().may_run(self.handle)
    }

    /// Whether the group has warm services, which also run on the standby nodes.
    pub fn is_warm(&self) -> bool {
        self.members.iter().any(GroupMember::is_warm)
    }

    /// Whether the group may be active on this node, including while it starts or stops.
    pub fn is_held(&self) -> bool {
        self.supervisor().is_held(self.handle)
    }

    /// Whether the group is active on this node, or `None` before the first inspection.
    pub fn is_here(&self) -> Option<bool> {
        self.supervisor().is_here(self.handle)
    }

    /// Every address of the group.
    pub fn specs(&self) -> Vec<AddressSpec> {
        let of = |member: &GroupMember| match member {
            GroupMember::Addresses(specs) => specs.clone(),
            _ => Vec::new(),
        };
        self.members.iter().flat_map(of).collect()
    }

    /// Returns the addresses that the group's lease covers, which include those that an edit has yet
    /// to remove.
    pub(super) fn leased_specs(&self) -> Vec<AddressSpec> {
        let mut specs = self.specs();
        if let Some(earlier) = &self.earlier
            && self.supervisor().earlier(self.handle).is_some()
        {
            specs.extend(earlier.specs());
        }
        specs
    }

    /// Records routes that use the group's addresses as their source. Only scripts and OCF agents
    /// set those.
    pub fn note_routes(&self) {
        if self
            .members
            .iter()
            .any(|member| matches!(member, GroupMember::Agent(agent) if !agent.proves_its_start()))
        {
            self.shared
                .network
                .addresses
                .lock()
                .source_routes
                .learn(&self.specs());
        }
    }

    /// Removes all addresses immediately. The stop that follows retries any that fail.
    pub fn drop_addresses(&self) {
        let specs = self.specs();
        let has_earlier = self.supervisor().earlier(self.handle).is_some();
        if has_earlier && let Some(earlier) = &self.earlier {
            earlier.drop_addresses();
        }
        self.stop_announcing();
        if let Some(handover) = &self.handover {
            handover.end();
        }
        if !specs.is_empty()
            && let Err(why) = self.shared.network.release(&specs)
        {
            self.log(LogLevel::Error, why.to_string());
        }
    }

    /// Leaves the addresses in place for `seconds`, so that the daemon can adopt them after its
    /// restart.
    pub fn leave_addresses(&self, seconds: u32) {
        if let Some(handover) = &self.handover {
            handover.end();
        }
        let specs = self.leased_specs();
        if let Err(why) = self.shared.network.addresses.lock().leave(&specs, seconds) {
            self.log(
                LogLevel::Error,
                format!(
                    "{why}. The address may expire before the daemon has restarted; check `systole status` afterwards"
                ),
            );
        }
    }

    /// Takes charge of the addresses that an inspection has found, and of the databases of a complete
    /// group.
    pub(super) fn adopt(&self, addresses: &[AddressSpec], is_complete: bool) {
        self.shared.network.addresses.lock().adopt(addresses);
        self.note_routes();

        let mut memory = self.memory();
        memory.adopted = memory.announcing.is_none();
        drop(memory);

        if is_complete {
            self.agents().for_each(|(_, agent)| agent.assume_primary());
        }
    }

    /// Resumes announcing addresses left by the daemon's previous run, once the heart process has
    /// confirmed that they may stay.
    pub fn announce_adopted(&self) {
        if !self.memory().adopted {
            return;
        }
        let specs = self.specs();
        if !specs.is_empty() {
            self.shared.network.announce_adopted(&specs);
            self.start_announcing();
        }
    }

    /// Probes whether another host has the group's addresses, and whether its web server responds.
    pub async fn probe(&self, span: Duration) -> ArpProbeResult {
        let probes = &self.shared.network.probes;
        let specs = self.specs();
        match self.web_port().await {
            Some(port) => {
                probes
                    .probe_with_service(&specs, span, |ip| service::answers(ip, port, span))
                    .await
            }
            None => probes.probe(&specs, span).await.for_core(None),
        }
    }

    async fn web_port(&self) -> Option<u16> {
        for member in &self.members {
            if let GroupMember::Agent(agent) = member
                && let Some(port) = agent.http_port_on_peer().await
            {
                return Some(port);
            }
        }
        None
    }

    /// Returns the group's replicas, if it has any.
    pub fn replicas(&self) -> Option<&GroupReplicas> {
        self.agents()
            .find_map(|(_, agent)| Some(&agent.replica.as_ref()?.replicas))
    }

    /// Returns the member at index `index` if it is a service.
    pub fn agent(&self, index: usize) -> Option<&ServiceAgent> {
        match self.members.get(index) {
            Some(GroupMember::Agent(agent)) => Some(agent),
            _ => None,
        }
    }

    /// Sends a report to the main loop. It is dropped if that has exited.
    pub fn report(&self, report: TaskReport) {
        let _ = self.shared.reports.send(report);
    }

    /// Repeats the announcements of all addresses of the group until
    /// [`GroupRunner::stop_announcing`].
    pub fn start_announcing(&self) {
        let specs = self.specs();
        let mut memory = self.memory();
        if !specs.is_empty() {
            memory.adopted = false;
            memory.announcing = Some(self.shared.network.keep_announcing(specs));
        }
    }

    /// Cancels the periodic announcements.
    pub fn stop_announcing(&self) {
        let mut memory = self.memory();
        memory.adopted = false;
        memory.announcing = None;
    }
}
