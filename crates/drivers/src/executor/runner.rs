//! The runtime state of one group on this node, and the dispatch of its jobs. See start.rs and
//! stop.rs for the steps.

use super::ExecutorContext;
use super::hand_over::DataHandOver;
use super::member::GroupMember;
use super::order::StopOrder;
use super::probation::Probation;
use super::shared_services::{self, DiskMember, SharedService};
use super::stop::StopScope;
use crate::agent::ServiceAgent;
use crate::agent::process::ProcessLock;
use crate::monitor::ServiceOutage;
use crate::network::{Handover, service};
use crate::replica::GroupReplicas;
use crate::services::{ActivityGuard, ServiceActivity};
use crate::task::{Locked, Task};
use crate::work::{InterruptionKind, ServiceInterruption, TaskReport};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use systole_config::ResourceGroup;
use systole_config::address::AddressSpec;
use systole_config::client_route::ClientRoute;
use systole_host::machine::processes::LeftoverGroup;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::DecisionStage;
use systole_types::{ArpProbeResult, GroupId, Input, JobKind, JobOutcome, NodeName};
use tokio::time::Instant;

/// A shorter stop from outside is a routine restart, and no incident.
const NOTABLE_STOP: Duration = Duration::from_millis(750);
/// The interval for polling a group that could not be stopped.
const STUCK_POLL: Duration = Duration::from_secs(5);

/// Whether any part of a group runs on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupPresence {
    /// The group has not been inspected yet.
    #[default]
    Unknown,
    /// The group is verified to be stopped.
    Absent,
    /// The group is running, has begun to start, or failed to stop.
    Present,
}

/// The state that a group keeps between jobs. Members are identified by their index.
#[derive(Debug, Default)]
pub struct RunnerState {
    pub presence: GroupPresence,
    /// Members whose start was attempted, and that have not been stopped since.
    pub started: BTreeSet<usize>,
    /// The started members whose start succeeded.
    pub up: BTreeSet<usize>,
    /// The process group that each member's start left running.
    pub leftovers: BTreeMap<usize, LeftoverGroup>,
    /// The index of the resource that failed last, until it is stopped, and the time of its
    /// failure.
    pub failed: Option<usize>,
    pub failed_at: Option<Instant>,
    /// Members that were stopped since the last start, or left to another group that has the same
    /// service.
    pub released: BTreeSet<usize>,
    /// Whether the group's warm services, which run on all nodes, were started here or found
    /// running by a start job, and not stopped since.
    pub ready: bool,
    /// Whether the group's warm services, which normally run on all nodes, are verified to be
    /// stopped on this one.
    pub cold: bool,
    /// Whether the group's last release removed only its addresses, and left its services running.
    pub lingers: bool,
    /// Set until the group first starts or stops on the first node of a new cluster.
    pub unmanaged: Option<super::adoption::UnmanagedServices>,
    /// Members that have reported running since their last start or stop.
    pub reported_running: BTreeSet<usize>,
    /// Members that have reported running since the daemon started, which shows that their `status`
    /// action works.
    pub ever_reported_running: BTreeSet<usize>,
    /// Members that have passed a health check since the daemon started.
    pub passed_check: BTreeSet<usize>,
    /// Whether the group was found running, and the heart process has not yet confirmed that it may
    /// stay.
    pub adopted: bool,
    /// Resources of the group's previous definition that must stop before the current one applies.
    pub earlier: Option<Arc<GroupRunner>>,
    /// When each member's last start action ran, in clock ticks since boot. Its processes were
    /// created then.
    pub start_ticks: BTreeMap<usize, RangeInclusive<u64>>,
    /// The task that runs the group's preflight and standby checks.
    pub standby_check: Option<Task>,
    pub(super) hand_over: DataHandOver,
    pub(super) probation: Probation,
    announcing: Option<Task>,
    monitoring: Option<Task>,
}

impl RunnerState {
    /// Whether the member was started or reported running, and has not been stopped since.
    pub fn has_run(&self, index: usize) -> bool {
        self.started.contains(&index) || self.reported_running.contains(&index)
    }

    /// Clears the state of a member that no longer runs for this group.
    pub fn forget(&mut self, index: usize) {
        self.started.remove(&index);
        self.up.remove(&index);
        self.leftovers.remove(&index);
        self.reported_running.remove(&index);
    }

