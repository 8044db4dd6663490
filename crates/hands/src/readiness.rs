//! The evidence that clients reach the services and that the standby is ready, for `status` and
//! `drill`.
//!
//! The active node sends its peers the ports on which a group listens. Each standby probes them and
//! returns the results, so both sides show a failure. The active node also asks the witness to probe.
//! A port or address *counts* once it has answered a probe; only then is its failure reported.
//! `verification` repeats those probes after a move. See network/client_probe.rs for the packets.
//!
//! Each node also checks itself: regularly in `preflight`, and before a switchover in `fresh`.
//! `periodic` lists all checks that `scheduler` repeats. A failed check becomes a finding, from which `report`
//! derives the readiness that the peers see.

mod address;
pub mod boot;
mod compose;
mod configure;
mod evidence_file;
mod facts;
mod firewall;
mod forwarding;
mod fresh;
mod inventory;
mod maintenance;
mod names;
mod node;
mod notes;
mod parts;
mod periodic;
mod preflight;
mod probing;
mod report;
mod request;
mod rounds;
mod scheduler;
mod served;
mod standby;
mod store;
mod tasks;
mod verification;
mod waiting;

use crate::findings::OpenFindings;
use crate::peer_messages::{PeerMessage, PeerSender};
use crate::routes::{ClientRoutes, PortResults};
use crate::runner::GroupRunner;
use address::ServiceAddress;
use facts::FactExchange;
pub use fresh::TargetNotReady;
use inventory::Inventories;
use node::NodeChecks;
use notes::UncheckedParts;
use probing::ProbeRequests;
pub use request::ProfileExchange;
use served::ServedFile;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use store::PortsFile;
use systole_config::WitnessConfig;
use systole_drivers::reports::{FindingOrigin, TaskReport};
use systole_drivers::task::Locked;
use systole_host::timer::FixedTimer;
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_protocol::health::{VerdictInput, verdict};
use systole_protocol::time::ms;
use systole_protocol::{
    AddressKey, DrillReport, FindingKind, ProbeMessage, ProbedAddress, RunEvidence,
};
use systole_sys::wait::wall_ms;
use systole_types::api::output::GroupChange;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth, service};
use systole_types::status::GroupStatus;
use systole_types::{ClusterStatus, Event, GroupId, Job, JobId, JobKind, NodeName};
pub use tasks::ReadinessTasks;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
pub use verification::ClientsNotServed;
use verification::MoveBaseline;

const ROUND: FixedTimer = FixedTimer::new("readiness-round", service::ROUND);
/// A standby checks itself, and the active node lists its ports, once in this many rounds.
const HEALTHY_ROUNDS: u32 = 4;

/// A handle to the results of service probes and standby checks. Clones share them.
#[derive(Debug, Clone)]
pub struct Readiness {
    me: NodeName,
    node: Arc<NodeChecks>,
    config_tests: Arc<Semaphore>,
    groups: Locked<BTreeMap<GroupId, CheckedGroup>>,
    found: watch::Sender<OpenFindings>,
    evidence: Locked<ReadinessEvidence>,
    pub profiles: request::ProfileExchange,
    pub inventories: Inventories,
    pub routes: ClientRoutes,
    peers: PeerSender,
    /// The name of the witness, if it is a machine.
    witness: Option<NodeName>,
    requests: ProbeRequests,
    passed_trials: forwarding::PassedTrials,
    reports: UnboundedSender<TaskReport>,
}

/// One definition of a group. A reload that edits the group replaces it.
#[derive(Debug)]
struct CheckedGroup {
    runner: Arc<GroupRunner>,
    may_run_here: bool,
    unchecked: UncheckedParts,
    /// Whether a start runs a service or a hook, which may open a port later.
    starts_programs: bool,
    /// The job that is running for the group.
    job: Option<JobId>,
    /// Whether somebody has stopped a service here, perhaps to upgrade it, since this node was a standby.
    was_stopped: bool,
}

#[derive(Debug)]
struct ReadinessEvidence {
    addresses: BTreeMap<AddressKey, ServiceAddress>,
    service_addresses: Arc<BTreeSet<IpAddr>>,
    /// What worked before the move of each group that is coming to this node.
    baselines: BTreeMap<GroupId, MoveBaseline>,
    file: PortsFile,
    /// The time of the oldest standby check, or `None` if this node is not a standby.
    standby_checked: Option<Instant>,
    /// What the periodic checks have left unverified. Each round replaces the list.
    unverified: Vec<String>,
    facts: FactExchange,
    served: ServedFile,
    /// The safeguard that has recovered since a failover was last possible.
    recovered: Option<String>,
}

