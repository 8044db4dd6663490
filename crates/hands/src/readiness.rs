//! The evidence that clients reach the services and that the standby is ready, for `status` and
//! `drill`.
//!
//! [`systole_observer`] schedules the service probe and judges its results. `rounds` carries that out, and
//! `verification` repeats those probes after a move. See network/client_probe.rs for the packets.
//!
//! Each node also checks itself: regularly in `preflight`, and before a switchover in `fresh`.
//! `periodic` lists all checks that `scheduler` repeats. A failed check becomes a finding, from which `report`
//! derives the readiness that the peers see.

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
mod parts;
mod periodic;
mod preflight;
mod probing;
mod report;
mod request;
mod rounds;
mod scheduler;
mod standby;
mod store;
mod tasks;
mod verification;
mod waiting;

use crate::findings::OpenFindings;
use crate::peer_messages::{PeerMessage, PeerSender};
use crate::routes::ClientRoutes;
use crate::runner::GroupRunner;
use facts::FactExchange;
pub use fresh::TargetNotReady;
use inventory::Inventories;
use node::NodeChecks;
use probing::ProbeRequests;
pub use request::ProfileExchange;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use store::EvidenceStore;
use systole_config::WitnessConfig;
use systole_drivers::reports::{FindingOrigin, TaskReport};
use systole_drivers::task::{Locked, Stopwatch};
use systole_host::timer::FixedTimer;
use systole_observer::incidents::{InterruptionKind, ServiceInterruption};
use systole_observer::{Observer, ObserverSettings};
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_protocol::health::notes::{ClusterNotes, UnverifiedKind};
use systole_protocol::health::{VerdictInput, verdict};
use systole_protocol::time::ms;
use systole_protocol::{DrillReport, FindingKind, ProbeMessage, ProbedAddress, RunEvidence};
use systole_sys::wait::wall_ms;
use systole_types::api::output::GroupChange;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth, service};
use systole_types::{ClusterStatus, Event, GroupId, Job, JobId, JobKind, NodeName};
pub use tasks::ReadinessTasks;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
pub use verification::ClientsNotServed;
use verification::MoveBaseline;

const ROUND: FixedTimer = FixedTimer::new("readiness-round", service::ROUND);
const ROUTE_GRACE: FixedTimer = FixedTimer::new("route-probe", Duration::from_secs(15));

/// A handle to the results of service probes and standby checks. Clones share them.
#[derive(Debug, Clone)]
pub struct Readiness {
    me: NodeName,
    node: Arc<NodeChecks>,
    config_tests: Arc<Semaphore>,
    groups: Locked<BTreeMap<GroupId, CheckedGroup>>,
    found: watch::Sender<OpenFindings>,
    observer: Locked<Observer>,
    clock: Stopwatch,
    store: Locked<EvidenceStore>,
    service_addresses: Locked<Arc<BTreeSet<IpAddr>>>,
    evidence: Locked<ReadinessEvidence>,
    pub profiles: request::ProfileExchange,
    inventories: Inventories,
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
    /// Whether a start runs a service or a hook, which may open a port later.
    starts_programs: bool,
    /// The job that is running for the group.
    job: Option<JobId>,
    /// Whether somebody has stopped a service here, perhaps to upgrade it, since this node was a standby.
    was_stopped: bool,
}

#[derive(Debug)]
struct ReadinessEvidence {
    /// What worked before the move of each group that is coming to this node.
    baselines: BTreeMap<GroupId, MoveBaseline>,
    /// The time of the oldest standby check, or `None` if this node is not a standby.
    standby_checked: Option<Instant>,
    /// What the periodic checks have left unverified. Each round replaces the list.
    unverified: Vec<String>,
    facts: FactExchange,
    /// The safeguard that has recovered since a failover was last possible.
    recovered: Option<String>,
}

