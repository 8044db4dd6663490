//! The questions of one probe on one segment, turn by turn, and what their answers mean.
//! Not here: the time between the turns, the result for the whole group (probe.rs).

use crate::hands::network::kernel;
use crate::hands::network::snapshot::{Segment, Snapshot, v4};
use crate::hands::network::wire::asker::{Asker, Sent};
use crate::hands::network::wire::pace::{Need, Needed};
use crate::hands::network::wire::{Mac, ping, spell};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use systole_sys::probe::Heard;
use tokio::task::JoinSet;

pub const TURNS: u32 = 3;
/// In this turn one question leaves however busy the port is. So two nodes that probe for the same group hear each other, also if
/// they did not begin in the same moment.
const SURE_TURN: u32 = 1;
/// Neighbours that are pinged in search of a witness.
const PINGED: usize = 3;

/// A machine that has answered for an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder {
    pub ip: IpAddr,
    pub mac: Mac,
}

impl std::fmt::Display for Holder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the machine {}", spell(self.mac))
    }
}

/// A neighbour that answers pings. If it does not answer a question too, the network drops questions and silence proves nothing.
#[derive(Debug)]
enum Witness {
    /// Without a living neighbour, as on a cable between two machines, silence counts as it is.
    Sought(JoinSet<Option<Ipv4Addr>>),
    Found(IpAddr),
    Asked(IpAddr),
    Answered,
}

#[derive(Debug)]
pub struct Questions {
    pub holder: Option<Holder>,
    /// A question for one of the addresses has left the machine.
    pub any_sent: bool,
    asker: Asker,
    /// Position of the address that is asked for next.
    next: usize,
    decoys_asked: bool,
    witness: Witness,
    /// Addresses that this machine has already, as after a restart of its daemon.
    present: BTreeSet<IpAddr>,
}

impl Questions {
    pub fn open(snapshot: &Snapshot, segment: Segment, services: &BTreeSet<IpAddr>) -> Result<Questions, String> {
        let present = segment.ips.iter().copied().filter(|ip| snapshot.has_ip(*ip)).collect();
        let mut asker = Asker::open(snapshot, segment, |ip| services.contains(ip)).map_err(|e| e.to_string())?;
        asker.for_takeover = true;
        let mut pings = JoinSet::new();
        if let Some(IpAddr::V4(from)) = asker.source {
            let hosts = kernel::neighbours(asker.segment.interface.index).into_iter();
            for host in hosts.filter(|ip| !services.contains(ip)).filter_map(v4).take(PINGED) {
                pings.spawn(async move { ping::answers(host, from).await.ok()?.then_some(host) });
            }
        }
        let witness = Witness::Sought(pings);
        Ok(Questions { holder: None, any_sent: false, asker, next: 0, decoys_asked: false, witness, present })
    }

    pub fn needed(&self) -> Option<Needed> {
        let Segment { interface, first, ips, .. } = &self.asker.segment;
        first.is_ipv4().then(|| Needed::on(interface.index, ips.len()))
    }

    /// Decoys are asked for in the first turn, because proxies take their time, and again after an answer.
    pub fn ask(&mut self, turn: u32) -> Result<(), String> {
        if let Some(holder) = self.holder {
            self.ask_decoys(match turn {
                // On a busy port once is enough, unless the holder has answered for one of them.
                _ if self.decoys_asked && self.asker.suspects.get(holder.mac).is_none() => Need::Low,
                TURNS if !self.decoys_asked => Need::Must,
                _ => Need::Normal,
            })?;
        } else if let Witness::Found(host) | Witness::Asked(host) = self.witness
            && self.asker.ask(host, Need::Normal)? != Sent::Withheld
        {
            self.witness = Witness::Asked(host);
        }
        self.ask_addresses(turn)?;
        if turn == 0 { self.ask_decoys(Need::Low) } else { Ok(()) }
    }

    /// As many as the pace allows, the rest in the next turn. A machine that has one address of a group has them all.
    fn ask_addresses(&mut self, turn: u32) -> Result<(), String> {
        // The question of the sure turn may have met a full queue. Silence after no question proves nothing.
        let must = self.holder.is_none() && (turn == SURE_TURN || turn > SURE_TURN && !self.any_sent);
        let ips = &self.asker.segment.ips;
        for (at, ip) in ips.iter().cycle().skip(self.next).take(ips.len()).enumerate() {
            // Some networks drop questions without a sender. But only those tell of our intent over IPv6, or to the first release.
            let named = turn == 0 || turn == SURE_TURN && ip.is_ipv4();
            match self.asker.ask_to_take(*ip, if must && at == 0 { Need::Must } else { Need::Normal }, named)? {
                Sent::Withheld => break,
                sent => self.any_sent |= sent == Sent::Yes,
            }
            self.next += 1;
        }
        Ok(())
    }

    fn ask_decoys(&mut self, need: Need) -> Result<(), String> {
        let suspect = self.holder.and_then(|holder| self.asker.suspects.get(holder.mac));
        for decoy in self.asker.decoys.iter().filter(|ip| suspect.is_none_or(|known| !known.decoys.contains(ip))) {
            if self.asker.ask(*decoy, need)? == Sent::Withheld {
                return Ok(());
            }
        }
        self.decoys_asked = true;
        Ok(())
    }

    pub fn listen(&mut self) -> Result<(), String> {
        if let Witness::Sought(pings) = &mut self.witness
            && let Some(host) = std::iter::from_fn(|| pings.try_join_next()).find_map(|ping| ping.ok()?)
        {
            self.witness = Witness::Found(host.into());
        }
        for Heard { ip, mac, asks, wants } in self.asker.listen()? {
            if wants.is_none() && matches!(self.witness, Witness::Found(host) | Witness::Asked(host) if host == ip) {
                self.witness = Witness::Answered;
            }
            // Two nodes that probe at once would both hear silence. The one with the lower hardware address goes first.
            let goes_first = Some(mac) < self.asker.segment.interface.mac && !self.present.contains(&ip);
            if self.asker.segment.ips.contains(&ip) && (!asks || goes_first) {
                self.holder = Some(Holder { ip, mac });
            }
        }
        Ok(())
    }

    /// The holder once it has passed the test with decoys, or an error if it is a proxy.
    pub fn verdict(&self, last_turn: bool) -> Option<Result<Holder, String>> {
        let holder = self.holder.filter(|_| self.decoys_asked)?;
        if self.asker.suspects.is_proxy(holder.mac) {
            let why = "answers for addresses that nobody has (proxy ARP), so its answers prove nothing";
            return Some(Err(format!("{} {why}", spell(holder.mac))));
        }
        // A router that has answered for one decoy may still answer for the others.
        (last_turn || self.asker.suspects.get(holder.mac).is_none()).then_some(Ok(holder))
    }

    pub fn unheard_witness(&self) -> Option<IpAddr> {
        if let Witness::Asked(host) = self.witness { Some(host) } else { None }
    }
}
