//! Writes addresses into the kernel, many at a time. If the kernel refuses a lifetime, the address is held without one: a service
//! without its address would be worse than an address that does not expire.
//! Not here: which addresses (addresses.rs), for how long (leases.rs).

use crate::bridge::Level;
use crate::hands::network::kernel::{self, netlink};
use crate::hands::network::reporter::Reporter;
use crate::hands::work::{Report, Source};
use crate::protocol::{Detail, Fixed};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::slice::from_ref;
use std::time::{Duration, Instant};
use systole_sys::netlink::{Added, Address, FOREVER};

/// The kernel may remove an address this much before the end of its lifetime.
const EARLY: Duration = Duration::from_millis(20);
/// The event of an expiry is read within this time after the renewal that came too late.
const READ_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Writer {
    /// Removals by this program whose event has not come yet.
    pub removals: BTreeMap<IpAddr, u32>,
    /// When the lifetime that the kernel has of each address ends, and when one was last renewed after its end.
    ends: BTreeMap<IpAddr, (Instant, Option<Instant>)>,
    /// Addresses whose lifetime was refused, and the list of them that was reported last.
    fixed: BTreeMap<IpAddr, Fixed>,
    reported: Vec<Fixed>,
    /// Linux refuses no lifetime except zero, so a test lowers this to see a refusal.
    longest_s: u32,
    reporter: Reporter,
}

impl Writer {
    pub fn new(reporter: Reporter) -> Writer {
        let (removals, ends, fixed) = Default::default();
        Writer { removals, ends, fixed, reported: Vec::new(), longest_s: FOREVER, reporter }
    }

    pub fn add(&mut self, places: &[Address], lifetime_s: Option<u32>) -> Result<(), String> {
        kernel::changed();
        let results = netlink(|netlink| Ok(netlink.add_addresses(places, lifetime_s.min(Some(self.longest_s)))))?;
        let (mut added, mut present) = (Ok(()), Vec::new());
        for (place, result) in places.iter().zip(results) {
            match result {
                Ok(Added::New) => self.written(place.ip, lifetime_s.unwrap_or(FOREVER)),
                Ok(Added::Already) => present.push(place.clone()),
                Err(error) if lifetime_s.is_some() && self.fix(place, &error) => {}
                Err(error) => added = added.and(Err(format!("cannot add {}/{}: {error}", place.ip, place.prefix))),
            }
        }
        // An address that was present already has another lifetime, or none.
        added.and(lifetime_s.map_or(Ok(()), |seconds| self.renew(&present, seconds)))
    }

    /// Gives them a new lifetime. The kernel adds one that is gone.
    pub fn renew(&mut self, places: &[Address], seconds: u32) -> Result<(), String> {
        let mut renewed = Ok(());
        for (place, result) in places.iter().zip(refresh(places, seconds.min(self.longest_s))?) {
            match result {
                Ok(()) => {
                    self.fixed.remove(&place.ip);
                    self.written(place.ip, seconds);
                }
                Err(error) if self.fixed.contains_key(&place.ip) || self.fix(place, &error) => {}
                Err(error) => renewed = renewed.and(Err(cannot_keep(place, &error))),
            }
        }
        self.report();
        renewed
    }

    pub fn remove(&mut self, places: &[Address]) -> Result<(), String> {
        kernel::changed();
        for (place, result) in places.iter().zip(netlink(|netlink| Ok(netlink.remove_addresses(places)))?) {
            result.map_err(|error| format!("cannot remove {}: {error}", place.ip))?;
            *self.removals.entry(place.ip).or_default() += 1;
        }
        Ok(())
    }

    /// The kernel says that an address is gone. Did this program remove it?
    pub fn has_removed(&mut self, ip: IpAddr) -> bool {
        self.removals.get_mut(&ip).filter(|left| **left > 0).map(|left| *left -= 1).is_some()
    }

    fn written(&mut self, ip: IpAddr, seconds: u32) {
        let now = Instant::now();
        let late = self.ends.remove(&ip).and_then(|(end, late)| (now + EARLY >= end).then_some(now).or(late));
        self.ends.extend((seconds != FOREVER).then(|| (ip, (now + Duration::from_secs(seconds.into()), late))));
    }

    /// The kernel says that an address is gone. Was its lifetime over, because this program came too late?
    pub fn has_expired(&mut self, ip: IpAddr) -> bool {
        let over = |(end, late): &(Instant, Option<Instant>)| {
            Instant::now() + EARLY >= *end || late.is_some_and(|at| at.elapsed() < READ_WITHIN)
        };
        let expired = self.ends.get(&ip).is_some_and(over);
        if !expired {
            // Another program has ended that lifetime, so its end means nothing any more.
            self.ends.remove(&ip);
        }
        expired
    }

    /// They are not held any more.
    pub fn forget(&mut self, ips: &BTreeSet<IpAddr>) {
        self.ends.retain(|ip, _| !ips.contains(ip));
        self.fixed.retain(|ip, _| !ips.contains(ip));
        self.report();
    }

    /// Makes the address permanent if the error is a lasting refusal. True if that has helped.
    fn fix(&mut self, place: &Address, error: &io::Error) -> bool {
        let lasts =
            matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::PermissionDenied | ErrorKind::Unsupported);
        let helped = lasts && expire(from_ref(place), FOREVER).is_ok();
        if helped && !self.fixed.contains_key(&place.ip) {
            let (address, interface) = (place.ip, kernel::interface_name(place.index));
            let text = format!(
                "The kernel refuses a lifetime for {address} on {interface} ({error}), so it is held without one: it stays there \
                 if this daemon hangs or is killed"
            );
            self.reporter.log(Level::Warn, text);
            self.fixed.insert(address, Fixed { address, interface, why: error.to_string() });
        }
        helped
    }

    fn report(&mut self) {
        if !self.fixed.values().eq(&self.reported) {
            self.reported = self.fixed.values().cloned().collect();
            self.reporter
                .send(Report::Listed(Source::Fixed, self.reported.iter().cloned().map(Detail::Fixed).collect()));
        }
    }
}

/// Lets them end after this many seconds. A refusal is an error.
pub fn expire(places: &[Address], seconds: u32) -> Result<(), String> {
    let mut results = places.iter().zip(refresh(places, seconds)?);
    results.try_for_each(|(place, result)| result.map_err(|error| cannot_keep(place, &error)))
}

fn refresh(places: &[Address], seconds: u32) -> Result<Vec<io::Result<()>>, String> {
    netlink(|netlink| Ok(netlink.refresh_addresses(places, seconds)))
}

fn cannot_keep(place: &Address, error: &io::Error) -> String {
    format!("cannot keep {} beyond its lifetime: {error}", place.ip)
}

#[cfg(test)]
mod tests;
