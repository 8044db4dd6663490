//! Schedules the service probe. In each round a standby probes some addresses, and the active node lists their
//! ports and asks the witness.

use crate::Observer;
use crate::address::ServiceAddress;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use systole_protocol::{AddressKey, ProbeMessage, RunEvidence};
use systole_types::readiness::service::{self, ServiceResults, ServiceTarget};
use systole_types::status::{GroupStatus, NodeStatus};
use systole_types::switchover::MoveStage;
use systole_types::{ClusterStatus, GroupId, NodeName, NodeState};

/// A standby checks itself, and the active node lists its ports, once in this many rounds.
pub const HEALTHY_ROUNDS: u32 = 4;
/// An address is probed once in this many rounds, which stays below `ufw limit` (six connections in
/// 30 s).
const PROBE_ROUNDS: u64 = 3;
/// Up to this many failures in a row, an address is probed in each round. After that the probes
/// themselves must not keep a rate limit in force.
const HASTY_MISSES: u32 = 20;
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

/// A probe that this standby is to send.
#[derive(Debug, Clone)]
pub struct DueProbe<'a> {
    pub address: AddressKey,
    pub active: &'a NodeStatus,
    pub targets: BTreeSet<ServiceTarget>,
    /// Whether to look for another host that answers, if the address does not.
    pub finds_neighbour: bool,
}

/// An address on this node whose listening ports are to be found.
#[derive(Debug, Clone)]
pub struct DueListing {
    pub address: AddressKey,
    pub group: GroupId,
    pub ip: IpAddr,
    /// Whether the sockets may have new owners.
    pub is_after_start: bool,
    /// The ports that have answered before.
    pub known: BTreeSet<u16>,
    is_maintained: bool,
}

/// A probe that the witness is to send.
#[derive(Debug, Clone)]
pub struct WitnessProbe {
    pub address: AddressKey,
    pub ip: IpAddr,
    pub targets: BTreeSet<ServiceTarget>,
    run: u64,
}

/// A port on this node that has refused connections since its group moved here.
#[derive(Debug, Clone)]
pub struct BrokenPort {
    pub at: SocketAddr,
    pub worked_on: NodeName,
    pub uptime: Duration,
    pub start_timeout: Duration,
}

impl Observer {
    /// Returns the number of the current round.
    pub fn round(&self) -> u64 {
        self.round
    }

    /// Returns the usual length of a round.
    pub fn round_length(&self) -> Duration {
        let factor = 1 + self.groups.len() / GROUPS_PER_ROUND;
        self.settings.round * u32::try_from(factor).unwrap_or(1)
    }

    /// Returns the time from this round to the next. Clients are waiting while a failure is being confirmed, so
    /// those rounds are shorter.
    pub fn pause(&self) -> Duration {
        if self.addresses.values().any(ServiceAddress::is_suspect) {
            return self.round_length() / 2;
        }
        self.round_length()
    }

    /// Begins a round, and follows each group to the node on which it runs.
    pub fn begin_round(&mut self, status: &ClusterStatus) {
        self.round += 1;

        let mut services = BTreeMap::new();
        for group in &status.groups {
            let service = steady_service(group, status);
            if let Some((active, _)) = service
                && !is_maintained(group, status)
            {
                self.record_run(group.group, active, RunEvidence::Started);
            }
            services.insert(group.group, (group, service));
        }

        self.follow_starts(status);
        self.repeat_clients();
        self.report_all_clear(status);

        let is_alone = status
            .nodes
            .iter()
            .all(|node| node.me || node.state == NodeState::Dead);
        let lifetime = self.result_lifetime();
        for address in self.addresses.values_mut() {
            if let Some((group, service)) = services.get(&address.group) {
                address.is_alone = is_alone;
                address.follow(*service, &mut self.last_run);
                address.follow_unheard(self.now, lifetime, group, &status.node);
                address.expire(self.now, lifetime, |prober| {
                    online_node(status, prober).is_some()
                });
            }
        }
    }

