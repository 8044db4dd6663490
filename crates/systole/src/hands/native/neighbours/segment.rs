//! The networks on which this node beats, each with a socket that hears who asks for whom. Nobody waits at it: what is said
//! lies in the kernel's queue, which is bounded, until the next look.
//! Not here: when to look and ask (neighbours.rs), whom (acquaintances.rs).

use super::TURNS;
use super::acquaintances::Acquaintances;
use super::view::View;
use crate::hands::native::address::{Need, may_ask};
use crate::media::resolve;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use systole_config::Configuration;
use systole_core::Outsider;
use systole_sys::netlink::Interface;
use systole_sys::probe::Prober;

/// ARP frames a second that are left to those who take or announce addresses.
pub const SPARED: usize = 4;

#[derive(Debug)]
pub struct Segments {
    /// Interfaces of the media.
    pub devices: BTreeSet<String>,
    pub services: BTreeSet<IpAddr>,
    all: Mutex<BTreeMap<String, Segment>>,
}

#[derive(Debug)]
struct Segment {
    interface: Interface,
    /// This node's own address there.
    from: IpAddr,
    ear: Prober,
    known: Acquaintances,
}

impl Segments {
    pub fn new(configuration: &Configuration) -> Segments {
        Segments {
            devices: configuration.media.iter().filter_map(|medium| medium.device()).map(str::to_owned).collect(),
            services: configuration.service_addresses().into_iter().collect(),
            all: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Segment>> {
        // A panic elsewhere leaves nothing half done here.
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes what was said since the last look.
    pub fn listen(&self) {
        let now = Instant::now();
        for segment in self.lock().values_mut() {
            // An interface that is gone is noticed when it is looked for.
            for heard in segment.ear.heard().unwrap_or_default() {
                if !heard.asks && heard.ip != segment.from && !self.services.contains(&heard.ip) {
                    segment.known.hear(heard.ip, heard.wants.is_none(), now);
                }
            }
        }
    }

    /// Whom those who were just asked turned out to be.
    pub fn outsiders(&self, interfaces: &[String], nodes: &[IpAddr]) -> Vec<(String, Vec<Outsider>)> {
        let (all, now) = (self.lock(), Instant::now());
        let told = |name: &String| {
            let known = all.get(name).map(|segment| segment.known.answering(now, |ip| !nodes.contains(&ip)));
            (name.clone(), known.unwrap_or_default())
        };
        interfaces.iter().map(told).collect()
    }

    /// Asks those there who have answered within the hour and whose turn it is.
    pub fn ask(&self, interfaces: &[String], nodes: &[IpAddr], round: u32) {
        let now = Instant::now();
        for segment in self.lock().iter_mut().filter(|(name, _)| interfaces.contains(name)).map(|(_, one)| one) {
            let known = segment.known.answering(now, |ip| !nodes.contains(&ip));
            let turns = (0..TURNS).cycle().zip(known.iter().filter(|one| !one.router));
            let others = turns.filter(|(turn, _)| *turn == round % TURNS).map(|(_, one)| one);
            let due = known.iter().filter(|one| one.router).chain(others);
            segment.ask(due.filter_map(|one| one.address.parse().ok()).collect());
        }
    }

    /// Sees whether the interfaces are the same, and asks those who are new or were not asked for long.
    pub fn look_around(&self) {
        let Ok(mut view) = View::now() else { return };
        let (mut all, now) = (self.lock(), Instant::now());
        let mut closed: Vec<Segment> = Vec::new();
        for name in &self.devices {
            let interface = view.interfaces.iter().find(|interface| interface.name == *name).cloned();
            let here = interface.and_then(|i| view.name(i.index, &self.services).map(|from| (i, from)));
            let Some((interface, from)) = here else {
                closed.extend(all.remove(name));
                continue;
            };
            if all.get(name).is_none_or(|known| known.interface != interface || known.from != from) {
                closed.extend(all.remove(name));
                let Ok(ear) = Prober::on(&interface, from.is_ipv6()) else { continue };
                all.insert(name.clone(), Segment { interface, from, ear, known: Acquaintances::default() });
            }
            let Some(segment) = all.get_mut(name) else { continue };
            let index = segment.interface.index;
            for ip in view.neighbours(index).into_iter().filter(|ip| ip.is_ipv6() == from.is_ipv6()) {
                if !self.services.contains(&ip) {
                    segment.known.hear(ip, false, now);
                }
            }
            let router = if from.is_ipv6() {
                resolve::gateway6(name).map(IpAddr::V6)
            } else {
                resolve::gateway().ok().map(IpAddr::V4)
            };
            let router = router.filter(|ip| view.source(index, *ip, &self.services).is_some());
            segment.known.set_router(router, now);
            let due = segment.known.take_stale(now);
            segment.ask(due);
        }
        drop(all);
        if !closed.is_empty() {
            // Closing such a socket waits for the kernel, and a takeover may be next.
            tokio::task::spawn_blocking(move || drop(closed));
        }
    }

    /// Who lives on that interface, as far as was heard.
    pub fn neighbours(&self, name: &str) -> Vec<IpAddr> {
        self.lock().get(name).map(|segment| segment.known.heard()).unwrap_or_default()
    }
}

impl Segment {
    fn ask(&mut self, hosts: Vec<IpAddr>) {
        if self.from.is_ipv6() {
            // Everything else of IPv6 would fill the queue.
            let _ = self.ear.hear_only(&hosts.iter().copied().collect());
        }
        for ip in hosts {
            let may = ip.is_ipv6() || may_ask(self.interface.index, SPARED, Need::Normal);
            if may && self.ear.ask(ip, Some(self.from)).unwrap_or(false) {
                self.known.asked(ip);
            }
        }
    }
}
