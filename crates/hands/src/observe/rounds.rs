//! The periodic task that carries out the observer's rounds. It never delays a failover.

use super::Readiness;
use super::periodic::PeriodicChecks;
use super::probing::{ProbePath, ProbeResponses};
use crate::peer_messages::PeerMessage;
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use systole_drivers::network::CannotProbe;
use systole_drivers::reports::TaskReport;
use systole_drivers::requests::{HeartRequest, fetch_status};
use systole_drivers::services::ports::{ListeningSockets, RefusalCause, RunningService};
use systole_observer::rounds::{BrokenPort, DueProbe};
use systole_observer::schedule::Occasion;
use systole_protocol::{AddressKey, ProbeMessage, ProbeRequest};
use systole_supervisor::monitoring::RefusedPort;
use systole_types::status::NodeStatus;
use systole_types::{ClusterStatus, GroupId, Input, NodeState};
use tokio::sync::mpsc::Sender;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};

/// During this many rounds after start-up or a reload, the status is polled `FIRST_POLLS` times a
/// round for groups to check.
const FIRST_ROUNDS: u64 = 5;
const FIRST_POLLS: u32 = 20;
/// How many probe messages are sent in one datagram. This many fit even if each lists the maximum
/// number of ports.
const MESSAGES_PER_DATAGRAM: usize = 2;

/// The groups of one configuration.
#[derive(Debug, Clone, Default)]
pub struct ProbedGroups {
    pub runners: BTreeMap<GroupId, Arc<GroupRunner>>,
}

impl ProbedGroups {
    /// Collects the runners.
    pub fn of(runners: &[Arc<GroupRunner>]) -> ProbedGroups {
        ProbedGroups {
            runners: runners.iter().map(|it| (it.id, Arc::clone(it))).collect(),
        }
    }

    /// Returns whether this very runner is among them, and not only one of the same group.
    pub fn has(&self, runner: &Arc<GroupRunner>) -> bool {
        let own = self.runners.get(&runner.id);
        own.is_some_and(|own| Arc::ptr_eq(own, runner))
    }
}

/// The state of the periodic task that runs the service probes and standby checks.
pub struct ProbeRounds {
    readiness: Readiness,
    configured: ProbedGroups,
    heart: Sender<HeartRequest>,
    /// When the last round began.
    began: Instant,
    /// The number of the round in which the groups last changed.
    configured_in: u64,
    listeners: ListeningSockets,
    checks: PeriodicChecks,
    /// The requests to the witness that await their replies.
    witness_probes: JoinSet<()>,
}

impl ProbeRounds {
    /// Starts without groups.
    pub fn new(readiness: Readiness, heart: Sender<HeartRequest>) -> ProbeRounds {
        ProbeRounds {
            checks: PeriodicChecks::default(),
            readiness,
            configured: ProbedGroups::default(),
            heart,
            began: Instant::now(),
            configured_in: 0,
            listeners: ListeningSockets::default(),
            witness_probes: JoinSet::new(),
        }
    }

    /// Runs rounds until the task is dropped.
    pub async fn run(mut self, mut groups: watch::Receiver<ProbedGroups>) {
        groups.mark_changed();
        loop {
            // A reload cancels the round, which would go on to check retired runners.
            tokio::select! {
                biased;
                changed = groups.changed() => match changed {
                    Ok(()) => self.configure(groups.borrow_and_update().clone()),
                    Err(_) => return,
                },
                () = self.round(), if !self.configured.runners.is_empty() => {}
            }
        }
    }

    /// Makes the checks of the new groups due.
    fn configure(&mut self, groups: ProbedGroups) {
        self.configured_in = self.readiness.observer().round();
        if self.configured.runners.is_empty() {
            self.began = Instant::now();
        }

        self.checks.cancel_unwanted(&self.readiness);
        self.configured = groups;
    }

    async fn round(&mut self) {
        let due = self.began + self.readiness.observer().pause();
        self.run_first_checks(due).await;
        sleep_until(due).await;
        self.began = Instant::now();
        let Some(status) = self.status().await else {
            return;
        };

        self.readiness.observer().begin_round(&status);
        self.start_checks(&status, Occasion::Round);

        if self.readiness.peers.nodes.is_empty() {
            return;
        }

        let mut messages = self.probe(&status).await;
        messages.extend(self.announce(&status).await);
        self.ask_witness(&status);
        self.readiness.publish();
        self.send(&status, &messages);
    }

    async fn status(&self) -> Option<Box<ClusterStatus>> {
        fetch_status(&self.heart, "the service probe").await
    }

    fn start_checks(&mut self, status: &ClusterStatus, occasion: Occasion) {
        self.readiness.exchange_facts(status);
        self.checks.start_due(&self.readiness, status, occasion);
    }

    /// Runs this node's first checks as soon as each group allows it, until they have finished or
    /// `deadline` is near.
    async fn run_first_checks(&mut self, deadline: Instant) {
        let pause = self.readiness.observer().round_length() / FIRST_POLLS;
        let round = self.readiness.observer().round();
        while round < self.configured_in + FIRST_ROUNDS
            && !self.readiness.observer().is_checked()
            && Instant::now() + pause < deadline
        {
            if let Some(status) = self.status().await {
                self.start_checks(&status, Occasion::Early);
            }
            sleep(pause).await;
        }
    }

