//! Adds, renews and removes addresses in batches over netlink. If the kernel rejects a lifetime, the address becomes
//! permanent, which is better than a service without its address.

use crate::network::error::NetworkError;
use crate::network::kernel::{self, netlink};
use crate::network::reporter::NetworkReporter;
use crate::work::{FindingSource, TaskReport};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::slice::from_ref;
use std::time::{Duration, Instant};
use systole_protocol::bridge::LogLevel;
use systole_protocol::{FindingDetail, PermanentAddress};
use systole_sys::netlink::{AddOutcome, FOREVER, InterfaceAddress};

/// The kernel may remove an address this much before the end of its lifetime.
const EARLY: Duration = Duration::from_millis(20);
/// The longest delay between a late renewal and reading the kernel's expiry event.
const READ_WITHIN: Duration = Duration::from_secs(1);

/// Writes addresses, and tracks which removals and expiries to expect.
#[derive(Debug)]
pub struct AddressWriter {
    /// For each address, the number of Systole's own removals whose netlink event has not arrived yet.
    pub removals: BTreeMap<IpAddr, u32>,
    /// For each address, the end of its kernel lifetime and the time of its last late renewal.
    ends: BTreeMap<IpAddr, (Instant, Option<Instant>)>,
    /// Addresses that were made permanent because the kernel refused their lifetime, and the last reported list of such
    /// addresses.
    permanent: BTreeMap<IpAddr, PermanentAddress>,
    reported: Vec<PermanentAddress>,
    /// The upper limit on address lifetimes. A test sets it to zero, the only lifetime that Linux refuses, to provoke
    /// that error.
    longest_s: u32,
    reporter: NetworkReporter,
}

impl AddressWriter {
    /// Creates a writer that has written nothing yet.
    pub fn new(reporter: NetworkReporter) -> AddressWriter {
        AddressWriter {
            removals: BTreeMap::new(),
            ends: BTreeMap::new(),
            permanent: BTreeMap::new(),
            reported: Vec::new(),
            longest_s: FOREVER,
            reporter,
        }
    }

    /// Adds the addresses, or renews those that exist. Tries all, and returns the first error.
    pub fn add(&mut self, places: &[InterfaceAddress], lifetime_s: Option<u32>) -> Result<(), NetworkError> {
        kernel::changed();
        let results = netlink(|netlink| Ok(netlink.add_addresses(places, lifetime_s.min(Some(self.longest_s)))))?;
        let mut added = Ok(());
        let mut present = Vec::new();
        for (place, result) in places.iter().zip(results) {
            match result {
                Ok(AddOutcome::New) => self.written(place.ip, lifetime_s.unwrap_or(FOREVER)),
                Ok(AddOutcome::Already) => present.push(place.clone()),
                Err(error) if lifetime_s.is_some() && self.make_permanent(place, &error) => {}
                Err(error) => {
                    added =
                        added.and(Err(NetworkError::Add { ip: place.ip, prefix: place.prefix, error: error.into() }))
                }
            }
        }
        // Renew the addresses that were already present, because they still have their old lifetime, or none.
        added.and(lifetime_s.map_or(Ok(()), |seconds| self.renew(&present, seconds)))
    }

    /// Sets a new lifetime on the addresses. The kernel re-adds any that are missing.
    pub fn renew(&mut self, places: &[InterfaceAddress], seconds: u32) -> Result<(), NetworkError> {
        let mut renewed = Ok(());
        for (place, result) in places.iter().zip(refresh(places, seconds.min(self.longest_s))?) {
            match result {
                Ok(()) => {
                    self.permanent.remove(&place.ip);
                    self.written(place.ip, seconds);
                }
                Err(error) if self.permanent.contains_key(&place.ip) || self.make_permanent(place, &error) => {}
                Err(error) => renewed = renewed.and(Err(cannot_keep(place, error))),
            }
        }
        self.report();
        renewed
    }

