//! The observer's state, and the inputs that concern all of it.

use crate::address::ServiceAddress;
use crate::group::ObservedGroup;
use crate::inventory::Comparisons;
use crate::saved::{RunRecord, SavedEvidence};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systole_protocol::incident::DAY_MS;
use systole_protocol::{AddressKey, NodeFacts, ProbeMessage};
use systole_types::{GroupId, Moment, NodeName};

/// The settings that no reload changes.
#[derive(Debug, Clone)]
pub struct ObserverSettings {
    pub me: NodeName,
    pub peers: Vec<NodeName>,
    pub keepalive: Duration,
    /// The length of a round of probes in a cluster with few groups.
    pub round: Duration,
    /// For this long after a start, a failed probe behind a route is not reported. The route has findings of
    /// its own while it follows the group.
    pub route_grace: Duration,
}

/// The evidence of one node.
#[derive(Debug)]
pub struct Observer {
    pub(crate) settings: ObserverSettings,
    pub(crate) now: Moment,
    /// The days since 1970.
    pub(crate) today: u64,
    /// The number of the current round of probes.
    pub(crate) round: u64,
    /// The number that identifies the newest run of a group in probe messages.
    pub(crate) last_run: u64,
    pub(crate) groups: BTreeMap<GroupId, ObservedGroup>,
    pub(crate) addresses: BTreeMap<AddressKey, ServiceAddress>,
    /// Has an entry for each group with an inventory.
    pub(crate) comparisons: BTreeMap<GroupId, Comparisons>,
    pub(crate) peer_facts: BTreeMap<NodeName, NodeFacts>,
    /// The records that have yet to be sent to the peers.
    pub(crate) unshared: BTreeSet<RunRecord>,
    pub(crate) saved: SavedEvidence,
}

impl Observer {
    /// Starts without groups. The `random` number keeps results that were meant for an earlier daemon from
    /// counting.
    pub fn new(settings: ObserverSettings, saved: SavedEvidence, random: u64) -> Observer {
        Observer {
            settings,
            now: Moment::default(),
            today: 0,
            round: 0,
            last_run: random,
            groups: BTreeMap::new(),
            addresses: BTreeMap::new(),
            comparisons: BTreeMap::new(),
            peer_facts: BTreeMap::new(),
            unshared: BTreeSet::new(),
            saved,
        }
    }

    /// Sets the time of the following calls. `wall_ms` counts from 1970.
    pub fn set_time(&mut self, now: Moment, wall_ms: u64) {
        self.now = now;
        self.today = wall_ms / DAY_MS;
    }

    /// Returns the evidence for the next daemon, as of the last report.
    pub fn saved(&self) -> &SavedEvidence {
        &self.saved
    }

    /// Returns one address.
    pub fn address(&self, key: AddressKey) -> Option<&ServiceAddress> {
        self.addresses.get(&key)
    }

    /// Returns the addresses at which clients reach a group.
    pub fn addresses_of(&self, group: GroupId) -> impl Iterator<Item = &ServiceAddress> {
        self.addresses
            .values()
            .filter(move |address| address.group == group)
    }

    /// Handles a peer's list of ports, or its results.
    pub fn receive(&mut self, from: &NodeName, message: ProbeMessage) {
        if let Some(address) = self.addresses.get_mut(&message.address()) {
            address.receive(self.now, from, message);
        }
    }

    /// Handles the facts of a peer. One that wants a reply has just started, and may lack records.
    pub fn receive_facts(&mut self, from: NodeName, facts: NodeFacts) {
        if facts.wants_reply {
            self.share_all_runs();
        }
        self.peer_facts.insert(from, facts);
    }

    /// Returns the last facts of each peer that has sent any.
    pub fn peer_facts(&self) -> &BTreeMap<NodeName, NodeFacts> {
        &self.peer_facts
    }

    /// Returns whether a peer probes on request, and takes part in comparing inventories.
    pub fn observes(&self, peer: &NodeName) -> bool {
        self.peer_facts
            .get(peer)
            .is_some_and(|facts| facts.observes)
    }

    /// Stops probing the ports that a reload of the group's web server has closed.
    pub fn set_closed_ports(&mut self, group: GroupId, closed: &BTreeSet<u16>) {
        for address in self.addresses.values_mut().filter(|it| it.group == group) {
            address.set_closed_ports(closed.clone());
        }
    }

    /// Forgets the unreachable ports and addresses of one group, or of all, until they answer
    /// again. A cleanup of all groups usually has another purpose, so it skips addresses that have
    /// no working port. Returns whether anything was forgotten.
    pub fn forget_unreachable(&mut self, group: Option<GroupId>) -> bool {
        let mut forgotten = false;
        for address in self.addresses.values_mut() {
            let is_meant = match group {
                Some(group) => group == address.group,
                None => address.has_open_port(),
            };
            forgotten |= is_meant && address.forget_unreachable();
        }
        forgotten
    }
}
