//! Runs the daemon's own observer on each simulated node. `checks` supplies what it would see.
//!
//! Unless the world is watched, an observer sleeps while no check could have a new result.

mod checks;

use crate::clock::{MS, SECOND};
use crate::network::SimLinkKind;
use crate::node::logic::NodeLogic;
use crate::run::nanos;
use crate::world::{ScheduledEvent, SimWorld};
use std::collections::BTreeSet;
use std::time::Duration;
use systole_config::{Resource, ResourceGroup, ServiceOptions};
use systole_core::status_tracker::StatusTracker;
use systole_observer::findings::FindingOrigin;
use systole_observer::group::GroupTraits;
use systole_observer::group::fingerprint;
use systole_observer::incidents::incident::IncidentTiming;
use systole_observer::incidents::tracker::DaemonStart;
use systole_observer::saved::{SavedEvidence, StoredProbe};
use systole_observer::schedule::preflight::standby_subjects;
use systole_observer::schedule::{CheckPeriods, Occasion};
use systole_observer::{DaemonOrigin, Observer, ObserverMessage, ObserverSettings};
use systole_protocol::health::{VerdictInput, verdict};
use systole_protocol::{Finding, FindingKind, NodeFindings};
use systole_types::readiness::service::{
    MISSES, ProvenTargets, ROUND, ServiceResponse, ServiceTarget,
};
use systole_types::{ClusterStatus, Event, Job};

pub(super) const PREFLIGHT_ERROR: &str = "apache2 would fail to start: syntax error";
const PORT: u16 = 80;
const TIMING: IncidentTiming = IncidentTiming {
    grace_ms: 10_000,
    settle_ms: 15_000,
    head_start_ms: 15_000,
};

/// The observer of one hands process.
#[derive(Debug, Clone)]
pub(crate) struct SimObserver {
    observer: Observer,
    /// Adds the uptimes to the status, as the heart process with this number does.
    tracker: (u64, StatusTracker),
    device_findings: Vec<Finding>,
    /// The rounds until the observer sleeps.
    rounds_left: u32,
    /// The end of a job may still allow a first check.
    is_pending: bool,
}

impl SimWorld {
    /// Returns the observer of a running hands process, and tells it the time.
    pub(crate) fn observer(&mut self, index: usize) -> Option<&mut Observer> {
        let wall_ms = self.wall_ms(index);
        let node = &mut self.nodes[index];
        let observer = &mut node.observer.as_mut().filter(|_| node.hands_up)?.observer;
        observer.set_time(node.clock.shows(self.now), wall_ms);
        Some(observer)
    }

    pub(crate) fn wall_ms(&self, node: usize) -> u64 {
        self.wall_s(node) * 1000 + self.now % SECOND / MS
    }

    /// Starts the observer of a new hands process, and runs its first checks.
    pub(crate) fn start_observer(&mut self, index: usize) {
        let earlier = self.nodes[index].observer.take();
        let node = &self.nodes[index];
        let Some(NodeLogic::Systole(core)) = &node.core else {
            return;
        };

        let mut peers = node.settings.nodes.clone();
        peers.retain(|peer| *peer != node.name);
        let settings = ObserverSettings {
            me: node.name.clone(),
            peers,
            keepalive: node.settings.timing.keepalive(),
            round: ROUND,
            route_grace: Duration::ZERO,
            periods: CheckPeriods::default(),
        };
        let origin = DaemonOrigin {
            wall_ms: self.wall_ms(index),
            start: DaemonStart::Cold,
            random: self.now,
            new_groups: BTreeSet::new(),
            findings: Vec::new(),
            timing: TIMING,
        };
        let saved = match &earlier {
            Some(earlier) => earlier.observer.saved().clone(),
            None => self.evidence_of_earlier_runs(index),
        };
        let tracker = match earlier {
            Some(earlier) if earlier.tracker.0 == node.incarnation => earlier.tracker,
            _ => (node.incarnation, StatusTracker::new(core, "")),
        };
        self.nodes[index].observer = Some(Box::new(SimObserver {
            observer: Observer::new(settings, saved, origin),
            tracker,
            device_findings: Vec::new(),
            rounds_left: 0,
            is_pending: false,
        }));

        self.configure_observer(index, false);
        self.report_devices(index);
        if let Some(status) = self.core_status(index) {
            while self.run_due_checks(index, &status, Occasion::Early) {}
        }
    }

