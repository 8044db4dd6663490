//! The service addresses that this node holds: taking, renewing, announcing and releasing them.
//! Not here: what other programs do to them (upkeep.rs), who else claims them (rivals.rs).

pub mod leases;
pub mod queue;
mod source_routes;
mod writer;

use super::drift::Want;
use super::kernel;
use super::ledger::{Fight, Ledger};
use super::reporter::Reporter;
use super::snapshot::Snapshot;
use super::wire::announcers::Announcers;
use crate::bridge::Level;
use leases::Leases;
use source_routes::SourceRoutes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use systole_config::address::AddressSpec;
use systole_sys::netlink::{Address, FOREVER};
use writer::Writer;

#[derive(Debug)]
pub struct Addresses {
    pub leases: Leases,
    pub source_routes: SourceRoutes,
    pub(super) held: BTreeMap<IpAddr, Held>,
    pub(super) writer: Writer,
    pub(super) ledger: Ledger,
    pub(super) reporter: Reporter,
    announcers: Announcers,
    /// The error of the last renewal, so that it is logged once.
    refused: Option<String>,
}

#[derive(Debug)]
pub struct Held {
    pub spec: AddressSpec,
    /// Not known at first of an adopted address.
    pub place: Option<Address>,
    /// Another program fights over it. It is not renewed, because that would bring it back.
    pub paused: bool,
    announced: u32,
}

impl Addresses {
    pub fn new(lifetime_s: Option<u32>, reporter: &Reporter) -> Addresses {
        Addresses {
            leases: Leases::new(lifetime_s),
            source_routes: SourceRoutes::new(reporter.clone()),
            held: BTreeMap::new(),
            writer: Writer::new(reporter.clone()),
            ledger: Ledger::default(),
            reporter: reporter.clone(),
            announcers: Announcers::default(),
            refused: None,
        }
    }

    /// Opens ahead of time what a takeover needs. What fails here fails again then, and is reported then.
    pub fn prepare(&mut self, specs: &[AddressSpec]) {
        let snapshot = kernel::snapshot().unwrap_or_default();
        let indexes: BTreeSet<u32> = specs.iter().filter_map(|spec| Some(snapshot.place(spec).ok()?.index)).collect();
        for interface in snapshot.interfaces.iter().filter(|interface| indexes.contains(&interface.index)) {
            let _ = self.announcers.open(interface);
        }
    }

    fn hold(&mut self, spec: &AddressSpec, place: Option<Address>) {
        self.held.insert(spec.ip, Held { spec: spec.clone(), place, paused: false, announced: 0 });
        self.ledger.forget(Fight::Removed(spec.ip));
        self.ledger.forget(Fight::Duplicate(spec.ip));
    }

    /// Holds, silently, what an earlier daemon left. Addresses that expire are not put back before [`Addresses::renew`].
    pub fn adopt(&mut self, specs: &[AddressSpec]) {
        for spec in specs {
            if !self.held.contains_key(&spec.ip) {
                self.leases.adopt(spec.ip);
                self.hold(spec, None);
            }
        }
    }

    pub(super) fn release(&mut self, specs: &[AddressSpec]) -> Result<(), String> {
        let ips: BTreeSet<IpAddr> = specs.iter().map(|spec| spec.ip).collect();
        let taken: Vec<Held> = ips.iter().filter_map(|ip| self.held.remove(ip)).collect();
        ips.iter().for_each(|ip| self.leases.end(*ip));
        self.writer.forget(&ips);
        self.source_routes.forget_removed(&ips);
        let snapshot = kernel::snapshot()?;
        let mut places = snapshot.find_all(specs);
        // The interface may have been renamed since the address was taken.
        places.extend(taken.into_iter().filter_map(|Held { spec, place, .. }| {
            let place = place.filter(|place| snapshot.find(&spec).all(|on| on.index != place.index))?;
            snapshot.with_ip(place.ip).any(|on| on.index == place.index).then_some(place)
        }));
        self.writer.remove(&places)?;
        self.source_routes.restore(&ips);
        Ok(())
    }

    /// Heart has granted new leases at `since_ns` of the monotonic clock. The kernel learns of those that are held.
    pub fn renew(&mut self, specs: &[AddressSpec], since_ns: u64) {
        // During maintenance some have longer than others.
        let mut lifetimes: BTreeMap<u32, Vec<IpAddr>> = BTreeMap::new();
        for &AddressSpec { ip, .. } in specs {
            self.leases.grant(ip, since_ns);
            let Some(held) = self.held.get(&ip).filter(|held| !held.paused) else { continue };
            // If addresses do not expire, only an adopted one can have an end.
            if let Some(seconds @ 1..) = self.leases.left_s(ip).or(held.place.is_none().then_some(FOREVER)) {
                lifetimes.entry(seconds).or_default().push(ip);
            }
        }
        let mut refused = None;
        for (seconds, ips) in lifetimes {
            refused = refused.or(self.places(&ips).and_then(|places| self.writer.renew(&places, seconds)).err());
        }
        if let Some(why) = refused.clone().filter(|_| refused != self.refused) {
            self.reporter.log(Level::Error, why);
        }
        self.refused = refused;
    }

