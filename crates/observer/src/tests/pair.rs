//! Two observers, and a group with a web server. It stands in for both hands processes.

use super::{KEY, group, group_id, name};
use crate::address::Outage;
use crate::group::GroupTraits;
use crate::incidents::incident::IncidentTiming;
use crate::incidents::tracker::DaemonStart;
use crate::saved::SavedEvidence;
use crate::schedule::{CheckWork, Occasion};
use crate::state::schedule::{CheckId, CheckPeriods, GroupActivity};
use crate::{DaemonOrigin, Observer, ObserverEvent, ObserverMessage, ObserverSettings};
use std::collections::BTreeSet;
use std::time::Duration;
use systole_config::ServiceOptions;
use systole_protocol::incident::DAY_MS;
use systole_protocol::{FindingKey, FindingKind, NodeFacts, ProbeMessage, samples};
use systole_types::readiness::service::{ROUND, ServiceResponse, ServiceResults, ServiceTarget};
use systole_types::{ClusterStatus, Moment};

pub const ALPHA: usize = 0;
pub const BETA: usize = 1;
const NAMES: [&str; 2] = ["alpha", "beta"];
/// The time in which both nodes learn of any change.
pub const SETTLED_S: u64 = 24;

pub struct Pair {
    pub nodes: [Observer; 2],
    pub active: usize,
    /// How port 80 responds to the standby.
    pub response: ServiceResponse,
    /// How it responds to the witness, if there is one.
    pub witness_response: Option<ServiceResponse>,
    pub loses_messages: bool,
    /// The age of the peer's last heartbeat.
    pub silence_ms: u64,
    pub day: u64,
    pub outages: Vec<Outage>,
    /// The connections that the standby has made.
    pub connections: u32,
    pub route_subject: Option<&'static str>,
    /// The findings that the drivers can report, besides those of the services.
    pub other_subjects: Vec<FindingKey>,
    services: Vec<&'static str>,
    now: Moment,
    started: Moment,
    next_round: [Moment; 2],
}

fn new_observer(node: usize, saved: SavedEvidence, random: u64) -> Observer {
    let settings = ObserverSettings {
        me: name(NAMES[node]),
        peers: vec![name(NAMES[1 - node])],
        keepalive: Duration::from_secs(60),
        round: ROUND,
        route_grace: Duration::ZERO,
        periods: CheckPeriods::default(),
    };
    let timing = IncidentTiming {
        grace_ms: 10_000,
        settle_ms: 15_000,
        head_start_ms: 15_000,
    };
    let origin = DaemonOrigin {
        wall_ms: 0,
        start: DaemonStart::Cold,
        random,
        new_groups: BTreeSet::new(),
        findings: Vec::new(),
        timing,
    };
    Observer::new(settings, saved, origin)
}

fn responses(targets: &BTreeSet<ServiceTarget>, response: ServiceResponse) -> ServiceResults {
    targets.iter().map(|target| (*target, response)).collect()
}

impl Pair {
    /// Returns a pair whose group has just started on alpha.
    pub fn new() -> Pair {
        let mut pair = Pair {
            nodes: [ALPHA, BETA].map(|node| new_observer(node, SavedEvidence::default(), 0)),
            active: ALPHA,
            response: ServiceResponse::Open,
            witness_response: None,
            loses_messages: false,
            silence_ms: 100,
            day: 0,
            outages: Vec::new(),
            connections: 0,
            route_subject: None,
            other_subjects: Vec::new(),
            services: Vec::new(),
            now: Moment::default(),
            started: Moment::default(),
            next_round: [Moment::default(); 2],
        };
        pair.reload(&["nginx"]);
        pair
    }

    /// Returns a pair whose port has answered on alpha.
    pub fn serving() -> Pair {
        let mut pair = Pair::new();
        pair.settle();
        pair
    }