    /// Removes the addresses, and records that their events are expected.
    pub fn remove(&mut self, places: &[InterfaceAddress]) -> Result<(), NetworkError> {
        kernel::changed();
        for (place, result) in places.iter().zip(netlink(|netlink| Ok(netlink.remove_addresses(places)))?) {
            result.map_err(|error| NetworkError::Remove { ip: place.ip, error: error.into() })?;
            *self.removals.entry(place.ip).or_default() += 1;
        }
        Ok(())
    }

    /// Whether a removal event was caused by Systole itself. Consumes one expected event.
    pub fn has_removed(&mut self, ip: IpAddr) -> bool {
        self.removals.get_mut(&ip).filter(|left| **left > 0).map(|left| *left -= 1).is_some()
    }

    fn written(&mut self, ip: IpAddr, seconds: u32) {
        let now = Instant::now();
        let late = self.ends.remove(&ip).and_then(|(end, late)| (now + EARLY >= end).then_some(now).or(late));
        self.ends.extend((seconds != FOREVER).then(|| (ip, (now + Duration::from_secs(seconds.into()), late))));
    }

    /// Whether a removal event was caused by expiry, because the renewal came too late.
    pub fn has_expired(&mut self, ip: IpAddr) -> bool {
        let over = |(end, late): &(Instant, Option<Instant>)| {
            Instant::now() + EARLY >= *end || late.is_some_and(|at| at.elapsed() < READ_WITHIN)
        };
        let expired = self.ends.get(&ip).is_some_and(over);
        if !expired {
            // Another program removed the address, so the recorded expiry no longer applies.
            self.ends.remove(&ip);
        }
        expired
    }

    /// Clears the state of released addresses.
    pub fn forget(&mut self, ips: &BTreeSet<IpAddr>) {
        self.ends.retain(|ip, _| !ips.contains(ip));
        self.permanent.retain(|ip, _| !ips.contains(ip));
        self.report();
    }

    /// Makes the address permanent if the error is not transient. Returns whether that succeeded.
    fn make_permanent(&mut self, place: &InterfaceAddress, error: &io::Error) -> bool {
        let lasts =
            matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::PermissionDenied | ErrorKind::Unsupported);
        let helped = lasts && expire(from_ref(place), FOREVER).is_ok();
        if helped && !self.permanent.contains_key(&place.ip) {
            let address = place.ip;
            let interface = kernel::interface_name(place.index);
            let text = format!(
                "The kernel rejects a lifetime for {address} on {interface} ({error}). The address is permanent \
                 instead, and will not expire if this daemon hangs or is killed. In that case, remove it by hand \
                 so that the peer can take over"
            );
            self.reporter.log(LogLevel::Warn, text);
            self.permanent.insert(address, PermanentAddress { address, interface, why: error.to_string() });
        }
        helped
    }

    fn report(&mut self) {
        if !self.permanent.values().eq(&self.reported) {
            self.reported = self.permanent.values().cloned().collect();
            self.reporter.send(TaskReport::Listed(
                FindingSource::Fixed,
                self.reported.iter().cloned().map(FindingDetail::PermanentAddress).collect(),
            ));
        }
    }
}

/// Makes the addresses expire after `seconds`, without falling back to permanent ones.
pub fn expire(places: &[InterfaceAddress], seconds: u32) -> Result<(), NetworkError> {
    let mut results = places.iter().zip(refresh(places, seconds)?);
    results.try_for_each(|(place, result)| result.map_err(|error| cannot_keep(place, error)))
}

fn refresh(places: &[InterfaceAddress], seconds: u32) -> Result<Vec<io::Result<()>>, NetworkError> {
    netlink(|netlink| Ok(netlink.refresh_addresses(places, seconds)))
}

fn cannot_keep(place: &InterfaceAddress, error: io::Error) -> NetworkError {
    NetworkError::Renew { ip: place.ip, error: error.into() }
}

#[cfg(test)]
mod tests;
