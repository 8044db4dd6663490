//! The periodic task that probes the services on peers and publishes the ports of local ones. It
//! never delays a failover.

use super::address::ServiceAddress;
use super::periodic::{PeriodicChecks, steady_service};
use super::probing::{ProbePath, ProbeResponses};
use super::scheduler::CheckRound;
use super::{HEALTHY_ROUNDS, ROUND, Readiness, ReadinessEvidence};
use crate::peer_messages::{PeerMessage, ProbeRequest};
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::network::CannotProbe;
use systole_drivers::reports::TaskReport;
use systole_drivers::requests::{HeartRequest, fetch_status};
use systole_drivers::services::ports::{
    ListeningSockets, RefusalCause, RunningService, listens_within,
};
use systole_protocol::{AddressKey, ProbeMessage, RunEvidence};
use systole_supervisor::monitoring::RefusedPort;
use systole_types::readiness::service;
use systole_types::status::{GroupStatus, NodeStatus};
use systole_types::switchover::{MoveStage, MoveStatus};
use systole_types::{ClusterStatus, GroupId, Input, NodeName, NodeState};
use tokio::sync::mpsc::Sender;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};

/// An address is probed once in this many rounds, which stays below `ufw limit` (six connections in
/// 30 s).
const PROBE_ROUNDS: u64 = 3;
/// Up to this many failures in a row, an address is probed in each round. After that the probes
/// themselves must not keep a rate limit in force.
const HASTY_MISSES: u32 = 20;
/// During this many rounds after start-up or a reload, the status is polled `FIRST_POLLS` times a
/// round for groups to check.
const FIRST_ROUNDS: u64 = 5;
const FIRST_POLLS: u32 = 20;
/// The most addresses that are probed in one round. Each may need an ARP request, which switches
/// rate-limit.
const ADDRESSES: usize = 4;
/// The interval between probe rounds grows by one `ROUND` per this many groups, because each round
/// requests the status of all groups.
const GROUPS_PER_ROUND: usize = 100;
/// Results expire when this many probes in a row are missing.
const LIFETIME_PROBES: u32 = 3;
/// For this long after a start, new ports are looked for in each round.
const YOUNG: Duration = Duration::from_secs(10);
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
    keepalive: Duration,
    length: Duration,
    number: u64,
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
    pub fn new(
        readiness: Readiness,
        keepalive: Duration,
        heart: Sender<HeartRequest>,
    ) -> ProbeRounds {
        ProbeRounds {
            checks: PeriodicChecks::default(),
            readiness,
            configured: ProbedGroups::default(),
            heart,
            keepalive,
            length: ROUND.get(),
            number: 0,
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

    /// Chooses the length of a round from the number of groups, and makes the new ones due.
    fn configure(&mut self, groups: ProbedGroups) {
        let factor = 1 + groups.runners.len() / GROUPS_PER_ROUND;
        self.length = ROUND.get() * u32::try_from(factor).unwrap_or(1);
        self.configured_in = self.number;
        if self.configured.runners.is_empty() {
            self.began = Instant::now();
        }

        self.checks.configure(&groups.runners);
        self.configured = groups;
    }

    async fn round(&mut self) {
        let due = self.began + self.next_length();
        self.run_first_checks(due).await;
        sleep_until(due).await;
        self.began = Instant::now();
        self.number += 1;
        let Some(status) = self.status().await else {
            return;
        };

        self.follow(&status);
        self.start_checks(&status, false);
        self.readiness.log_all_clear(&status);
        if self.readiness.peers.nodes.is_empty() {
            return;
        }

        let mut messages = self.probe(&status).await;
        messages.extend(self.announce().await);
        self.ask_witness(&status);
        self.readiness.publish();
        self.send(&status, &messages);
    }

    /// Clients are waiting while a failure is being confirmed, so those rounds are shorter.
    fn next_length(&self) -> Duration {
        let evidence = self.readiness.evidence.lock();
        if evidence.addresses.values().any(ServiceAddress::is_suspect) {
            return self.length / 2;
        }
        self.length
    }

    async fn status(&self) -> Option<Box<ClusterStatus>> {
        fetch_status(&self.heart, "the service probe").await
    }

    /// Updates each service address's probe state with the node on which its group runs.
    fn follow(&self, status: &ClusterStatus) {
        let ReadinessEvidence {
            addresses, served, ..
        } = &mut *self.readiness.evidence.lock();
        let cycle = u32::try_from(addresses.len().div_ceil(ADDRESSES))
            .unwrap_or(1)
            .max(HEALTHY_ROUNDS);
        let lifetime = self.length.max(service::ROUND) * cycle * LIFETIME_PROBES;

        let mut services = BTreeMap::new();
        for (group, runner) in self.groups(status) {
            let service = steady_service(group, status);
            if let Some((active, _)) = service {
                served.record(group.group, active, RunEvidence::Started);
            }
            services.insert(group.group, (service, listens_within(&runner.services())));
        }
        for address in addresses.values_mut() {
            let Some(&(service, start_timeout)) = services.get(&address.group) else {
                continue;
            };
            address.start_timeout = start_timeout;
            address.follow(service);
            address.expire(lifetime, |prober| active_node(status, prober).is_some());
        }
    }

    fn groups<'a>(&self, status: &'a ClusterStatus) -> Vec<(&'a GroupStatus, Arc<GroupRunner>)> {
        status
            .groups
            .iter()
            .filter_map(|group| {
                Some((
                    group,
                    Arc::clone(self.configured.runners.get(&group.group)?),
                ))
            })
            .collect()
    }

    fn start_checks(&mut self, status: &ClusterStatus, is_early: bool) {
        let round = CheckRound {
            number: self.number,
            length: self.length,
            is_early,
        };
        self.readiness.exchange_facts(status);
        let groups = self.groups(status);
        self.checks
            .start_due(&self.readiness, round, status, &groups);
    }

    /// Runs this node's first checks as soon as each group allows it, until they have finished or
    /// `deadline` is near.
    async fn run_first_checks(&mut self, deadline: Instant) {
        let pause = self.length / FIRST_POLLS;
        while self.number < self.configured_in + FIRST_ROUNDS
            && !self.readiness.is_checked()
            && Instant::now() + pause < deadline
        {
            if let Some(status) = self.status().await {
                self.start_checks(&status, true);
            }
            sleep(pause).await;
        }
    }

    /// Returns the service addresses that are due in this round: those on this node if `here` is
    /// set, otherwise those on its peers.
    fn due(&self, here: bool) -> Vec<AddressKey> {
        let evidence = self.readiness.evidence.lock();
        let mut due: Vec<_> = evidence
            .addresses
            .values()
            .filter(|address| address.due <= self.number)
            .collect();
        due.retain(|address| {
            address
                .run
                .as_ref()
                .is_some_and(|run| (run.active == self.readiness.me) == here)
        });
        due.sort_by_key(|address| (!address.is_suspect(), address.due));
        due.iter()
            .take(ADDRESSES)
            .map(|address| address.id)
            .collect()
    }

    fn next_turn(&self, soon: bool) -> u64 {
        self.number + if soon { 1 } else { u64::from(HEALTHY_ROUNDS) }
    }

    /// Returns the round of the next probe after this many failures in a row.
    fn next_probe(&self, misses: u32) -> u64 {
        if (1..HASTY_MISSES).contains(&misses) {
            return self.number + 1;
        }
        self.number + PROBE_ROUNDS
    }

    /// Probes the due addresses that run on peers, and returns the results to send.
    async fn probe(&self, status: &ClusterStatus) -> Vec<ProbeMessage> {
        let mut probes = JoinSet::new();
        for id in self.due(false) {
            let ReadinessEvidence {
                addresses,
                service_addresses,
                ..
            } = &mut *self.readiness.evidence.lock();
            let Some(address) = addresses.get_mut(&id) else {
                continue;
            };
            let Some(peer) = self.punctual_peer(address, status) else {
                continue;
            };
            address.due = self.next_probe(0);

            let path = match ProbePath::to(address, &peer.name, service_addresses) {
                // That is already reported as a dead link.
                Ok(ProbePath::Subnet(probe)) if is_link_down(peer, probe.interface()) => continue,
                Ok(path) => path,
                Err(CannotProbe::NoOwnAddress) => {
                    let responses = ProbeResponses {
                        results: address.responses_without_own_address(),
                        neighbour: None,
                    };
                    probes.spawn(std::future::ready((id, responses)));
                    continue;
                }
                Err(CannotProbe::Unavailable) => continue,
            };
            let targets = address.targets();
            let has_missed = address.misses() > 0;
            probes.spawn(async move { (id, path.run(&targets, has_missed).await) });
        }

        let mut messages = Vec::new();
        while let Some(Ok((id, responses))) = probes.join_next().await {
            if let Some(address) = self.readiness.evidence.lock().addresses.get_mut(&id) {
                let ProbeResponses {
                    mut results,
                    neighbour,
                } = responses;
                // A new list of ports may have arrived during the probe.
                let targets = address.targets();
                results.retain(|(target, _)| target.port().is_none() || targets.contains(target));
                messages.extend(address.record(&self.readiness.me, &results, neighbour));
                address.due = address.due.min(self.next_probe(address.misses()));
            }
        }
        messages
    }

    /// Returns the active peer, unless its heartbeats are late or have stopped since the probes began to
    /// fail. It may then be dead, which calls for a failover and is not a fault of the service.
    fn punctual_peer<'a>(
        &self,
        address: &ServiceAddress,
        status: &'a ClusterStatus,
    ) -> Option<&'a NodeStatus> {
        let peer = active_node(status, &address.run.as_ref()?.active)?;
        let silence = Duration::from_millis(peer.last_beat_ms?);
        let late = self.keepalive * 2 + service::ROUND / 2;
        let has_stopped = address
            .about_to_fail()
            .is_some_and(|failing| silence > failing);
        (silence < late && !has_stopped).then_some(peer)
    }

    /// Asks the witness to probe the due addresses that run on this node.
    fn ask_witness(&mut self, status: &ClusterStatus) {
        while self.witness_probes.try_join_next().is_some() {}
        let Some(witness) = self.readiness.witness.clone() else {
            return;
        };
        // The witness limits the rate of requests, and the verification of a move must not go unanswered.
        let is_verified = |moving: &MoveStatus| moving.stage == MoveStage::Verifying;
        if status
            .groups
            .iter()
            .flat_map(|group| &group.switchover)
            .any(is_verified)
        {
            return;
        }

        let mut evidence = self.readiness.evidence.lock();
        let mut due: Vec<_> = evidence.addresses.values_mut().collect();
        due.retain(|address| {
            let is_here = address
                .run
                .as_ref()
                .is_some_and(|run| run.active == self.readiness.me);
            let is_hasty = (1..HASTY_MISSES).contains(&address.witness_misses());
            is_here
                && (is_hasty || address.witness_due <= self.number)
                && !address.targets().is_empty()
        });
        due.sort_by_key(|address| address.witness_due);

        for address in due.into_iter().take(ADDRESSES) {
            address.witness_due = self.number + PROBE_ROUNDS;
            let (Some(run), Some(ip)) = (address.run_id(), address.ip_on(&self.readiness.me))
            else {
                continue;
            };
            let request = ProbeRequest {
                number: 0,
                address: address.id,
                ip,
                targets: address.targets(),
                requests: Vec::new(),
            };
            let (readiness, witness) = (self.readiness.clone(), witness.clone());
            self.witness_probes.spawn(async move {
                let id = request.address;
                let results = readiness.ask(&witness, request).await;
                if let Some(address) = readiness.evidence.lock().addresses.get_mut(&id) {
                    address.record_witness(&witness, run, &results);
                }
            });
        }
    }

    /// Returns the port lists of the due addresses that run on this node.
    async fn announce(&mut self) -> Vec<ProbeMessage> {
        let due = self.due(true);
        if !due.is_empty() {
            let is_new = |id| {
                self.readiness
                    .evidence
                    .lock()
                    .addresses
                    .get(id)
                    .is_some_and(|address| address.due == 0)
            };
            let before = self.listeners.clone();
            let after_start = due.iter().any(is_new);
            let services: Vec<_> = self
                .configured
                .runners
                .values()
                .flat_map(|runner| RunningService::all_of(&runner.services()))
                .collect();
            self.listeners = spawn_blocking(move || before.scan(&services, after_start))
                .await
                .unwrap_or_default();
        }
        let mut evidence = self.readiness.evidence.lock();
        let announce = |id: AddressKey| {
            let address = evidence.addresses.get_mut(&id)?;
            let ip = address.ip_on(&self.readiness.me)?;
            let runner = self.configured.runners.get(&address.group)?;
            let length = address.run.as_ref()?.length;
            let broken = address.broken_by_move();
            address.due = self.next_turn(length < YOUNG || !broken.is_empty());
            for (port, worked_on) in broken {
                self.fail_start(
                    runner,
                    SocketAddr::new(ip, port),
                    &worked_on,
                    length,
                    address.start_timeout,
                );
            }
            let known = address.proven_ports().collect();
            address.announce(
                self.listeners.ports(&runner.services(), ip, &known),
                self.listeners.udp_ports(&runner.services(), ip),
            )
        };
        due.into_iter().filter_map(announce).collect()
    }

    /// Reports a port that refuses connections after a move, once that counts as a failed start.
    fn fail_start(
        &self,
        runner: &GroupRunner,
        at: SocketAddr,
        worked_on: &NodeName,
        uptime: Duration,
        start_timeout: Duration,
    ) {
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

fn is_link_down(peer: &NodeStatus, interface: &str) -> bool {
    peer.links
        .iter()
        .any(|link| !link.up && *link.link.0 == *interface)
}

fn active_node<'a>(status: &'a ClusterStatus, name: &NodeName) -> Option<&'a NodeStatus> {
    status
        .nodes
        .iter()
        .find(|node| node.name == *name && node.state == NodeState::Active)
}

#[cfg(test)]
mod tests;