    /// Records that a member reported running, which makes a later "stopped" a failure.
    pub fn record_running(&mut self, index: usize) {
        self.reported_running.insert(index);
        self.ever_reported_running.insert(index);
    }
}

/// Starts, stops and monitors one group.
#[derive(Debug)]
pub struct GroupRunner {
    pub id: GroupId,
    pub key: String,
    /// The name of the group in problem reports. Log lines use `key` instead.
    pub label: String,
    pub members: Vec<GroupMember>,
    pub process_lock: ProcessLock,
    /// The services shared with other groups, by member index.
    pub(super) shared_services: BTreeMap<usize, Arc<SharedService>>,
    pub(super) disks: Vec<DiskMember>,
    /// Held while a standby stops removed warm services, whose ports their successors may need.
    pub(super) removal_lock: Arc<tokio::sync::Mutex<()>>,
    /// Connection draining for switchovers, if the group supports it.
    handover: Option<Handover>,
    pub(super) client_route: Option<ClientRoute>,
    pub(super) shared: Arc<ExecutorContext>,
    memory: Locked<RunnerState>,
}

impl GroupRunner {
    /// Creates the runner. `pair` is true if the cluster has two nodes.
    pub(super) fn new(
        group: &ResourceGroup,
        label: String,
        members: Vec<GroupMember>,
        shared: Arc<ExecutorContext>,
        pair: bool,
    ) -> GroupRunner {
        let process_lock = ProcessLock::default();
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
        let services_by_index = shared.shared_services.among(group, &members);
        let disks = shared_services::disks(group, &members);
        GroupRunner {
            id: group.id,
            key: group.key.clone(),
            label,
            members,
            process_lock,
            shared_services: services_by_index,
            disks,
            removal_lock: Arc::default(),
            handover,
            client_route: group.route.clone(),
            shared,
            memory,
        }
    }

    /// Runs a job to completion. `with` is the peer in a switchover, and `order` applies to stops.
    pub async fn work(
        &self,
        kind: JobKind,
        with: Option<&NodeName>,
        order: StopOrder,
    ) -> JobOutcome {
        if kind == JobKind::Start
            && with.is_none()
            && let Some(other) = self.shared.network.probes.overtaken(&self.specs())
        {
            let text = format!(
                "{}: start cancelled because {other} is taking over {} at the same time. This prevents a \
                     duplicate address; check the heartbeat links with `systole status`",
                self.key, other.ip
            );
            self.log(LogLevel::Warn, text);
            return JobOutcome::Cancelled;
        }
        let Some(handover) = &self.handover else {
            return self.dispatch(kind, order).await;
        };
        let specs = self.specs();
        let warn = |text| self.log(LogLevel::Warn, format!("{}: {text}", self.key));
        match (kind, with) {
            (JobKind::Start, Some(from)) => handover.begin_forwarding(&specs, from, warn).await,
            (JobKind::Start, None) => handover.clear_for_failover(self.is_held()),
            (JobKind::Yield, Some(to)) => handover.begin_draining(&specs, to, warn).await,
            (JobKind::Yield | JobKind::Withdraw | JobKind::Stop, _) => handover.end(),
            (JobKind::Cool, _) => handover.drained(&specs).await,
            (JobKind::Warm | JobKind::Inspect | JobKind::Announce, _) => {}
        }
        let outcome = self.dispatch(kind, order).await;
        match (kind, &outcome) {
            (JobKind::Start, JobOutcome::Done) => handover.arrived(),
            (JobKind::Start, _) => handover.end(),
            _ => {}
        }
        outcome
    }

    /// Whether a switchover can keep open connections, provided that the peer and the kernel
    /// support it.
    pub fn hands_over(&self) -> bool {
        self.handover.is_some()
    }

    async fn dispatch(&self, kind: JobKind, order: StopOrder) -> JobOutcome {
        match kind {
            JobKind::Start => self.start().await,
            JobKind::Stop => self.stop(StopScope::All, order).await,
            JobKind::Yield => self.stop(StopScope::Moving, order).await,
            JobKind::Withdraw => self.withdraw().await,
            JobKind::Cool => self.stop(StopScope::Warm, order).await,
            JobKind::Warm => self.warm().await,
            JobKind::Inspect => JobOutcome::Found(self.inspect().await),
            JobKind::Announce => self.announce(),
        }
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
        self.shared
            .maintenance
            .lock()
            .permits_action(self.id, crate::task::now())
    }

