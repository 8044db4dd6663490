//! Other machines that claim an address which this node holds: heard on the wire, asked for once a minute, answered by an
//! announcement of ours, told and shown as long as they go on. Here is the listening; what was heard of whom is in book.rs.
//! Not here: asking before a takeover (asking.rs).

mod book;
mod ear;

pub(super) use book::spelt;

use super::pace::Need;
use super::{Addresses, asking, place};
use crate::bridge::Level;
use crate::hands::tick;
use crate::hands::work::Report;
use crate::protocol::Finding;
use book::Book;
use ear::Ear;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;
use systole_sys::netlink::Interface;
use systole_sys::probe::Heard;
use tokio::sync::mpsc::{self, UnboundedSender};

/// What people are told of.
const ABOUT: &str = "the ear for other machines";
/// Each second it is looked whether other addresses are held now, and what has become of those who were heard. Every so often
/// everything is looked up anew, as interfaces may change without a change of what is held.
const LOOK_AGAIN: u32 = 10;
/// Frames a second that these questions leave to others.
const SPARED: usize = 4;
/// Claims that wait to be looked at; more are dropped, as their senders repeat them.
const WAITING: usize = 64;

/// What an ear heard, on the interface of that number.
type Said = (u32, Heard);

/// Watches for ever. `known`: addresses that are in use somewhere, by the files.
pub async fn watch(addresses: Arc<Addresses>, known: Vec<IpAddr>, reports: UnboundedSender<Report>) {
    let (ears_tell, mut said) = mpsc::channel(WAITING);
    let mut rivals = Rivals::new(addresses, known, reports);
    rivals.look(&ears_tell);
    loop {
        tokio::select! {
            Some((index, heard)) = said.recv() => rivals.heard(index, heard),
            () = tick::next() => rivals.look(&ears_tell),
        }
    }
}

struct Rivals {
    addresses: Arc<Addresses>,
    known: Vec<IpAddr>,
    reports: UnboundedSender<Report>,
    book: Book,
    /// By interface and family.
    ears: BTreeMap<(u32, bool), Ear>,
    /// Hardware addresses of this machine; a frame of our own may come back.
    own: BTreeSet<[u8; 6]>,
    /// What the ears were made for.
    held: BTreeSet<IpAddr>,
    looks: u32,
    /// Something was shown of addresses that are not answered.
    unanswered: bool,
    refused: bool,
}

impl Rivals {
    fn new(addresses: Arc<Addresses>, known: Vec<IpAddr>, reports: UnboundedSender<Report>) -> Rivals {
        Rivals {
            addresses,
            known,
            reports,
            book: Book::default(),
            ears: BTreeMap::new(),
            own: BTreeSet::new(),
            held: BTreeSet::new(),
            looks: 0,
            unanswered: false,
            refused: false,
        }
    }

    fn heard(&mut self, index: u32, heard: Heard) {
        let now = Instant::now();
        if heard.asks || self.own.contains(&heard.mac) {
            return;
        }
        let of_decoy = self.ears.get(&(index, heard.ip.is_ipv6())).is_some_and(|ear| ear.decoys.contains(&heard.ip));
        if of_decoy {
            self.book.answered_for_nobody(heard.mac, heard.ip, now);
        } else if self.addresses.holds_rightly(heard.ip) && self.book.claimed(heard.ip, heard.mac, index, now) {
            // Whoever has believed the other one shall know better.
            self.announce(heard.ip);
        }
    }

    fn announce(&self, ip: IpAddr) {
        let specs: Vec<_> = self.addresses.specs().into_iter().filter(|spec| spec.ip == ip).collect();
        if let Err(text) = self.addresses.announce(&specs) {
            let _ = self.reports.send(Report::Note { level: Level::Warn, text });
        }
    }

    fn look(&mut self, ears_tell: &mpsc::Sender<Said>) {
        let (now, held) = (Instant::now(), self.addresses.held());
        self.looks = self.looks.wrapping_add(1);
        if held != self.held || self.looks.is_multiple_of(LOOK_AGAIN) {
            let before = std::mem::take(&mut self.refused);
            self.listen(&held, ears_tell);
            if before && !self.refused {
                let _ = self.reports.send(Report::Mended(ABOUT.to_owned()));
            }
        }
        let shown = self.book.is_open();
        self.book.retain(|ip| held.contains(ip));
        self.held = held;
        for ear in self.ears.values_mut() {
            let (index, v6) = (ear.index, ear.is_v6());
            ear.ask(|ip| self.book.is_claimed(ip), now, || v6 || self.addresses.may_ask(index, SPARED, Need::Normal));
        }
        let names: BTreeMap<u32, String> = self.ears.values().map(|ear| (ear.index, ear.name.clone())).collect();
        let news = self.book.settle(now, |index| names.get(&index).cloned().unwrap_or_default());
        let changed = !news.is_empty();
        for event in news {
            let _ = self.reports.send(Report::Told(event));
        }
        let unanswered = self.addresses.unanswered(now);
        let shown = std::mem::replace(&mut self.unanswered, !unanswered.is_empty()) || self.unanswered || shown;
        if changed || shown {
            let all = self.book.rivals(now).into_iter().chain(unanswered).collect();
            let _ = self.reports.send(Report::Rivals(all));
        }
    }