impl Readiness {
    /// Loads from the state directory which addresses and ports have answered a probe before.
    pub fn open(
        startup: &StartupMessage,
        runners: &[Arc<GroupRunner>],
        peers: PeerSender,
        found: watch::Sender<OpenFindings>,
        reports: UnboundedSender<TaskReport>,
    ) -> Readiness {
        let evidence = Locked::new(ReadinessEvidence {
            addresses: BTreeMap::new(),
            service_addresses: Arc::default(),
            baselines: BTreeMap::new(),
            file: PortsFile::open(&startup.state_dir, reports.clone()),
            standby_checked: None,
            unverified: Vec::new(),
            facts: FactExchange::new(),
            served: ServedFile::open(startup, reports.clone()),
            recovered: None,
        });
        let readiness = Readiness {
            me: startup.configuration.core.me.clone(),
            node: Arc::new(NodeChecks::new(found.clone(), reports.clone())),
            config_tests: Arc::new(Semaphore::new(preflight::CONFIG_TESTS)),
            groups: Locked::default(),
            profiles: request::ProfileExchange::new(startup, peers.clone()),
            inventories: Inventories::open(&startup.state_dir, reports.clone()),
            routes: ClientRoutes::new(&startup.run_dir),
            found,
            evidence,
            peers,
            witness: match &startup.configuration.witness {
                Some(WitnessConfig::Machine { name, .. }) => Some(name.clone()),
                _ => None,
            },
            requests: ProbeRequests::default(),
            passed_trials: Arc::default(),
            reports,
        };
        readiness.configure(&[], &startup.configuration, runners);
        readiness
    }

    /// Returns the runner of some group, if there is one.
    pub fn any_runner(&self) -> Option<Arc<GroupRunner>> {
        Some(Arc::clone(&self.groups.lock().values().next()?.runner))
    }

    /// Records the beginning of a job.
    pub fn job_begun(&self, job: &Job) {
        // An announcement runs beside the group's job.
        if job.kind != JobKind::Announce
            && let Some(group) = self.groups.lock().get_mut(&job.group)
        {
            group.job = Some(job.id);
        }
    }

    /// Records the end of a job.
    pub fn job_done(&self, group: GroupId, job: JobId) {
        if let Some(group) = self.groups.lock().get_mut(&group) {
            group.job.take_if(|running| *running == job);
        }
    }

    /// Records that somebody has stopped a service of the group with this key.
    pub fn record_outside_stop(&self, key: &str) {
        if let Some(group) = self.groups.lock().get_mut(&GroupId::of_key(key)) {
            group.was_stopped = true;
        }
    }

    fn take_outside_stop(&self, group: GroupId) -> bool {
        let mut groups = self.groups.lock();
        groups
            .get_mut(&group)
            .is_some_and(|group| std::mem::take(&mut group.was_stopped))
    }

    fn has_job(&self, group: GroupId) -> bool {
        let groups = self.groups.lock();
        groups.get(&group).is_some_and(|group| group.job.is_some())
    }

    /// Handles a peer's probe messages.
    pub fn receive(&self, from: &NodeName, messages: Vec<ProbeMessage>) {
        for message in messages {
            if let Some(address) = self.evidence.lock().addresses.get_mut(&message.address()) {
                address.receive(from, message);
            }
        }
        self.publish();
    }

    /// Handles `systole cleanup` and forwards it to the peers. Returns whether an unreachable port
    /// or address was forgotten.
    pub fn clean_up(&self, group: Option<GroupId>) -> bool {
        self.inventories.forget(group);
        let forgotten = self.forget_unreachable(group);
        if forgotten {
            self.peers.send_twice(PeerMessage::Cleanup(group));
        }
        forgotten
    }

    /// Forgets the unreachable ports and addresses of one group, or of all, until they answer
    /// again. A cleanup of all groups usually has another purpose, so it skips addresses that have
    /// no working port.
    pub fn forget_unreachable(&self, group: Option<GroupId>) -> bool {
        let mut forgotten = false;
        for address in self.evidence.lock().addresses.values_mut() {
            forgotten |= group.map_or(address.has_open_port(), |group| group == address.group)
                && address.forget_unreachable();
        }
        self.publish();
        forgotten
    }

    /// Returns the worst service probe and the standby check, for `status`.
    pub fn checks(&self) -> Vec<SafeguardCheck> {
        let evidence = self.evidence.lock();
        let all = evidence
            .addresses
            .values()
            .filter(|address| address.route.is_none())
            .filter_map(ServiceAddress::check);
        let service = all.max_by_key(|check| {
            (
                check.result == SafeguardHealth::Failed,
                !check.is_healthy(),
                check.age_ms,
            )
        });
        let standby = evidence.standby_checked.map(|at| self.standby_check(at));
        service.into_iter().chain(standby).collect()
    }

    fn standby_check(&self, checked_at: Instant) -> SafeguardCheck {
        let findings = self.found.borrow().snapshot().findings.into_iter();
        let faults = findings.filter(|finding| {
            finding.not_ready
                || finding.about.kind == FindingKind::StrayService && !finding.accepted
        });
        let fault = faults.min_by_key(|finding| finding.inconclusive);
        let result = match &fault {
            Some(finding) if !finding.inconclusive => SafeguardHealth::Failed,
            None if self.is_checked() => SafeguardHealth::Healthy,
            _ => SafeguardHealth::Unknown,
        };
        SafeguardCheck {
            safeguard: Safeguard::Standby,
            subject: format!("the standby {}", self.me),
            result,
            reason: fault.map(|finding| finding.text),
            age_ms: Some(ms(checked_at.elapsed())),
        }
    }

