//! Carries out the checks and probes of [`systole_observer`], which schedules them and keeps their results.
//!
//! `rounds` runs the service probe, and `verification` repeats it after a move. See network/client_probe.rs for the
//! packets. `periodic` starts the other checks, and `fresh` repeats some of them before a switchover.

pub mod boot;
mod compose;
mod configure;
mod facts;
mod firewall;
mod forwarding;
mod fresh;
mod inventory;
mod names;
mod node;
mod parts;
mod periodic;
mod preflight;
mod probing;
mod request;
mod rounds;
mod standby;
mod starting;
mod tasks;
mod unrouted;
mod verification;
mod waiting;

use crate::peer_messages::{PeerMessage, PeerSender};
use crate::routes::ClientRoutes;
use crate::runner::GroupRunner;
use crate::shared_observer::{ObserverGuard, SharedObserver};
pub use fresh::TargetNotReady;
use inventory::Inventories;
use node::NodeChecks;
use probing::ProbeRequests;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use systole_config::WitnessConfig;
use systole_drivers::reports::TaskReport;
use systole_drivers::task::{Locked, Task};
use systole_protocol::bridge::StartupMessage;
use systole_protocol::health::notes::ClusterNotes;
use systole_protocol::{DrillReport, ProbeMessage};
use systole_types::api::output::GroupChange;
use systole_types::{ClusterStatus, Event, GroupId, Job, NodeName};
pub use tasks::ReadinessTasks;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;
pub use verification::ClientsNotServed;

/// What the checks and probes need to run. Clones share it.
#[derive(Debug, Clone)]
pub struct Readiness {
    me: NodeName,
    node: Arc<NodeChecks>,
    config_tests: Arc<Semaphore>,
    runners: Locked<BTreeMap<GroupId, Arc<GroupRunner>>>,
    observer: SharedObserver,
    service_addresses: Locked<Arc<BTreeSet<IpAddr>>>,

    address_paths: Locked<unrouted::AddressPaths>,
    pub profiles: request::ProfileExchange,
    inventories: Inventories,
    pub routes: ClientRoutes,
    peers: PeerSender,
    /// The name of the witness, if it is a machine.
    witness: Option<NodeName>,
    requests: ProbeRequests,
    /// Held during a trial of forwarding, whose end removes the rules of any other.
    trial_turn: Arc<Semaphore>,
    /// The requests to the groups that are starting here.
    start_requests: Locked<BTreeMap<GroupId, Task>>,
    began: Instant,
    reports: UnboundedSender<TaskReport>,
}

impl Readiness {
    /// Prepares the checks of these groups, and configures the observer.
    pub fn open(
        startup: &StartupMessage,
        runners: &[Arc<GroupRunner>],
        peers: PeerSender,
        observer: SharedObserver,
        reports: UnboundedSender<TaskReport>,
    ) -> Readiness {
        let readiness = Readiness {
            me: startup.configuration.core.me.clone(),
            node: Arc::new(NodeChecks::new(observer.clone())),
            config_tests: Arc::new(Semaphore::new(preflight::CONFIG_TESTS)),
            runners: Locked::default(),
            profiles: request::ProfileExchange::new(observer.clone(), peers.clone()),
            inventories: Inventories::default(),
            routes: ClientRoutes::new(&startup.run_dir),
            observer,
            service_addresses: Locked::default(),
            address_paths: Locked::default(),
            peers,
            witness: match &startup.configuration.witness {
                Some(WitnessConfig::Machine { name, .. }) => Some(name.clone()),
                _ => None,
            },
            requests: ProbeRequests::default(),
            trial_turn: Arc::new(Semaphore::new(1)),
            start_requests: Locked::default(),
            began: Instant::now(),
            reports,
        };
        readiness.configure(&startup.configuration, runners);
        readiness
    }

    fn observer(&self) -> ObserverGuard<'_> {
        self.observer.lock()
    }

    fn runner(&self, group: GroupId) -> Option<Arc<GroupRunner>> {
        self.runners.lock().get(&group).cloned()
    }

    /// Records the beginning of a job.
    pub fn job_begun(&self, job: &Job) {
        let is_held = self
            .runner(job.group)
            .is_some_and(|runner| runner.is_held());
        self.observer().job_begun(job, is_held);
        self.follow_start(job.group);
    }

    /// Handles a peer's probe messages.
    pub fn receive(&self, from: &NodeName, messages: Vec<ProbeMessage>) {
        for message in messages {
            self.observer().receive(from, message);
        }
        self.publish();
    }

    /// Handles `systole cleanup`, and forwards it to the peers. Returns what to tell the operator.
    pub fn clean_up(&self, group: Option<GroupId>) -> Vec<&'static str> {
        let mut observer = self.observer();
        let mut effects = Vec::new();
        if observer.forget_split_brains(group) {
            effects.push("the record of the split brain is cleared");
        }
        if observer.forget_unreachable(group) {
            effects.push("unreachable ports and addresses are ignored until they respond again");
        }
        observer.clean_up(group);

        if !effects.is_empty() {
            self.peers.send_twice(PeerMessage::Cleanup(group));
        }
        effects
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

        self.routes.add_notes(&mut notes);
        notes
    }

    /// Handles a start on this node, or a split brain.
    pub fn handle_event(&self, at_ms: u64, event: &Event) {
        self.routes.wake();
        match event {
            Event::Group {
                group,
                change: GroupChange::Acquired,
                ..
            } => self.record_start(*group),
            Event::SplitBrain { group, node, .. } => self.record_split_brain(*group, node, at_ms),
            _ => {}
        }
    }

    fn record_split_brain(&self, group: GroupId, node: &NodeName, at_ms: u64) {
        if self
            .observer()
            .record_split_brain(group, node.clone(), at_ms)
        {
            let peer = PeerSender {
                nodes: vec![node.clone()],
                ..self.peers.clone()
            };
            peer.send_twice(PeerMessage::SplitBrain { group, at_ms });
        }
    }

    /// Passes a step of `systole drill --scheduled` on to the notifications of all nodes.
    pub fn report_drill(&self, report: DrillReport) {
        if report == DrillReport::Moving {
            self.peers.send_twice(PeerMessage::ScheduledDrill);
        }
        let _ = self.reports.send(TaskReport::ScheduledDrill(report));
    }

    /// Returns whether messages from this sender may only be replies to probes.
    pub fn is_witness(&self, sender: &NodeName) -> bool {
        self.witness.as_ref() == Some(sender) && !self.peers.nodes.contains(sender)
    }

    /// Has the observer judge the probes so far, and saves its evidence.
    fn publish(&self) {
        self.observer().report();
        self.observer.save();
    }
}
