//! Adds, renews and removes addresses in batches over netlink. If the kernel rejects a lifetime,
//! the address becomes permanent, which is better than a service without its address.

use crate::network::error::NetworkError;
use crate::network::kernel::{self, netlink};
use crate::network::reporter::NetworkReporter;
use crate::reports::TaskReport;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::slice::from_ref;
use std::time::{Duration, Instant};
use systole_observer::findings::FindingSource;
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
    /// For each address, the number of Systole's own removals whose netlink event has not arrived
    /// yet.
    pub removals: BTreeMap<IpAddr, u32>,
    /// For each address, the end of its kernel lifetime and the time of its last late renewal.
    ends: BTreeMap<IpAddr, (Instant, Option<Instant>)>,
    /// Addresses that were made permanent because the kernel refused their lifetime, and the last
    /// reported list of such addresses.
    permanent: BTreeMap<IpAddr, PermanentAddress>,
    reported: Vec<PermanentAddress>,
    /// The upper limit on address lifetimes. A test sets it to zero, the only lifetime that Linux
    /// refuses, to provoke that error.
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
    pub fn add(
        &mut self,
        placements: &[InterfaceAddress],
        lifetime_s: Option<u32>,
    ) -> Result<(), NetworkError> {
        kernel::changed();
        let results = netlink(|netlink| {
            Ok(netlink.add_addresses(placements, lifetime_s.min(Some(self.longest_s))))
        })?;
        let mut added = Ok(());
        let mut present = Vec::new();
        for (placement, result) in placements.iter().zip(results) {
            match result {
                Ok(AddOutcome::New) => self.written(placement.ip, lifetime_s.unwrap_or(FOREVER)),
                Ok(AddOutcome::Already) => present.push(placement.clone()),
                Err(error) if lifetime_s.is_some() && self.make_permanent(placement, &error) => {}
                Err(error) => {
                    added = added.and(Err(NetworkError::Add {
                        ip: placement.ip,
                        prefix: placement.prefix,
                        error: error.into(),
                    }))
                }
            }
        }
        // Renew the addresses that were already present, because they still have their old
        // lifetime, or none.
        added.and(lifetime_s.map_or(Ok(()), |seconds| self.renew(&present, seconds)))
    }

    /// Sets a new lifetime on the addresses. The kernel re-adds any that are missing.
    pub fn renew(
        &mut self,
        placements: &[InterfaceAddress],
        seconds: u32,
    ) -> Result<(), NetworkError> {
        let mut renewed = Ok(());
        for (placement, result) in placements
            .iter()
            .zip(refresh(placements, seconds.min(self.longest_s))?)
        {
            match result {
                Ok(()) => {
                    self.permanent.remove(&placement.ip);
                    self.written(placement.ip, seconds);
                }
                Err(error)
                    if self.permanent.contains_key(&placement.ip)
                        || self.make_permanent(placement, &error) => {}
                Err(error) => renewed = renewed.and(Err(cannot_keep(placement, error))),
            }
        }
        self.report();
        renewed
    }

    /// Removes the addresses, and records that their events are expected.
    pub fn remove(&mut self, placements: &[InterfaceAddress]) -> Result<(), NetworkError> {
        kernel::changed();
        let results = netlink(|netlink| Ok(netlink.remove_addresses(placements)))?;

        let mut first_error = None;
        for (placement, result) in placements.iter().zip(results) {
            match result {
                Ok(_) => *self.removals.entry(placement.ip).or_default() += 1,
                Err(error) => {
                    first_error.get_or_insert(NetworkError::Remove {
                        ip: placement.ip,
                        error: error.into(),
                    });
                }
            }
        }
        first_error.map_or(Ok(()), Err)
    }

    /// Whether a removal event was caused by Systole itself. Consumes one expected event.
    pub fn has_removed(&mut self, ip: IpAddr) -> bool {
        self.removals
            .get_mut(&ip)
            .filter(|left| **left > 0)
            .map(|left| *left -= 1)
            .is_some()
    }

    fn written(&mut self, ip: IpAddr, seconds: u32) {
        let now = Instant::now();
        let late = self
            .ends
            .remove(&ip)
            .and_then(|(end, late)| (now + EARLY >= end).then_some(now).or(late));
        self.ends.extend(
            (seconds != FOREVER).then(|| (ip, (now + Duration::from_secs(seconds.into()), late))),
        );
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
    fn make_permanent(&mut self, placement: &InterfaceAddress, error: &io::Error) -> bool {
        let lasts = matches!(
            error.kind(),
            ErrorKind::InvalidInput | ErrorKind::PermissionDenied | ErrorKind::Unsupported
        );
        let helped = lasts && expire(from_ref(placement), FOREVER).is_ok();
        if helped && !self.permanent.contains_key(&placement.ip) {
            let address = placement.ip;
            let interface = kernel::interface_name(placement.index);
            let text = format!(
                "The kernel rejects a lifetime for {address} on {interface} ({error}). The address is permanent \
                 instead, and will not expire if this daemon hangs or is killed. In that case, remove it by hand \
                 so that the peer can take over"
            );
            self.reporter.log(LogLevel::Warn, text);
            self.permanent.insert(
                address,
                PermanentAddress {
                    address,
                    interface,
                    why: error.to_string(),
                },
            );
        }
        helped
    }

    fn report(&mut self) {
        if !self.permanent.values().eq(&self.reported) {
            self.reported = self.permanent.values().cloned().collect();
            self.reporter.send(TaskReport::Listed(
                FindingSource::Fixed,
                self.reported
                    .iter()
                    .cloned()
                    .map(FindingDetail::PermanentAddress)
                    .collect(),
            ));
        }
    }
}

