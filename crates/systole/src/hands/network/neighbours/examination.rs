//! Checks by ARP whether a silent peer's host is up. Its kernel replies even if its daemon is dead. A reference host is
//! probed too, because silence proves nothing if no host replies.

use super::census::Census;
use crate::hands::network::kernel;
use crate::hands::network::snapshot::Snapshot;
use crate::hands::network::wire::Mac;
use crate::hands::network::wire::asker::{Asker, Sent};
use crate::hands::network::wire::decoys::PROXY_AT;
use crate::hands::network::wire::pace::Need;
use crate::hands::task::Locked;
use std::collections::BTreeSet;
use std::iter::{once, repeat};
use std::net::IpAddr;
use std::time::Duration;
use systole_core::Pulse;
use systole_sys::netlink::Interface;
use tokio::time::Instant;

/// The number of probe rounds. Each additional one would add scheduling delay on a busy node.
const TURNS: u32 = 4;
/// How long rounds are repeated if the ARP rate limit suppressed a probe. The limit's window is one second.
const REPEATED_FOR: Duration = Duration::from_secs(1);
/// The number of neighbours that are tried as the reference host. One is enough.
const WITNESSES: usize = 3;
/// The reference host must reply in time in this many consecutive rounds, or the peer's reply might just be slow. The
/// peer is probed as often, so that one lost frame decides nothing.
const IN_A_ROW: u32 = 2;

/// The examination on one segment.
struct Examination {
    asker: Asker,
    /// Candidates for the reference host. The first one is probed.
    witnesses: Vec<IpAddr>,
    answers_in_a_row: u32,
    /// Machines that have answered for the addresses.
    answered: BTreeSet<Mac>,
    decoys_asked: bool,
    turns_asked: u32,
    /// Whether the rate limit suppressed this round's probe of the reference host.
    witness_withheld: bool,
}

/// Probes several times within `span`. A reply counts only at the end, once proxy ARP is ruled out.
pub async fn examine(census: &Locked<Census>, addresses: &[IpAddr], span: Duration) -> Pulse {
    let mut all = open(&mut census.lock(), addresses);
    let (mut turns, begun) = (0, Instant::now());
    while turns < TURNS {
        let withheld = all.iter_mut().map(Examination::ask).filter(|sent| *sent == Sent::Withheld).count();
        turns += u32::from(withheld == 0 || begun.elapsed() > REPEATED_FOR);
        tokio::time::sleep(span / TURNS).await;
        all.iter_mut().for_each(Examination::listen);
        // Without decoys there is no proxy to wait for.
        if all.iter().any(|one| one.lives() && one.asker.decoys.len() < PROXY_AT) {
            break;
        }
    }
    if all.iter().any(Examination::lives) {
        Pulse::Beats
    } else if all.iter().any(|one| one.turns_asked >= IN_A_ROW) {
        Pulse::None { witnessed: all.iter().any(Examination::is_witnessed) }
    } else {
        Pulse::Unknown
    }
}

/// Opens a check for each interface and address family in which the peer is a neighbour.
fn open(census: &mut Census, addresses: &[IpAddr]) -> Vec<Examination> {
    let snapshot = kernel::snapshot().unwrap_or_default();
    census.listen();
    let segments = census.interfaces(&snapshot).flat_map(|interface| [(interface, false), (interface, true)]);
    segments.filter_map(|(interface, v6)| Examination::open(census, &snapshot, interface, v6, addresses)).collect()
}

impl Examination {
    fn open(census: &Census, snapshot: &Snapshot, on: &Interface, v6: bool, addresses: &[IpAddr]) -> Option<Self> {
        let (segment, source) = census.segment(snapshot, on, v6, addresses)?;
        let mut seen: BTreeSet<IpAddr> = segment.ips.iter().copied().collect();
        let others = census.hosts(&on.name).into_iter().chain(kernel::neighbours(on.index));
        let witnesses: Vec<IpAddr> =
            others.filter(|ip| census.is_host(snapshot, v6, *ip) && seen.insert(*ip)).take(WITNESSES).collect();
        let mut asker = Asker::open(snapshot, segment, |ip| census.services.contains(ip) || seen.contains(ip)).ok()?;
        asker.source = Some(source);
        let _ = asker.hear_only(&witnesses);
        let answered = BTreeSet::new();
        Some(Examination {
            asker,
            witnesses,
            answers_in_a_row: 0,
            answered,
            decoys_asked: false,
            turns_asked: 0,
            witness_withheld: false,
        })
    }

    /// Sends one round of probes. Returns `Sent::Withheld` if the rate limit suppressed an essential one.
    fn ask(&mut self) -> Sent {
        let ask = |ip: &IpAddr, need| self.asker.ask(*ip, need) == Ok(Sent::Yes);
        let needs = once(if self.turns_asked < IN_A_ROW { Need::Normal } else { Need::Low }).chain(repeat(Need::Low));
        let sent = self.asker.segment.ips.iter().zip(needs).filter(|(ip, need)| ask(ip, *need)).count();
        self.turns_asked += u32::from(sent > 0);
        let witness = if self.is_witnessed() { None } else { self.witnesses.first() };
        self.witness_withheld = witness.is_some_and(|ip| self.asker.ask(*ip, Need::Normal) == Ok(Sent::Withheld));
        if !self.answered.is_empty() && !self.decoys_asked {
            self.decoys_asked = self.asker.decoys.iter().filter(|ip| ask(ip, Need::Normal)).count() >= PROXY_AT;
        }
        if self.witness_withheld && self.answered.is_empty() { Sent::Withheld } else { Sent::Yes }
    }

    fn listen(&mut self) {
        let claims = self.asker.claims();
        self.answered.extend(claims.iter().filter(|one| self.asker.segment.ips.contains(&one.ip)).map(|one| one.mac));
        let Some(witness) = self.witnesses.first() else { return };
        // Only a reply shows that the reference host receives this node's frames.
        if claims.iter().any(|claim| claim.ip == *witness && claim.wants.is_none()) {
            self.answers_in_a_row += 1;
        } else if !self.is_witnessed() && !self.witness_withheld {
            self.answers_in_a_row = 0;
            self.witnesses.rotate_left(1);
        }
    }

    fn is_witnessed(&self) -> bool {
        self.answers_in_a_row >= IN_A_ROW
    }

    fn lives(&self) -> bool {
        self.answered.iter().any(|mac| !self.asker.suspects.is_proxy(*mac))
    }
}