    fn result_lifetime(&self) -> Duration {
        let cycle = u32::try_from(self.addresses.len().div_ceil(ADDRESSES)).unwrap_or(1);
        self.round_length().max(service::ROUND) * cycle.max(HEALTHY_ROUNDS) * LIFETIME_PROBES
    }

    /// Returns the most urgent of the due addresses whose active node is selected.
    fn due(&self, selects: impl Fn(&NodeName) -> bool) -> Vec<&ServiceAddress> {
        let mut due = Vec::new();
        for address in self.addresses.values() {
            let active = address.run.as_ref().map(|run| &run.active);
            if active.or(address.unheard_peer()).is_some_and(&selects) && address.due <= self.round
            {
                due.push(address);
            }
        }
        due.sort_by_key(|address| (!address.is_suspect(), address.due));
        due.truncate(ADDRESSES);
        due
    }

    /// Returns this round's probes of the addresses on peers.
    pub fn take_probes<'a>(&mut self, status: &'a ClusterStatus) -> Vec<DueProbe<'a>> {
        let mut probes = Vec::new();
        for address in self.due(|active| *active != self.settings.me) {
            let unheard = status
                .nodes
                .iter()
                .find(|node| Some(&node.name) == address.unheard_peer());
            if let Some(active) = unheard.or(self.punctual_peer(address, status)) {
                probes.push(DueProbe {
                    address: address.id,
                    active,
                    targets: address.targets(),
                    finds_neighbour: unheard.is_some() || address.misses() > 0,
                });
            }
        }

        for probe in &probes {
            if let Some(address) = self.addresses.get_mut(&probe.address) {
                address.due = self.round + PROBE_ROUNDS;
            }
        }
        probes
    }

    /// Returns the active peer, unless its heartbeats are late or have stopped since the probes began to
    /// fail. It may then be dead, which calls for a failover and is not a fault of the service.
    fn punctual_peer<'a>(
        &self,
        address: &ServiceAddress,
        status: &'a ClusterStatus,
    ) -> Option<&'a NodeStatus> {
        let peer = online_node(status, &address.run.as_ref()?.active)?;
        let silence = Duration::from_millis(peer.last_beat_ms?);
        let late = self.settings.keepalive * 2 + service::ROUND / 2;
        let has_stopped = address
            .about_to_fail(self.now)
            .is_some_and(|failing| silence > failing);
        (silence < late && !has_stopped).then_some(peer)
    }

    /// Records a probe by this node, and returns the message for the active one. `neighbour` is a host that
    /// answers while the address does not.
    pub fn record_probe(
        &mut self,
        key: AddressKey,
        mut results: ServiceResults,
        neighbour: Option<IpAddr>,
    ) -> Option<ProbeMessage> {
        let address = self.addresses.get_mut(&key)?;
        if address.unheard_peer().is_some() {
            address.record_unheard(self.now, &results, neighbour);
            return None;
        }

        // A new list of ports may have arrived during the probe.
        let targets = address.targets();
        results.retain(|(target, _)| target.port().is_none() || targets.contains(target));

        let message = address.record(self.now, &self.settings.me, &results, neighbour);
        if is_hasty(address.misses()) {
            address.due = address.due.min(self.round + 1);
        }
        message
    }

    /// Returns the addresses on this node whose ports are to be listed in this round.
    pub fn due_listings(&self, status: &ClusterStatus) -> Vec<DueListing> {
        let me = &self.settings.me;
        let mut listings = Vec::new();
        for address in self.due(|active| active == me) {
            if let Some(ip) = address.ip_on(me) {
                listings.push(DueListing {
                    address: address.id,
                    group: address.group,
                    ip,
                    is_after_start: address.due == 0,
                    known: address.proven_ports().collect(),
                    is_maintained: status.is_in_maintenance(&address.key),
                });
            }
        }
        listings
    }

    /// Records the ports on which a group listens, and returns the message for the standbys.
    pub fn record_listing(
        &mut self,
        listing: &DueListing,
        mut tcp: BTreeSet<u16>,
        mut udp: BTreeSet<u16>,
    ) -> Option<ProbeMessage> {
        let address = self.addresses.get_mut(&listing.address)?;
        // What an operator opens during maintenance may be gone afterwards.
        if listing.is_maintained {
            let targets = address.targets();
            tcp.retain(|port| targets.contains(&ServiceTarget::Port(*port)));
            udp.retain(|port| address.udp_ports().any(|known| known == *port));
        }

        let is_unsettled =
            address.run.as_ref()?.length < YOUNG || !address.broken_by_move().is_empty();
        let rounds = if is_unsettled { 1 } else { HEALTHY_ROUNDS };
        address.due = self.round + u64::from(rounds);
        address.announce(tcp, udp)
    }

    /// Returns the ports that the last move has broken. The supervisor decides whether that fails the start.
    pub fn broken_ports(&self, listing: &DueListing) -> Vec<BrokenPort> {
        let mut ports = Vec::new();
        if !listing.is_maintained
            && let Some(address) = self.addresses.get(&listing.address)
            && let Some(run) = &address.run
        {
            for (port, worked_on) in address.broken_by_move() {
                ports.push(BrokenPort {
                    at: SocketAddr::new(listing.ip, port),
                    worked_on,
                    uptime: run.length,
                    start_timeout: address.start_timeout,
                });
            }
        }
        ports
    }

    /// Returns this round's requests to the witness.
    pub fn take_witness_probes(&mut self, status: &ClusterStatus) -> Vec<WitnessProbe> {
        // The witness limits the rate of requests, and the verification of a move must not go unanswered.
        let mut moves = status.groups.iter().flat_map(|group| &group.switchover);
        if moves.any(|moving| moving.stage == MoveStage::Verifying) {
            return Vec::new();
        }

        let me = &self.settings.me;
        let mut due = Vec::new();
        for address in self.addresses.values_mut() {
            let is_here = address.run.as_ref().is_some_and(|run| run.active == *me);
            let is_due = is_hasty(address.witness_misses()) || address.witness_due <= self.round;
            if is_here && is_due && !address.targets().is_empty() {
                due.push(address);
            }
        }
        due.sort_by_key(|address| address.witness_due);

        let mut probes = Vec::new();
        for address in due.into_iter().take(ADDRESSES) {
            address.witness_due = self.round + PROBE_ROUNDS;
            if let (Some(run), Some(ip)) = (address.run_id(), address.ip_on(me)) {
                probes.push(WitnessProbe {
                    address: address.id,
                    ip,
                    targets: address.targets(),
                    run,
                });
            }
        }
        probes
    }

    /// Records the witness's reply, unless the group has moved or restarted since the request.
    pub fn record_witness_probe(
        &mut self,
        witness: &NodeName,
        probe: &WitnessProbe,
        results: &ServiceResults,
    ) {
        if let Some(address) = self.addresses.get_mut(&probe.address) {
            address.record_witness(self.now, witness, probe.run, results);
        }
    }
}

fn is_hasty(misses: u32) -> bool {
    (1..HASTY_MISSES).contains(&misses)
}

fn online_node<'a>(status: &'a ClusterStatus, name: &NodeName) -> Option<&'a NodeStatus> {
    status
        .nodes
        .iter()
        .find(|node| node.name == *name && node.state == NodeState::Active)
}

/// Returns whether maintenance covers the group.
pub fn is_maintained(group: &GroupStatus, status: &ClusterStatus) -> bool {
    status
        .maintenance
        .as_ref()
        .is_some_and(|pause| pause.groups.is_empty() || pause.groups.contains(&group.key))
}

/// Returns the group's active node and how long the group has run there. Returns `None` without
/// exactly one active node.
pub fn steady_service<'a>(
    group: &'a GroupStatus,
    status: &ClusterStatus,
) -> Option<(&'a NodeName, Duration)> {
    if group.active_nodes.len() != 1 {
        return None;
    }
    let period = group.period.as_ref()?;
    let active = period
        .on
        .as_ref()
        .filter(|node| group.serving(&status.node).any(|serving| serving == *node))?;
    Some((active, Duration::from_millis(period.for_ms)))
}
