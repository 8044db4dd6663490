//! The socket for all ARP probes. It obeys the interface's rate limit, ignores this node's own frames, and records
//! which hosts answer for decoys.

use super::Mac;
use super::decoys::{self, Suspects};
use super::pace::{Need, Needed, PACE};
use crate::hands::network::error::NetworkError;
use crate::hands::network::snapshot::{Segment, Snapshot};
use crate::hands::network::sockets::{Arrivals, PacketSocket};
use crate::hands::tick;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::IpAddr;
use systole_sys::probe::{Heard, Prober};

/// The ARP frames per second that routine probes reserve for failovers.
const SPARED: usize = 4;

/// The result of sending a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sent {
    Yes,
    /// The queue of the interface was full.
    Lost,
    /// The rate limit suppressed the probe.
    Withheld,
}

/// A packet socket for probing one segment.
#[derive(Debug)]
pub struct Asker {
    pub segment: Segment,
    /// The sender address, one of the node's own. Some networks drop requests without one.
    pub source: Option<IpAddr>,
    /// Whether this probe precedes a failover. It then reserves only the frames that pending failovers need.
    pub for_takeover: bool,
    /// Unused addresses for detecting proxy ARP. Empty in a small subnet.
    pub decoys: Vec<IpAddr>,
    pub suspects: Suspects,
    /// The local MAC addresses. If two interfaces share a network, the kernel answers on both.
    own_macs: Vec<Mac>,
    socket: PacketSocket<Prober>,
}

impl Asker {
    /// Opens the socket. `is_known` selects service addresses and others in use, which are neither decoys nor sources.
    pub fn open(snapshot: &Snapshot, segment: Segment, is_known: impl Fn(&IpAddr) -> bool) -> io::Result<Asker> {
        let (index, first) = (segment.interface.index, segment.first);
        let socket = PacketSocket::new(Prober::on(&segment.interface, first.is_ipv6())?);
        // A service address may be a /32 or /128, so prefer the interface's own subnet.
        let network = snapshot.addresses.iter().find(|on| on.index == index && on.network_contains(first));
        let is_used = |ip: &IpAddr| is_known(ip) || segment.ips.contains(ip) || snapshot.has_ip(*ip);
        let random = || RandomState::new().hash_one(0_u8);
        let decoys = decoys::draw(first, network.map_or(segment.prefix, |on| on.prefix), is_used, random);
        let (suspects, own_macs) = Default::default();
        let mut asker = Asker { segment, source: None, for_takeover: false, decoys, suspects, own_macs, socket };
        asker.update(snapshot, is_known);
        Ok(asker)
    }

    /// Looks up this machine's own addresses again.
    pub fn update(&mut self, snapshot: &Snapshot, is_known: impl Fn(&IpAddr) -> bool) {
        let Segment { interface, first, ips, .. } = &self.segment;
        let own = snapshot.own(interface.index, |ip| is_known(ip) || ips.contains(ip));
        let own = own.filter(|on| on.ip.is_ipv4() == first.is_ipv4());
        self.source = own.max_by_key(|on| on.network_contains(*first)).map(|on| on.ip);
        self.own_macs = snapshot.interfaces.iter().filter_map(|interface| interface.mac).collect();
    }

    /// Sends a request for `ip`, if the rate limit allows.
    pub fn ask(&self, ip: IpAddr, need: Need) -> Result<Sent, NetworkError> {
        self.send(ip, need, || self.socket.ask(ip, self.source))
    }

    /// Sends a probe that also signals the intent to take the address. `named` includes a sender address.
    pub fn ask_to_take(&self, ip: IpAddr, need: Need, named: bool) -> Result<Sent, NetworkError> {
        self.send(ip, need, || self.socket.ask_to_take(ip, if named { self.source } else { None }))
    }

    fn send(&self, ip: IpAddr, need: Need, send: impl FnOnce() -> io::Result<bool>) -> Result<Sent, NetworkError> {
        let index = self.segment.interface.index;
        let spared = if self.for_takeover { Needed::all_on(index) } else { SPARED };
        // Switches limit ARP only.
        if ip.is_ipv4() && !PACE.with_borrow_mut(|pace| pace.may(index, spared, need, tick::now())) {
            return Ok(Sent::Withheld);
        }
        let left = send().map_err(|error| NetworkError::Send { ip, error: error.into() })?;
        Ok(if left { Sent::Yes } else { Sent::Lost })
    }

    /// Returns the frames received from other hosts since the last call, without blocking.
    pub fn listen(&mut self) -> Result<Vec<Heard>, NetworkError> {
        let mut all = self.socket.heard().map_err(|error| NetworkError::Receive(error.into()))?;
        all.retain(|heard| !self.own_macs.contains(&heard.mac));
        for heard in all.iter().filter(|heard| !heard.asks && self.decoys.contains(&heard.ip)) {
            self.suspects.record(heard.mac, heard.ip, tick::now());
        }
        Ok(all)
    }

    /// Like `listen`, but returns only frames whose sender claims the address, and ignores errors.
    pub fn claims(&mut self) -> Vec<Heard> {
        self.listen().into_iter().flatten().filter(|heard| !heard.asks).collect()
    }

    /// Filters the socket to claims for the segment's addresses, the decoys and `others`. On a busy network, other
    /// frames would fill the queue.
    pub fn hear_only(&self, others: &[IpAddr]) -> io::Result<()> {
        self.socket.hear_only(&self.segment.ips.iter().chain(&self.decoys).chain(others).copied().collect())
    }

    /// Returns a handle for awaiting frames.
    pub fn arrivals(&self) -> io::Result<Arrivals> {
        Arrivals::at(&*self.socket)
    }
}