    /// Takes these off, although they stay held, and puts those back that were withheld before.
    pub fn withhold(&mut self, ips: BTreeSet<IpAddr>) -> Result<(), String> {
        let before = std::mem::replace(&mut self.leases.withheld, ips.clone());
        let snapshot = kernel::snapshot()?;
        self.writer.remove(&snapshot.find_all(ips.iter().filter_map(|ip| Some(&self.held.get(ip)?.spec))))?;
        self.source_routes.restore(&ips);
        let back: Vec<IpAddr> = before.into_iter().filter(|ip| self.leases.may_add(*ip)).collect();
        let places = self.places(&back)?;
        self.add(&places)?;
        self.announce_at(&places, &snapshot)
    }

    /// Leaves the held ones to the next daemon, for this many seconds. Permanent addresses get that end too, since no daemon may
    /// come to remove them.
    pub fn leave(&mut self, specs: &[AddressSpec], seconds: u32) -> Result<(), String> {
        let ips: Vec<IpAddr> =
            specs.iter().map(|spec| spec.ip).filter(|ip| !self.leases.withheld.contains(ip)).collect();
        let places = self.places(&ips)?;
        if seconds == 0 { Ok(()) } else { writer::expire(&places, seconds) }
    }

    /// Announces, once, those that are present and whose lease runs.
    pub fn announce(&mut self, specs: &[AddressSpec]) -> Result<(), String> {
        self.announce_on(specs, |_| true)
    }

    /// Announces one held address, because a neighbour may believe that it is elsewhere.
    pub(super) fn defend(&mut self, ip: IpAddr) {
        let spec = self.held.get(&ip).map(|held| held.spec.clone());
        let announced = self.announce(spec.as_slice());
        self.reporter.warn_of(announced);
    }

    /// Like `announce`, on the interfaces whose numbers are `chosen`.
    pub(super) fn announce_on(&mut self, specs: &[AddressSpec], chosen: impl Fn(u32) -> bool) -> Result<(), String> {
        let snapshot = kernel::recent()?;
        let mut places = snapshot.find_all(specs);
        places.retain(|place| chosen(place.index) && self.leases.runs(place.ip));
        self.announce_at(&places, &snapshot)
    }

    pub(super) fn announce_at(&mut self, places: &[Address], snapshot: &Snapshot) -> Result<(), String> {
        let mut count = |ip| {
            let Some(Held { announced, .. }) = self.held.get_mut(&ip) else { return (ip, 0) };
            (ip, std::mem::replace(announced, announced.wrapping_add(1)))
        };
        let ips_on = |index| places.iter().filter(|place| place.index == index).map(|place| count(place.ip)).collect();
        self.announcers.send(snapshot, ips_on)
    }

    /// Adds them for what is left of the shortest lease.
    pub(super) fn add(&mut self, places: &[Address]) -> Result<(), String> {
        let shortest_s = places.iter().filter_map(|place| self.leases.left_s(place.ip)).min();
        self.writer.add(places, shortest_s.map(|seconds| seconds.max(1)))
    }

    /// Removes and adds them. Nothing else ends the kernel's duplicate detection, or makes a primary address a secondary one.
    pub(super) fn add_again(&mut self, places: &[Address], snapshot: &Snapshot) -> Result<(), String> {
        self.writer.remove(places)?;
        self.add(places)?;
        self.announce_at(places, snapshot)
    }

    /// Where those of them stand that are held. An adopted one is looked up once.
    pub(super) fn places(&mut self, ips: &[IpAddr]) -> Result<Vec<Address>, String> {
        if ips.iter().any(|ip| self.held.get(ip).is_some_and(|held| held.place.is_none())) {
            let snapshot = kernel::snapshot()?;
            for ip in ips {
                if let Some(Held { spec, place: place @ None, .. }) = self.held.get_mut(ip) {
                    *place = snapshot.place(spec).ok();
                }
            }
        }
        Ok(ips.iter().filter_map(|ip| self.held.get(ip)?.place.clone()).collect())
    }

    pub(super) fn specs(&self) -> impl Iterator<Item = &AddressSpec> {
        self.held.values().map(|held| &held.spec)
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = (&AddressSpec, Want)> {
        self.specs().map(|spec| (spec, if self.leases.may_add(spec.ip) { Want::Here } else { Want::Lapsed }))
    }
}