    pub fn reload(&mut self, services: &[&'static str]) {
        self.services = services.to_vec();
        self.configure(ALPHA);
        self.configure(BETA);
        // As in the daemon, a report follows, which updates the saved evidence.
        self.findings();
    }

    fn configure(&mut self, node: usize) {
        let subjects: Vec<_> = self
            .services
            .iter()
            .map(|it| FindingKind::MissingMount.of(it))
            .collect();
        let traits = GroupTraits {
            has_inventory: !subjects.is_empty(),
            inventory_subjects: subjects.clone(),
            service_count: self.services.len(),
            watches_queues: true,
            has_profile: true,
            is_edited: true,
            route_subject: self.route_subject.map(str::to_owned),
            ..GroupTraits::default()
        };
        self.nodes[node].configure(&[group(&self.services)], &ServiceOptions::default(), |_| {
            traits.clone()
        });
        self.nodes[node].set_subjects(
            subjects
                .into_iter()
                .chain(self.other_subjects.clone())
                .collect(),
        );
    }

    pub fn restart_daemon(&mut self, node: usize) {
        self.nodes[node] = new_observer(node, self.nodes[node].saved().clone(), self.now.0);
        self.configure(node);
    }

    pub fn start_on(&mut self, node: usize) {
        self.active = node;
        self.started = self.now;
    }

    pub fn status(&self, node: usize) -> ClusterStatus {
        let mut status = samples::status();
        status.node = name(NAMES[node]);
        status.nodes[0].name = name(NAMES[node]);
        status.nodes[1].name = name(NAMES[1 - node]);
        status.nodes[1].last_beat_ms = Some(self.silence_ms);
        status.groups[0].group = group_id();
        status.groups[0].key = KEY.to_owned();
        samples::run_on(
            &mut status,
            NAMES[self.active],
            self.now.since(self.started),
        );
        status
    }

    pub fn settle(&mut self) {
        self.run(SETTLED_S);
    }

    pub fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            for observer in &mut self.nodes {
                observer.set_time(self.now, self.day * DAY_MS);
            }
            for node in [ALPHA, BETA] {
                if self.now >= self.next_round[node] {
                    self.round(node);
                }
            }
        }
    }

    fn round(&mut self, node: usize) {
        let messages = self.probe(node);
        let runs = self.nodes[node].take_unshared_runs();
        if !self.loses_messages {
            let peer = &mut self.nodes[1 - node];
            for message in messages {
                peer.receive(&name(NAMES[node]), message);
            }
            for run in runs {
                peer.adopt_run(run);
            }
        }

        self.findings();
        self.next_round[node] = self.now + self.nodes[node].pause();
    }

    /// Carries out a round, and returns its messages instead of delivering them.
    pub fn probe(&mut self, node: usize) -> Vec<ProbeMessage> {
        let status = self.status(node);
        let observer = &mut self.nodes[node];
        observer.begin_round(&status);

        let mut messages = Vec::new();
        for probe in observer.take_probes(&status) {
            self.connections += 1;
            let mut results = vec![(ServiceTarget::Address, ServiceResponse::Open)];
            results.extend(responses(&probe.targets, self.response));
            messages.extend(observer.record_probe(probe.address, results, None));
        }
        for listing in observer.due_listings(&status) {
            messages.extend(observer.record_listing(&listing, [80].into(), BTreeSet::new()));
        }
        if let Some(response) = self.witness_response {
            for probe in observer.take_witness_probes(&status) {
                observer.record_witness_probe(
                    &name("pi"),
                    &probe,
                    &responses(&probe.targets, response),
                );
            }
        }
        messages
    }

    /// Returns the text of each node's finding.
    pub fn findings(&mut self) -> [Option<String>; 2] {
        [ALPHA, BETA].map(|node| {
            let observer = &mut self.nodes[node];
            observer.report();
            while let Some(event) = observer.poll_event() {
                if let ObserverEvent::OutageEnded(outage) = event {
                    self.outages.push(outage);
                }
            }
            observer
                .findings()
                .findings
                .pop()
                .map(|finding| finding.text)
        })
    }

    /// Starts the checks that are due, and ends all but the selected one.
    pub fn start_check(&mut self, node: usize, work: &CheckWork) -> Option<CheckId> {
        let status = self.status(node);
        let mut selected = None;
        for (id, due) in
            self.nodes[node].take_checks(&status, Occasion::Round, |_| GroupActivity::default())
        {
            if due == *work {
                selected = Some(id);
            } else {
                self.nodes[node].end_check(id);
            }
        }
        selected
    }

    pub fn send_facts_to_beta(&mut self) {
        let request = NodeFacts {
            wants_reply: true,
            ..NodeFacts::default()
        };
        self.nodes[ALPHA].receive_facts(name("beta"), request, BTreeSet::new());
        while let Some((_, message)) = self.nodes[ALPHA].poll_message() {
            if let ObserverMessage::Facts(facts) = message {
                self.nodes[BETA].receive_facts(name("alpha"), facts, BTreeSet::new());
            }
        }
    }

    pub fn has_findings(&mut self) -> [bool; 2] {
        self.findings().map(|finding| finding.is_some())
    }

    /// Returns whether each node says that a drill would verify something.
    pub fn wants_drill(&self) -> [bool; 2] {
        [ALPHA, BETA].map(|node| {
            let notes = self.nodes[node].notes(&self.status(node), |_| None);
            notes.until_drill.contains(KEY)
        })
    }
}