    /// A sleeping observer cannot learn which ports answer, so the cluster is one that has run before.
    fn evidence_of_earlier_runs(&self, node: usize) -> SavedEvidence {
        let open = [ServiceTarget::Address, ServiceTarget::Port(PORT)]
            .map(|it| (it, ServiceResponse::Open));
        let mut saved = SavedEvidence::default();
        for group in self.plain_groups(node) {
            let mut proven = ProvenTargets::default();
            proven.learn(&open.to_vec(), &group.home);
            for spec in group.resources.iter().filter_map(Resource::address) {
                saved.ports.insert(
                    spec.ip,
                    StoredProbe(fingerprint(&group), proven.clone(), true),
                );
            }
        }
        saved
    }

    /// Describes the groups to a node's observer, as at a start or after a reload.
    pub(crate) fn configure_observer(&mut self, node: usize, is_edited: bool) {
        let groups = self.plain_groups(node);
        let traits_of = |group: &ResourceGroup| GroupTraits {
            service_subjects: vec![
                FindingKind::ServicePreflight.of(format!("apache2 of {}", group.key)),
            ],
            has_inventory: true,
            inventory_subjects: vec![
                FindingKind::MissingMount.of(format!("apache2 of {}", group.key)),
            ],
            // The simulated service stands for a web server and a worker.
            service_count: 2,
            is_edited,
            ..GroupTraits::default()
        };
        let mut subjects = BTreeSet::new();
        for group in &groups {
            let traits = traits_of(group);
            subjects.extend([traits.service_subjects, traits.inventory_subjects].concat());
            subjects.extend(standby_subjects(&group.key));
        }

        if let Some(observer) = self.observer(node) {
            observer.configure(&groups, &ServiceOptions::default(), traits_of);
            observer.set_subjects(subjects);
        }
    }

    pub(crate) fn track_status(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if let (Some(NodeLogic::Systole(core)), Some(sim)) = (&node.core, &mut node.observer)
            && sim.tracker.0 == node.incarnation
        {
            sim.tracker.1.observe(core);
        }
    }

    /// Returns the status that the heart process would give the hands process.
    fn core_status(&mut self, index: usize) -> Option<ClusterStatus> {
        self.track_status(index);
        let mut status = self.status_of(index)?;
        let node = &self.nodes[index];
        let (Some(NodeLogic::Systole(core)), Some(sim), true) =
            (&node.core, &node.observer, node.hands_up)
        else {
            return None;
        };
        sim.tracker.1.complete(core, &mut status);
        Some(status)
    }

    /// Returns what `systole status` would get from this node.
    pub(crate) fn reported_status(&mut self, node: usize) -> Option<(ClusterStatus, NodeFindings)> {
        let mut status = self.core_status(node)?;
        status.safeguards.extend(self.fence_checks(node));
        let observer = self.observer(node)?;
        observer.complete(&mut status);
        status.safeguards.extend(observer.safeguards());
        Some((status, observer.findings()))
    }

    /// Returns whether `systole status` on this node would exit with 0.
    pub(crate) fn is_fine(&mut self, node: usize) -> bool {
        let Some((status, found)) = self.reported_status(node) else {
            return false;
        };
        verdict(VerdictInput::new(&status, &found, self.wall_ms(node))).exit() == 0
    }

    /// Schedules rounds after a change, on the nodes where they could have a new result.
    pub(crate) fn wake_observers(&mut self) {
        for node in 0..self.nodes.len() {
            let hands_life = self.nodes[node].hands_incarnation;
            if self.has_open_question(node)
                && let Some(sim) = &mut self.nodes[node].observer
                && std::mem::replace(&mut sim.rounds_left, MISSES) == 0
            {
                self.push(self.now, ScheduledEvent::ObserverRound { node, hands_life });
            }
        }
    }