    /// Returns whether the first checks of all groups have finished.
    fn is_checked(&self) -> bool {
        let open = self.found.borrow();
        self.groups
            .lock()
            .keys()
            .all(|group| open.is_checked(*group))
    }

    /// Returns the group's ports that have answered a probe.
    fn proven_ports(&self, group: GroupId) -> Vec<SocketAddr> {
        let evidence = self.evidence.lock();
        let addresses = evidence
            .addresses
            .values()
            .filter(|address| address.group == group && address.spec.is_some());
        addresses
            .flat_map(|address| {
                address
                    .proven_ports()
                    .map(|port| SocketAddr::new(address.id.ip, port))
            })
            .collect()
    }

    /// Records a start on this node, or the recovery of a safeguard.
    pub fn handle_event(&self, event: &Event) {
        self.routes.wake();
        match event {
            Event::Group {
                group,
                change: GroupChange::Acquired,
                ..
            } => {
                self.inventories.record_start(*group);
                let served = &mut self.evidence.lock().served;
                served.record(*group, &self.me, RunEvidence::Started);
            }
            Event::Safeguard { check } if check.is_healthy() => {
                self.evidence.lock().recovered = Some(check.subject.clone())
            }
            _ => {}
        }
    }

    /// Passes a step of `systole drill --scheduled` on to the notifications of all nodes.
    pub fn report_drill(&self, report: DrillReport) {
        if report == DrillReport::Moving {
            self.peers.send_twice(PeerMessage::ScheduledDrill);
        }
        let _ = self.reports.send(TaskReport::ScheduledDrill(report));
    }

    /// Logs the all-clear for a recovered safeguard, once the verdict agrees.
    fn log_all_clear(&self, status: &ClusterStatus) {
        let Some(subject) = self.evidence.lock().recovered.clone() else {
            return;
        };
        let found = self.found.borrow().snapshot();
        if verdict(VerdictInput::new(status, &found, wall_ms()))
            .failover
            .is_ready()
        {
            self.evidence.lock().recovered = None;
            let text = format!("Failover is ready again: {subject} works.");
            let _ = self.reports.send(TaskReport::Log {
                level: LogLevel::Info,
                text,
            });
        }
    }

    /// Returns the result for each probed address, for `drill`.
    pub fn probed(&self) -> Vec<ProbedAddress> {
        let peer_observes = self.peers.nodes.iter().any(|peer| self.observes(peer));
        let evidence = self.evidence.lock();
        let addresses = evidence.addresses.values();
        addresses
            .filter_map(|address| address.outcome(&self.me, peer_observes))
            .collect()
    }

    /// Returns whether messages from this sender may only be replies to probes.
    pub fn is_witness(&self, sender: &NodeName) -> bool {
        self.witness.as_ref() == Some(sender) && !self.peers.nodes.contains(sender)
    }

    /// Waits until the file is written, at most `within`.
    pub fn close(&self, within: Duration) {
        self.evidence.lock().file.close(within);
        self.evidence.lock().served.close(within);
        self.inventories.close(within);
    }

    /// Updates the reported service probe problems, and the state file of ports that have answered.
    fn publish(&self) {
        self.evidence.lock().record_reached();
        let ReadinessEvidence {
            addresses, file, ..
        } = &mut *self.evidence.lock();
        let mut findings = Vec::new();
        let mut routed = BTreeMap::<GroupId, PortResults>::new();
        for (id, address) in addresses.iter_mut() {
            if let Some(outage) = address.take_outage(&self.me) {
                let _ = self.reports.send(TaskReport::Interrupted(outage));
            }
            if address.route.is_some() {
                let results = routed.entry(address.group).or_default();
                if results.problem.is_none() {
                    results.problem = address.route_problem(&self.me);
                }
                if address.is_dead_for_witness() {
                    results.dead_addresses.extend(address.ip_on(&self.me));
                }
                if address.counts() || !address.witnessed().is_empty() {
                    self.routes.record_reached(address.group);
                }
                continue;
            }

            if let Some(text) = address.problem() {
                findings.push(address.finding(FindingKind::ServiceProbe.of(id.ip), text));
            }
        }
        let report = TaskReport::Findings(FindingOrigin::ServiceProbe, findings);
        let _ = self.reports.send(report);
        self.routes.set_port_results(routed);
        file.save(addresses.values());
    }
}

fn is_maintained(group: &GroupStatus, status: &ClusterStatus) -> bool {
    status
        .maintenance
        .as_ref()
        .is_some_and(|pause| pause.groups.is_empty() || pause.groups.contains(&group.key))
}
