//! The one way to ask the wire who has an address. An asker keeps the pace of its port, ignores this machine's own voice, and
//! notes who answers for its decoys.
//! Not here: whom to ask, and when (probe.rs, rivals.rs, neighbours.rs).

use super::Mac;
use super::decoys::{self, Suspects};
use super::pace::{Need, Needed, PACE};
use crate::hands::network::snapshot::{Segment, Snapshot};
use crate::hands::network::sockets::{Arrivals, PacketSocket};
use crate::hands::tick;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::IpAddr;
use systole_sys::probe::{Heard, Prober};

/// ARP frames a second that routine questions leave to takeovers.
const SPARED: usize = 4;

/// What became of a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sent {
    Yes,
    /// The queue of the interface was full.
    Lost,
    /// The port has had its frames for this second.
    Withheld,
}

#[derive(Debug)]
pub struct Asker {
    pub segment: Segment,
    /// The sender of the questions, an address of the machine itself. Some networks drop questions without one.
    pub source: Option<IpAddr>,
    /// It asks for a takeover, so it spares exactly the frames that the takeovers on its port need.
    pub for_takeover: bool,
    /// Empty in a small network.
    pub decoys: Vec<IpAddr>,
    pub suspects: Suspects,
    /// Of two interfaces on one network, the kernel lets both answer.
    own_macs: Vec<Mac>,
    socket: PacketSocket<Prober>,
}

impl Asker {
    /// `is_known`: service addresses, and others that some machine has. They serve neither as decoy nor as source.
    pub fn open(snapshot: &Snapshot, segment: Segment, is_known: impl Fn(&IpAddr) -> bool) -> io::Result<Asker> {
        let (index, first) = (segment.interface.index, segment.first);
        let socket = PacketSocket::new(Prober::on(&segment.interface, first.is_ipv6())?);
        // A service address may have a prefix of 32 or 128. The interface's own networks say more.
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

    pub fn ask(&self, ip: IpAddr, need: Need) -> Result<Sent, String> {
        self.send(ip, need, || self.socket.ask(ip, self.source))
    }

    /// Also tells other nodes that this one is about to take the address. `named`: the question has a sender.
    pub fn ask_to_take(&self, ip: IpAddr, need: Need, named: bool) -> Result<Sent, String> {
        self.send(ip, need, || self.socket.ask_to_take(ip, self.source.filter(|_| named)))
    }

    fn send(&self, ip: IpAddr, need: Need, send: impl FnOnce() -> io::Result<bool>) -> Result<Sent, String> {
        let index = self.segment.interface.index;
        let spared = if self.for_takeover { Needed::all_on(index) } else { SPARED };
        // Switches limit ARP only.
        if ip.is_ipv4() && !PACE.with_borrow_mut(|pace| pace.may(index, spared, need, tick::now())) {
            return Ok(Sent::Withheld);
        }
        let left = send().map_err(|error| format!("{ip} cannot be asked for: {error}"))?;
        Ok(if left { Sent::Yes } else { Sent::Lost })
    }

    /// What other machines have said since the last call. Never waits.
    pub fn listen(&mut self) -> Result<Vec<Heard>, String> {
        let mut all = self.socket.heard().map_err(|error| format!("answers cannot be heard: {error}"))?;
        all.retain(|heard| !self.own_macs.contains(&heard.mac));
        for heard in all.iter().filter(|heard| !heard.asks && self.decoys.contains(&heard.ip)) {
            self.suspects.record(heard.mac, heard.ip, tick::now());
        }
        Ok(all)
    }

    /// Like `listen`, but only the frames whose sender says that it has the address. A broken socket hears nothing.
    pub fn claims(&mut self) -> Vec<Heard> {
        self.listen().into_iter().flatten().filter(|heard| !heard.asks).collect()
    }

    /// Hears only claims on its segment, its decoys and `others` from here on. On a busy network the rest would fill the queue.
    pub fn hear_only(&self, others: &[IpAddr]) -> io::Result<()> {
        self.socket.hear_only(&self.segment.ips.iter().chain(&self.decoys).chain(others).copied().collect())
    }

    pub fn arrivals(&self) -> io::Result<Arrivals> {
        Arrivals::at(&*self.socket)
    }
}