    fn has_open_question(&self, node: usize) -> bool {
        let (Some(sim), true) = (&self.nodes[node].observer, self.nodes[node].hands_up) else {
            return false;
        };
        // A probe needs both nodes.
        let mut all = self.nodes.iter().filter_map(|node| node.observer.as_ref());
        self.is_watched
            || sim.is_pending
            || self.has_service_fault()
            || all.any(|it| !it.observer.saved().findings.is_empty())
            || self.device_findings(node) != sim.device_findings
    }

    pub(crate) fn run_observer_round(&mut self, node: usize, hands_life: u64) {
        if self.nodes[node].hands_incarnation != hands_life {
            return;
        }

        self.report_devices(node);
        if let Some(status) = self.core_status(node)
            && let Some(observer) = self.observer(node)
        {
            observer.begin_round(&status);
            observer.exchange_facts(&status, BTreeSet::new());
            self.deliver_observer_messages(node);
            self.run_due_checks(node, &status, Occasion::Round);
            self.run_probes(node, &status);
            self.report_readiness(node);
        }

        let stays_awake = self.has_open_question(node);
        let Some(sim) = &mut self.nodes[node].observer else {
            return;
        };
        sim.rounds_left = if stays_awake {
            MISSES
        } else {
            sim.rounds_left.saturating_sub(1)
        };
        if sim.rounds_left > 0 {
            let at = self.now + nanos(sim.observer.pause());
            self.push(at, ScheduledEvent::ObserverRound { node, hands_life });
        }
    }

    fn report_devices(&mut self, node: usize) {
        let findings = self.device_findings(node);
        if let Some(sim) = &mut self.nodes[node].observer {
            sim.device_findings.clone_from(&findings);
            sim.observer
                .report_findings(FindingOrigin::FenceSettings, findings);
        }
    }

    /// Passes on all that a node's observer has concluded.
    pub(crate) fn report_readiness(&mut self, node: usize) {
        while let Some(event) = self.observer(node).and_then(Observer::poll_event) {
            self.trace_line(true, |w| format!("{}: {event:?}", w.nodes[node].name));
        }
        self.deliver_observer_messages(node);
        let changed = self.observer(node).filter(|it| it.has_changed());
        for input in changed.map(Observer::take_readiness).unwrap_or_default() {
            self.input(node, input);
        }
    }

    fn deliver_observer_messages(&mut self, from: usize) {
        while let Some((name, message)) = self.observer(from).and_then(Observer::poll_message) {
            let sender = self.nodes[from].name.clone();
            let Some(to) = self.nodes.iter().position(|node| node.name == name) else {
                continue;
            };
            let Some(peer) = self.peer_observer(from, to) else {
                continue;
            };
            match message {
                ObserverMessage::Facts(facts) => peer.receive_facts(sender, facts, BTreeSet::new()),
                ObserverMessage::Served(records) => {
                    records.into_iter().for_each(|it| peer.adopt_run(it))
                }
                ObserverMessage::Clients(groups) => peer.receive_clients(sender, groups),
                ObserverMessage::Unanswered(group, ms) => peer.record_unanswered(group, ms),
            }
        }
    }

    /// Returns the observer of `to`, if a message from `from` reaches it. Serial links carry none.
    pub(crate) fn peer_observer(&mut self, from: usize, to: usize) -> Option<&mut Observer> {
        let has_network = (0..self.links.len())
            .any(|link| self.links[link].1 == SimLinkKind::Lan && self.passes(from, to, link));
        if from == to || !has_network || !self.nodes[to].runs() {
            return None;
        }
        self.observer(to)
    }

    pub(crate) fn observe_job(&mut self, node: usize, group: usize, job: &Job) {
        let is_held = self.nodes[node].resources[group].holds;
        if self.is_watched
            && let Some(observer) = self.observer(node)
        {
            observer.job_begun(job, is_held);
            self.sample_starts(node);
        }
    }

    pub(crate) fn observe_event(&mut self, node: usize, event: &Event) {
        let at_ms = self.wall_ms(node);
        if self.is_watched
            && let Some(observer) = self.observer(node)
        {
            observer.record_event(at_ms, &event.clone().into(), "");
        }
    }
}