impl Readiness {
    /// Creates the observer, with the evidence in the state directory.
    pub fn open(
        startup: &StartupMessage,
        runners: &[Arc<GroupRunner>],
        peers: PeerSender,
        found: watch::Sender<OpenFindings>,
        reports: UnboundedSender<TaskReport>,
    ) -> Readiness {
        let store = EvidenceStore::open(&startup.state_dir, &reports);
        let settings = ObserverSettings {
            me: startup.configuration.core.me.clone(),
            peers: peers.nodes.clone(),
            keepalive: startup.configuration.core.timing.keepalive(),
            round: ROUND.get(),
            route_grace: ROUTE_GRACE.get(),
        };
        let random = RandomState::new().hash_one(0_u8);
        let observer = Observer::new(settings, store.content().clone(), random);

        let evidence = Locked::new(ReadinessEvidence {
            baselines: BTreeMap::new(),
            standby_checked: None,
            unverified: Vec::new(),
            facts: FactExchange::new(),
            recovered: None,
        });
        let readiness = Readiness {
            me: startup.configuration.core.me.clone(),
            node: Arc::new(NodeChecks::new(found.clone(), reports.clone())),
            config_tests: Arc::new(Semaphore::new(preflight::CONFIG_TESTS)),
            groups: Locked::default(),
            profiles: request::ProfileExchange::new(startup, peers.clone()),
            inventories: Inventories::default(),
            routes: ClientRoutes::new(&startup.run_dir),
            found,
            observer: Locked::new(observer),
            clock: Stopwatch::start(),
            store: Locked::new(store),
            service_addresses: Locked::default(),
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
        readiness.configure(&startup.configuration, runners);
        readiness
    }

    /// Locks the observer, and tells it the time.
    fn observer(&self) -> MutexGuard<'_, Observer> {
        let mut observer = self.observer.lock();
        observer.set_time(self.clock.now(), wall_ms());
        observer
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
            self.observer().receive(from, message);
        }
        self.publish();
    }

    /// Handles `systole cleanup` and forwards it to the peers. Returns whether an unreachable port
    /// or address was forgotten.
    pub fn clean_up(&self, group: Option<GroupId>) -> bool {
        self.observer().forget_inventories(group);
        let forgotten = self.forget_unreachable(group);
        if forgotten {
            self.peers.send_twice(PeerMessage::Cleanup(group));
        }
        forgotten
    }

    /// See [`Observer::forget_unreachable`].
    pub fn forget_unreachable(&self, group: Option<GroupId>) -> bool {
        let forgotten = self.observer().forget_unreachable(group);
        self.publish();
        forgotten
    }

    /// Returns the worst service probe and the standby check, for `status`.
    pub fn checks(&self) -> Vec<SafeguardCheck> {
        let service = self.observer().worst_probe();
        let checked_at = self.evidence.lock().standby_checked;
        let standby = checked_at.map(|at| self.standby_check(at));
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
        self.observer().proven_ports(group)
    }

    /// Returns the notes that do not follow from the status or the local findings.
    pub fn notes(&self, status: &ClusterStatus) -> ClusterNotes {
        let mut notes = self
            .observer()
            .notes(status, |group| self.routes.announced_subject(group));
        for text in &self.evidence.lock().unverified {
            notes.add(UnverifiedKind::Other, text);
        }
        self.routes.add_notes(&mut notes);
        notes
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
                self.record_start(*group);
                self.observer()
                    .record_run(*group, &self.me, RunEvidence::Started);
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
        self.observer().probed()
    }

    /// Returns whether messages from this sender may only be replies to probes.
    pub fn is_witness(&self, sender: &NodeName) -> bool {
        self.witness.as_ref() == Some(sender) && !self.peers.nodes.contains(sender)
    }

    /// Saves the evidence, and waits at most `within` for each file.
    pub fn close(&self, within: Duration) {
        self.save();
        self.store.lock().close(within);
    }

    fn save(&self) {
        self.store.lock().save(self.observer().saved());
    }

    /// Passes the observer's report on, and saves its evidence.
    fn publish(&self) {
        let report = self.observer().report();
        for outage in report.outages {
            let _ = self
                .reports
                .send(TaskReport::Interrupted(ServiceInterruption {
                    key: outage.key,
                    service: outage.label,
                    length: outage.length,
                    kind: InterruptionKind::Unreachable,
                }));
        }
        let _ = self.reports.send(TaskReport::Findings(
            FindingOrigin::ServiceProbe,
            report.findings,
        ));

        for group in report.reached_routes {
            self.routes.record_reached(group);
        }
        self.routes.set_port_results(report.routes);
        self.save();
    }
}
