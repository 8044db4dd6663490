//! The evidence that clients reach the services and that the standby is ready, for `status` and
//! `drill`.
//!
//! The active node sends its peers the ports on which a group listens. Each standby probes them and
//! returns the results, so both sides show a failure. A port or address *counts* once it has
//! answered a probe; only then is its failure reported. See network/service_probe.rs for the
//! packets.
//!
//! Each node also checks itself: regularly in `schedule`, and before a switchover in `fresh`. A
//! failed check becomes a finding, from which `report` derives the readiness that the peers see.

mod address;
pub mod boot;
mod compose;
mod facts;
mod fresh;
mod node;
mod notes;
mod report;
mod request;
mod rounds;
mod schedule;
mod served;
mod standby;
mod store;

use crate::findings::OpenFindings;
use crate::routes::ClientRoutes;
use address::ServiceAddress;
use facts::FactExchange;
pub use fresh::TargetNotReady;
use node::NodeChecks;
use notes::UncheckedParts;
pub use request::ProfileExchange;
use served::ServedFile;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;
use store::PortsFile;
use systole_config::{Configuration, Resource};
use systole_drivers::executor::reload::ChangeTracker;
use systole_drivers::executor::{Executor, GroupRunner};
use systole_drivers::peer_messages::{PeerMessage, PeerSender};
use systole_drivers::requests::HeartRequest;
use systole_drivers::task::{Locked, Task};
use systole_drivers::work::TaskReport;
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_protocol::health::{VerdictInput, verdict};
use systole_protocol::time::ms;
use systole_protocol::{FindingKind, ProbeMessage, ProbedAddress, RunEvidence};
use systole_sys::wait::wall_ms;
use systole_types::api::output::GroupChange;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::status::GroupStatus;
use systole_types::{ClusterStatus, Event, GroupId, NodeName};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::sync::watch;
use tokio::time::Instant;

/// The source of the groups to check.
pub trait RunnerSource {
    fn runners(&self) -> Vec<Arc<GroupRunner>>;
    fn change_tracker(&self) -> Option<ChangeTracker>;
}

impl RunnerSource for Executor {
    fn runners(&self) -> Vec<Arc<GroupRunner>> {
        self.groups.values().cloned().collect()
    }

    fn change_tracker(&self) -> Option<ChangeTracker> {
        Some(self.changes())
    }
}

/// A handle to the results of service probes and standby checks. Clones share them.
#[derive(Debug, Clone)]
pub struct Readiness {
    me: NodeName,
    node: Arc<NodeChecks>,
    unchecked: Arc<BTreeMap<GroupId, UncheckedParts>>,
    found: watch::Sender<OpenFindings>,
    evidence: Locked<ReadinessEvidence>,
    runners: Locked<Vec<Weak<GroupRunner>>>,
    pub profiles: request::ProfileExchange,
    pub routes: ClientRoutes,
    has_recipients: bool,
    peers: PeerSender,
    reports: UnboundedSender<TaskReport>,
}

#[derive(Debug)]
struct ReadinessEvidence {
    addresses: BTreeMap<IpAddr, ServiceAddress>,
    file: PortsFile,
    /// The text of the problem that is currently reported for each service address.
    shown: BTreeMap<IpAddr, String>,
    /// The time of the oldest standby check, or `None` if this node is not a standby.
    standby_checked: Option<Instant>,
    facts: FactExchange,
    served: ServedFile,
    /// The safeguard that has recovered since a failover was last possible.
    recovered: Option<String>,
}

impl Readiness {
    /// Loads from the state directory which addresses and ports have answered a probe before.
    pub fn open(
        startup: &StartupMessage,
        peers: PeerSender,
        found: watch::Sender<OpenFindings>,
        reports: UnboundedSender<TaskReport>,
    ) -> Readiness {
        let me = startup.configuration.core.me.clone();
        let file = PortsFile::open(&startup.state_dir, reports.clone());
        let labels = systole_config::labels(&startup.configuration.groups);
        let mut addresses = BTreeMap::new();
        for group in &startup.configuration.groups {
            let label = labels.get(&group.key).unwrap_or(&group.key);
            for spec in group.resources.iter().filter_map(Resource::address) {
                let (proven, has_probed) = file.proven(spec.ip, store::fingerprint(group));
                addresses.insert(
                    spec.ip,
                    ServiceAddress::new(group, label, spec, proven, has_probed),
                );
            }
        }
        let evidence = Locked::new(ReadinessEvidence {
            addresses,
            file,
            shown: BTreeMap::new(),
            standby_checked: None,
            facts: FactExchange::new(),
            served: ServedFile::open(startup, reports.clone()),
            recovered: None,
        });
        let configuration = &startup.configuration;
        let node = Arc::new(NodeChecks::new(
            configuration,
            found.clone(),
            reports.clone(),
        ));
        let unchecked = Arc::new(
            configuration
                .groups
                .iter()
                .map(|group| (group.id, UncheckedParts::of(group, configuration)))
                .collect(),
        );
        let profiles = request::ProfileExchange::new(startup, peers.clone());
        Readiness {
            me,
            profiles,
            routes: ClientRoutes::new(configuration, &found, &reports),
            node,
            unchecked,
            found,
            evidence,
            has_recipients: !configuration.notify.is_empty(),
            runners: Locked::default(),
            peers,
            reports,
        }
    }