/// Makes the addresses expire after `seconds`, without falling back to permanent ones.
pub fn expire(placements: &[InterfaceAddress], seconds: u32) -> Result<(), NetworkError> {
    let mut results = placements.iter().zip(refresh(placements, seconds)?);
    results
        .try_for_each(|(placement, result)| result.map_err(|error| cannot_keep(placement, error)))
}

fn refresh(
    placements: &[InterfaceAddress],
    seconds: u32,
) -> Result<Vec<io::Result<()>>, NetworkError> {
    netlink(|netlink| Ok(netlink.refresh_addresses(placements, seconds)))
}

fn cannot_keep(placement: &InterfaceAddress, error: io::Error) -> NetworkError {
    NetworkError::Renew {
        ip: placement.ip,
        error: error.into(),
    }
}

#[cfg(test)]
mod tests {
    //! Tests of rejected lifetimes. The real kernel rejects a lifetime of zero.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::{FOREVER, PermanentAddress};
    use crate::network::testing::{node, spec};
    use crate::reports::TaskReport;
    use crate::testing::{found, in_private_network, ip, veth_pair};
    use systole_sys::wait::monotonic_ns;
    use tokio::sync::mpsc::UnboundedReceiver;

    /// Returns the next list of permanent addresses, and the log lines before it.
    async fn next(
        reports: &mut UnboundedReceiver<TaskReport>,
    ) -> (Vec<PermanentAddress>, Vec<String>) {
        let mut lines = Vec::new();
        loop {
            match reports.recv().await.unwrap() {
                TaskReport::Listed(_, all) => return (found(all).by_kind().fixed, lines),
                TaskReport::Log { text, .. } => lines.push(text),
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn a_removal_after_a_failed_one_counts_as_our_own() {
        in_private_network(|| async {
            veth_pair();
            let (network, _reports) = node(None);
            let specs = [spec("fd09::7/64/left"), spec("10.9.0.7/24/left")];
            network.take(&specs).await.unwrap();
            let mut placements = super::kernel::snapshot()
                .unwrap()
                .locate_all(&specs)
                .unwrap();
            // The kernel rejects this prefix length.
            placements[0].prefix = 200;

            let writer = &mut network.addresses.lock().writer;
            assert!(writer.remove(&placements).is_err());
            assert!(writer.has_removed(specs[1].ip));
        });
    }

    #[test]
    fn an_address_whose_lifetime_is_refused_is_held_without_one_until_it_is_taken() {
        in_private_network(|| async {
            veth_pair();
            let (network, mut reports) = node(Some(600));
            for (word, net) in [
                ("10.9.0.7/24/left", "10.9.0.7/24"),
                ("fd09::7/64/left", "fd09::7/64"),
            ] {
                let specs = [spec(word)];
                let ends = || {
                    let shown = ip(&format!("-o addr show dev left to {}", specs[0].ip));
                    assert!(shown.contains(net), "{shown}");
                    !shown.contains("valid_lft forever")
                };
                // The lifetime is rejected when the address is added.
                network.addresses.lock().writer.longest_s = 0;
                network.take(&specs).await.unwrap();
                assert!(!ends());
                let (all, lines) = next(&mut reports).await;
                assert_eq!(
                    (all.len(), all[0].address, all[0].interface.as_str()),
                    (1, specs[0].ip, "left")
                );
                assert!(all[0].why.contains("Invalid argument"), "{all:?}");
                assert!(
                    lines.len() == 1
                        && lines[0].contains(&format!("lifetime for {} on left", specs[0].ip)),
                    "{lines:?}"
                );
                // A repeated rejection is not reported. Then the lifetime is accepted.
                network.addresses.lock().renew(&specs, monotonic_ns());
                assert!(!ends());
                network.addresses.lock().writer.longest_s = FOREVER;
                network.addresses.lock().renew(&specs, monotonic_ns());
                assert!(ends());
                assert_eq!(next(&mut reports).await, (vec![], vec![]));
                // A rejected renewal makes the address permanent, so that it does not expire.
                network.addresses.lock().writer.longest_s = 0;
                network.addresses.lock().renew(&specs, monotonic_ns());
                assert!(!ends());
                assert_eq!(next(&mut reports).await.0.len(), 1);
                // Releasing the address removes it from the reported list of permanent addresses.
                network.release(&specs).unwrap();
                assert_eq!(next(&mut reports).await, (vec![], vec![]));
            }
            // The address already exists, with a lifetime that another program set.
            ip("addr add 10.9.0.8/24 dev left valid_lft 600 preferred_lft 600");
            network.take(&[spec("10.9.0.8/24/left")]).await.unwrap();
            let shown = ip("-o addr show dev left to 10.9.0.8");
            assert!(shown.contains("valid_lft forever"), "{shown}");
            assert_eq!(next(&mut reports).await.0.len(), 1);
        });
    }
}