    /// Makes the ears fit what is held now. One that is not needed any more ends in the background.
    fn listen(&mut self, held: &BTreeSet<IpAddr>, ears_tell: &mpsc::Sender<Said>) {
        if held.is_empty() {
            return self.ears.clear();
        }
        let (interfaces, wanted, avoid, sources) = match self.addresses.where_held(&self.known) {
            Ok(found) => found,
            Err(why) => return self.complain(&why),
        };
        self.own = interfaces.iter().filter_map(|interface| interface.mac).collect();
        self.ears.retain(|key, ear| wanted.contains_key(key) && interfaces.iter().any(|i| ear.is_on(i)));
        for ((index, v6), places) in wanted {
            let ips: BTreeSet<IpAddr> = places.iter().map(|(ip, _)| *ip).collect();
            let from = sources.get(&(index, v6)).copied();
            if let Some(ear) = self.ears.get_mut(&(index, v6)).filter(|ear| ear.ips == ips) {
                ear.from = from;
                continue;
            }
            let Some(interface) = interfaces.iter().find(|i| i.index == index && is_ethernet(i)) else { continue };
            let decoys = places
                .first()
                .map(|(ip, prefix)| asking::decoys(*ip, *prefix, |ip| avoid.contains(ip), asking::random));
            let known = self.ears.remove(&(index, v6));
            match Ear::fit(known, interface, v6, ips, decoys.unwrap_or_default(), ears_tell) {
                Ok(mut ear) => {
                    ear.from = from;
                    self.ears.insert((index, v6), ear);
                }
                Err(error) => self.complain(&format!("cannot listen on {}: {error}", interface.name)),
            }
        }
    }

    /// Until a look is over without it.
    fn complain(&mut self, why: &str) {
        self.refused = true;
        let text = format!("Other machines that claim an address of ours are not noticed: {why}");
        let _ = self.reports.send(Report::Found(Finding::new(ABOUT, text)));
    }
}

fn is_ethernet(interface: &Interface) -> bool {
    interface.mac.is_some() && interface.broadcast && !interface.loopback && interface.up
}

/// Where each held address stands, with the length of its network's prefix, by interface and family.
type Wanted = BTreeMap<(u32, bool), Vec<(IpAddr, u8)>>;
/// From where this node asks there.
type Sources = BTreeMap<(u32, bool), IpAddr>;

impl Addresses {
    fn held(&self) -> BTreeSet<IpAddr> {
        self.lock().held.keys().copied().collect()
    }

    pub(super) fn holds_rightly(&self, ip: IpAddr) -> bool {
        let inner = self.lock();
        inner.held.contains_key(&ip) && inner.rights.holds(ip)
    }

    pub(super) fn may_ask(&self, index: u32, spared: usize, need: Need) -> bool {
        super::may_ask(index, spared, need)
    }

    /// The interfaces, what is held on them, every address that somebody is known to have, and from where to ask.
    fn where_held(&self, known: &[IpAddr]) -> Result<(Vec<Interface>, Wanted, BTreeSet<IpAddr>, Sources), String> {
        let specs = self.specs();
        let (interfaces, present) = self.lock().table()?;
        let (mut wanted, networks) = (Wanted::new(), place::networks(&present));
        for spec in &specs {
            for on in place::present(spec, &interfaces, &present) {
                let around = networks.iter().filter(|other| other.index == on.index && other.network_contains(on.ip));
                let prefix = around.map(|other| other.prefix).max().unwrap_or(on.prefix);
                wanted.entry((on.index, on.ip.is_ipv6())).or_default().push((on.ip, prefix));
            }
        }
        let mut avoid: BTreeSet<IpAddr> = known.iter().copied().chain(specs.iter().map(|spec| spec.ip)).collect();
        let source = |(key, held): (&(u32, bool), &Vec<(IpAddr, u8)>)| {
            Some((*key, place::source(held.first()?.0, key.0, &present, |ip| avoid.contains(ip))?))
        };
        let sources = wanted.iter().filter_map(source).collect();
        avoid.extend(present.iter().map(|on| on.ip));
        Ok((interfaces, wanted, avoid, sources))
    }
}

#[cfg(test)]
mod tests;