    /// Starts the task that runs the service probes and this node's own checks, and reports its
    /// readiness.
    pub fn start(
        &self,
        configuration: &Configuration,
        runners: Vec<Arc<GroupRunner>>,
        heart: Sender<HeartRequest>,
    ) -> Option<Task> {
        if runners.is_empty() {
            return None;
        }
        let groups = runners
            .iter()
            .map(|runner| (runner.id, runner.key.clone()))
            .collect();
        let reporting = report::on_change(groups, self.found.subscribe(), self.reports.clone());
        let routes = self.routes.start(&runners, &heart, &self.peers);
        let projects = self.follow_projects(&runners);
        let rounds = rounds::ProbeRounds::new(self.clone(), configuration, runners, heart).run();
        Some(Task::spawn(async move {
            let _projects = projects;
            let _routes = routes;
            tokio::join!(rounds, reporting);
        }))
    }

    /// Handles a peer's probe messages.
    pub fn receive(&self, from: &NodeName, messages: Vec<ProbeMessage>) {
        for message in messages {
            if let Some(address) = self.evidence.lock().addresses.get_mut(&message.ip()) {
                address.receive(from, message);
            }
        }
        self.publish();
    }

    /// Handles `systole cleanup` and forwards it to the peers. Returns whether an unreachable port
    /// or address was forgotten.
    pub fn clean_up(&self, group: Option<GroupId>) -> bool {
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
        self.unchecked.keys().all(|group| open.is_checked(*group))
    }

    /// Returns the group's ports that have answered a probe.
    fn proven_ports(&self, group: GroupId) -> Vec<SocketAddr> {
        let evidence = self.evidence.lock();
        let addresses = evidence
            .addresses
            .values()
            .filter(|address| address.group == group);
        addresses
            .flat_map(|address| {
                address
                    .proven_ports()
                    .map(|port| SocketAddr::new(address.spec.ip, port))
            })
            .collect()
    }

    /// Records a start on this node, or the recovery of a safeguard.
    pub fn handle_event(&self, event: &Event) {
        self.routes.wake();
        let mut evidence = self.evidence.lock();
        match event {
            Event::Group {
                group,
                change: GroupChange::Acquired,
                ..
            } => evidence
                .served
                .record(*group, &self.me, RunEvidence::Started),
            Event::Safeguard { check } if check.is_healthy() => {
                evidence.recovered = Some(check.subject.clone())
            }
            _ => {}
        }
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
        self.evidence
            .lock()
            .addresses
            .values()
            .filter_map(|address| address.outcome(&self.me))
            .collect()
    }

    /// Waits until the file is written, at most `within`.
    pub fn close(&self, within: Duration) {
        self.evidence.lock().file.close(within);
        self.evidence.lock().served.close(within);
    }

    /// Updates the reported service probe problems, and the state file of ports that have answered.
    fn publish(&self) {
        self.evidence.lock().record_reached();
        let ReadinessEvidence {
            addresses,
            file,
            shown,
            ..
        } = &mut *self.evidence.lock();
        for (ip, address) in addresses.iter() {
            let about = || FindingKind::ServiceProbe.of(ip);
            let report = match address.problem() {
                Some(text) if shown.get(ip) != Some(&text) => {
                    shown.insert(*ip, text.clone());
                    TaskReport::Found(address.finding(about(), text))
                }
                None if shown.remove(ip).is_some() => TaskReport::Resolved(about()),
                _ => continue,
            };
            let _ = self.reports.send(report);
        }
        file.save(addresses.values());
    }
}

fn is_maintained(group: &GroupStatus, status: &ClusterStatus) -> bool {
    status
        .maintenance
        .as_ref()
        .is_some_and(|pause| pause.groups.is_empty() || pause.groups.contains(&group.key))
}