    /// Probes the due addresses that run on peers, and returns the results to send.
    async fn probe(&self, status: &ClusterStatus) -> Vec<ProbeMessage> {
        let mut probes = self.start_probes(status);
        let mut messages = Vec::new();
        while let Some(Ok((key, responses))) = probes.join_next().await {
            let mut observer = self.readiness.observer();
            messages.extend(observer.record_probe(key, responses.results, responses.neighbour));
        }
        messages
    }

    fn start_probes(&self, status: &ClusterStatus) -> JoinSet<(AddressKey, ProbeResponses)> {
        let services = self.readiness.service_addresses.lock();
        let mut observer = self.readiness.observer();
        let mut probes = JoinSet::new();
        for due in observer.take_probes(status) {
            let DueProbe {
                address: key,
                active,
                targets,
                finds_neighbour,
            } = due;
            let Some(address) = observer.address(key) else {
                continue;
            };
            match ProbePath::to(address, &active.name, &services) {
                // That is already reported as a dead link.
                Ok(ProbePath::Subnet(probe)) if is_link_down(active, probe.interface()) => {}
                Ok(path) => {
                    probes.spawn(async move { (key, path.run(&targets, finds_neighbour).await) });
                }
                Err(CannotProbe::NoOwnAddress) => {
                    let responses = ProbeResponses {
                        results: address.responses_without_own_address(),
                        neighbour: None,
                    };
                    probes.spawn(std::future::ready((key, responses)));
                }
                Err(CannotProbe::Unavailable) => {}
            }
        }
        probes
    }

    /// Asks the witness to probe the due addresses that run on this node.
    fn ask_witness(&mut self, status: &ClusterStatus) {
        while self.witness_probes.try_join_next().is_some() {}
        let Some(witness) = &self.readiness.witness else {
            return;
        };

        let probes = self.readiness.observer().take_witness_probes(status);
        for probe in probes {
            let request = ProbeRequest {
                number: 0,
                address: probe.address,
                ip: probe.ip,
                targets: probe.targets.clone(),
                requests: Vec::new(),
            };
            let (readiness, witness) = (self.readiness.clone(), witness.clone());
            self.witness_probes.spawn(async move {
                let results = readiness.ask(&witness, request).await;
                readiness
                    .observer()
                    .record_witness_probe(&witness, &probe, &results);
            });
        }
    }

    /// Returns the port lists of the due addresses that run on this node.
    async fn announce(&mut self, status: &ClusterStatus) -> Vec<ProbeMessage> {
        let due = self.readiness.observer().due_listings(status);
        if !due.is_empty() {
            self.scan_sockets(due.iter().any(|it| it.is_after_start))
                .await;
        }

        let mut observer = self.readiness.observer();
        let mut messages = Vec::new();
        for listing in due {
            let Some(runner) = self.configured.runners.get(&listing.group) else {
                continue;
            };
            for port in observer.broken_ports(&listing) {
                self.fail_start(runner, port);
            }

            let services = runner.services();
            let tcp = self.listeners.ports(&services, listing.ip, &listing.known);
            let udp = self.listeners.udp_ports(&services, listing.ip);
            messages.extend(observer.record_listing(&listing, tcp, udp));
        }
        messages
    }

    async fn scan_sockets(&mut self, is_after_start: bool) {
        let mut services = Vec::new();
        for runner in self.configured.runners.values() {
            services.extend(RunningService::all_of(&runner.services()));
        }
        let before = self.listeners.clone();
        let scanned = spawn_blocking(move || before.scan(&services, is_after_start));
        self.listeners = scanned.await.unwrap_or_default();
    }

    /// Reports a port that refuses connections after a move, once that counts as a failed start.
    fn fail_start(&self, runner: &GroupRunner, port: BrokenPort) {
        let BrokenPort {
            at,
            worked_on,
            uptime,
            start_timeout,
        } = port;
        let cause = self.listeners.refusal_cause(&runner.services(), at);
        let listens_elsewhere = matches!(cause, RefusalCause::OtherAddress(_));
        let port = RefusedPort {
            uptime,
            start_timeout,
            listens_elsewhere,
        };
        if !port.fails_start() {
            return;
        }
        let why = format!("{at} refuses connections, although it answered on {worked_on}: {cause}");
        let _ = self
            .readiness
            .reports
            .send(TaskReport::Input(Input::StillFailing {
                group: runner.id,
                why,
            }));
    }

    fn send(&self, status: &ClusterStatus, messages: &[ProbeMessage]) {
        // Skip peers that report no version: they run Linux-HA Heartbeat, or a Systole too old to
        // ignore unknown messages.
        let listens = |node: &&NodeStatus| {
            !node.me && node.state == NodeState::Active && node.version.is_some()
        };
        for peer in status.nodes.iter().filter(listens) {
            for chunk in messages.chunks(MESSAGES_PER_DATAGRAM) {
                self.readiness
                    .peers
                    .send_to(&peer.name, &PeerMessage::Probe(chunk.to_vec()));
            }
        }
    }
}

/// Returns whether a live peer is unreachable on this interface.
fn is_link_down(peer: &NodeStatus, interface: &str) -> bool {
    peer.state == NodeState::Active
        && peer
            .links
            .iter()
            .any(|link| !link.up && *link.link.0 == *interface)
}

#[cfg(test)]
mod tests;