    /// Locks the group's state.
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
        agent: &ServiceAgent,
        kind: InterruptionKind,
        length: Duration,
    ) {
        if !self.is_held() || kind == InterruptionKind::Stop && length < NOTABLE_STOP {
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
        let memory = self.memory();
        memory.lingers || memory.unmanaged.is_some()
    }

    /// Returns true unless all members are verified to be stopped.
    pub fn may_run(&self) -> bool {
        let memory = self.memory();
        memory.presence != GroupPresence::Absent || memory.lingers || self.is_warm() && !memory.cold
    }

    /// Whether the group has warm services, which also run on the standby nodes.
    pub fn is_warm(&self) -> bool {
        self.members.iter().any(GroupMember::is_warm)
    }

    /// Whether the group may be active on this node, including while it starts or stops.
    pub fn is_held(&self) -> bool {
        self.memory().presence != GroupPresence::Absent
    }

    /// Whether the group is active on this node, or `None` before the first inspection.
    pub fn is_here(&self) -> Option<bool> {
        let presence = self.memory().presence;
        (presence != GroupPresence::Unknown).then_some(presence == GroupPresence::Present)
    }

    /// Every address of the group.
    pub fn specs(&self) -> Vec<AddressSpec> {
        let of = |member: &GroupMember| match member {
            GroupMember::Addresses { specs, .. } => specs.clone(),
            _ => Vec::new(),
        };
        self.members.iter().flat_map(of).collect()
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
        let earlier = self.memory().earlier.clone();
        if let Some(earlier) = &earlier {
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
        if let Err(why) = self
            .shared
            .network
            .addresses
            .lock()
            .leave(&self.specs(), seconds)
        {
            self.log(
                LogLevel::Error,
                format!(
                    "{why}. The address may expire before the daemon has restarted; check `systole status` afterwards"
                ),
            );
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

    /// Whether the services are monitored: no job is changing them, and none has failed.
    pub fn is_monitoring(&self) -> bool {
        self.memory()
            .monitoring
            .as_ref()
            .is_some_and(Task::is_running)
    }

    /// Sends a report to the main loop. It is dropped if that has exited.
    pub fn report(&self, report: TaskReport) {
        let _ = self.shared.reports.send(report);
    }

    /// Makes the next start stop the member at `index` and those after it first.
    pub(super) fn restart_from(&self, index: usize) {
        let mut memory = self.memory();
        memory.failed = Some(index);
        memory.failed_at = Some(Instant::now());
    }

    /// Monitors the running services until one fails or [`GroupRunner::stop_monitoring`] is called.
    pub fn start_monitoring(self: &Arc<Self>) {
        let runner = Arc::clone(self);
        let task = Task::spawn(async move {
            let (index, outage) = runner.next_group_failure().await;
            runner.restart_from(index);
            match outage {
                ServiceOutage::Failed(why) => runner.shared.failed(runner.id, why),
                ServiceOutage::Stopped(why) => runner.shared.stopped(runner.id, &why),
            }
        });
        self.memory().monitoring = Some(task);
    }

    /// Polls a group that failed to stop, and reports if it stops after all.
    /// [`GroupRunner::stop_monitoring`] cancels this.
    pub fn await_end(self: &Arc<Self>) {
        let runner = Arc::clone(self);
        let task = Task::spawn(async move {
            loop {
                tokio::time::sleep(STUCK_POLL).await;
                if runner.has_ended().await {
                    let _ = runner
                        .shared
                        .reports
                        .send(TaskReport::Input(Input::EndedAfterAll { group: runner.id }));
                    return;
                }
            }
        });
        self.memory().monitoring = Some(task);
    }

    /// Cancels monitoring and any running standby check.
    pub fn stop_monitoring(&self) {
        self.memory().monitoring = None;
        self.memory().standby_check = None;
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

    /// Whether the periodic announcements are running.
    pub fn announces(&self) -> bool {
        self.memory().announcing.is_some()
    }

    /// Cancels the periodic announcements.
    pub fn stop_announcing(&self) {
        let mut memory = self.memory();
        memory.adopted = false;
        memory.announcing = None;
    }
}
