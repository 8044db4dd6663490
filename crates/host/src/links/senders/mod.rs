//! Learns the peers' source addresses, and attributes rejected frames to a peer by name and address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use systole_config::{Configuration, LinkConfig};
use systole_types::{Generation, Message, NodeName, RejectReason, Sequence};
use systole_wire::claims_sender;

/// The most addresses that are kept for one node.
const ADDRESSES_MAX: usize = 8;
/// At most one rejected frame per peer reaches the core in this time, or per keepalive if that is shorter.
const REPORT_INTERVAL_NS: u64 = 100_000_000;

/// The state of one peer.
#[derive(Debug)]
struct PeerSource {
    node: NodeName,
    /// The source addresses of authenticated frames.
    addresses: BTreeSet<IpAddr>,
    /// The generation and sequence number of the newest frame on each link, by link index.
    newest: BTreeMap<usize, (Option<Generation>, Option<Sequence>)>,
    /// When a rejected frame was last reported to the core: one time for unknown source addresses, and one for known
    /// ones.
    passed_ns: [Option<u64>; 2],
}

/// The source addresses of all peers.
#[derive(Debug)]
pub struct PeerSources {
    peers: Vec<PeerSource>,
    interval_ns: u64,
}

/// A rejected frame that appears to come from a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedFrame {
    pub node: NodeName,
    pub why: RejectReason,
    /// True if it came from a known address of that peer.
    pub from_known_address: bool,
}

impl PeerSources {
    /// Creates the table of peer addresses. In a two-node cluster, it starts with the `ucast` addresses from ha.cf.
    pub fn new(configuration: &Configuration) -> PeerSources {
        let core = &configuration.core;
        let peers = core.nodes.iter().filter(|node| **node != core.me);
        let sender = |n: &NodeName| PeerSource {
            node: n.clone(),
            addresses: BTreeSet::new(),
            newest: BTreeMap::new(),
            passed_ns: [None; 2],
        };
        let interval_ns = u64::try_from(core.timing.keepalive().as_nanos()).unwrap_or(u64::MAX).min(REPORT_INTERVAL_NS);
        let mut senders = PeerSources { peers: peers.map(sender).collect(), interval_ns };
        if let [only] = senders.peers.as_mut_slice() {
            // Only literal addresses. The address behind a host name is learnt from received frames.
            let ucast = configuration.links.iter().filter_map(|link| match link {
                LinkConfig::Ucast { host, .. } | LinkConfig::Ucast6 { host, .. } => host.parse::<IpAddr>().ok(),
                _ => None,
            });
            only.addresses.extend(ucast.take(ADDRESSES_MAX));
        }
        senders
    }

    /// Learns a peer's address from an authenticated frame. Only a new frame counts, because an old one can be replayed
    /// from any address.
    pub fn received(&mut self, link_index: usize, message: &Message, from: IpAddr) {
        let Some(sender) = self.peers.iter_mut().find(|sender| sender.node == message.from) else { return };
        let number = (message.generation, message.sequence);
        let newest = sender.newest.entry(link_index).or_default();
        if number > *newest {
            *newest = number;
            self.learn(&message.from, from);
        }
    }

    fn learn(&mut self, node: &NodeName, from: IpAddr) {
        let Some(sender) = self.peers.iter_mut().find(|sender| sender.node == *node) else { return };
        if sender.addresses.len() < ADDRESSES_MAX {
            sender.addresses.insert(from);
        }
    }

    /// The addresses of one node or of all, as far as they are known.
    pub fn of(&self, node: Option<&NodeName>) -> Vec<IpAddr> {
        let senders = self.peers.iter().filter(|sender| node.is_none_or(|node| sender.node == *node));
        senders.flat_map(|sender| &sender.addresses).copied().collect()
    }

    /// Attributes a rejected datagram to a peer. Rate-limited, because each result makes the core re-evaluate its
    /// state.
    pub fn attribute_datagram(
        &mut self,
        bytes: &[u8],
        from: IpAddr,
        why: RejectReason,
        now_ns: u64,
    ) -> Option<RejectedFrame> {
        // Match by node name: several clusters may share a port, so a frame with another name is not from the peer even
        // if the address is the peer's.
        let sender = self.peers.iter_mut().find(|sender| claims_sender(bytes, &sender.node))?;
        let from_known_address = sender.addresses.contains(&from);
        sender.pass(why, from_known_address, now_ns, self.interval_ns)
    }

    /// Finds the node that a refused serial frame came from: in a pair it can only be the peer.
    pub fn attribute_serial_frame(&mut self, why: RejectReason, now_ns: u64) -> Option<RejectedFrame> {
        let [only] = self.peers.as_mut_slice() else { return None };
        only.pass(why, true, now_ns, self.interval_ns)
    }
}

impl PeerSource {
    fn pass(
        &mut self,
        why: RejectReason,
        from_known_address: bool,
        now_ns: u64,
        interval_ns: u64,
    ) -> Option<RejectedFrame> {
        let last = &mut self.passed_ns[usize::from(from_known_address)];
        if last.is_some_and(|at| now_ns.saturating_sub(at) < interval_ns) {
            return None;
        }
        *last = Some(now_ns);
        Some(RejectedFrame { node: self.node.clone(), why, from_known_address })
    }
}

#[cfg(test)]
mod tests;
