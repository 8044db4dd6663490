//! Address leases. A lease allows this node to keep an address for one lifetime. The heart process
//! renews it with each heartbeat, so the kernel removes the address if that process hangs or is
//! killed.

use crate::network::error::NetworkError;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use systole_config::address::AddressSpec;
#[cfg(not(test))]
use systole_sys::wait::monotonic_ns;
#[cfg(test)]
use tests::monotonic_ns;

const SECOND_NS: u64 = 1_000_000_000;
/// A lease renewal may arrive this late before the address's kernel lifetime is rounded down by a
/// whole second. `Timing::address_lifetime_s` allows for this slack.
const SLACK_NS: u64 = 300_000_000;

/// The leases of this node's service addresses.
#[derive(Debug, Default)]
pub struct AddressLeases {
    /// The length of a lease, or `None` if addresses do not expire.
    lifetime_s: Option<u32>,
    /// When each address's lease was last granted, or `None` for an address left by the daemon's
    /// previous run and not yet renewed. An address without an entry may be added, because a start
    /// job implies a lease.
    granted_ns: BTreeMap<IpAddr, Option<u64>>,
    /// The end of leases that are extended for maintenance. They hold even if the heart process
    /// exits.
    extended_ns: BTreeMap<IpAddr, u64>,
    /// Addresses that must temporarily stay off this node, regardless of their lease.
    pub(super) disabled: BTreeSet<IpAddr>,
}

impl AddressLeases {
    /// Creates an empty set of leases. Addresses do not expire if `lifetime_s` is `None`.
    pub fn new(lifetime_s: Option<u32>) -> AddressLeases {
        AddressLeases {
            lifetime_s,
            ..AddressLeases::default()
        }
    }

    /// Records that the lease of `ip` was granted at `since_ns`, unless a later grant is known.
    pub fn grant(&mut self, ip: IpAddr, since_ns: u64) {
        let granted = self.granted_ns.entry(ip).or_default();
        *granted = Some(since_ns).max(*granted);
    }

    /// Extends the leases of `specs` until `until_ns` for maintenance, replacing all earlier
    /// extensions. The kernel lifetimes change at the next renewal.
    pub fn extend(&mut self, specs: &[AddressSpec], until_ns: u64) {
        self.extended_ns = specs.iter().map(|spec| (spec.ip, until_ns)).collect();
    }

    /// Records an address left by the daemon's previous run. Its lifetime may not be extended until
    /// a lease is granted for it.
    pub fn adopt(&mut self, ip: IpAddr) {
        self.granted_ns.entry(ip).or_default();
    }

    /// Checks that a start job may add the addresses. Fails if one of their leases has expired.
    pub fn admit(&mut self, specs: &[AddressSpec]) -> Result<(), NetworkError> {
        // The job implies a lease, also for an adopted address that has not been renewed.
        for spec in specs {
            if self.granted_ns.get(&spec.ip) == Some(&None) {
                self.granted_ns.remove(&spec.ip);
            }
        }

        let Some(AddressSpec { ip, .. }) = specs.iter().find(|spec| !self.may_add(spec.ip)) else {
            return Ok(());
        };
        Err(NetworkError::LeaseExpired(*ip))
    }

    /// Drops the lease of a released address.
    pub fn end(&mut self, ip: IpAddr) {
        self.granted_ns.remove(&ip);
        self.disabled.remove(&ip);
    }

    /// Whether the address may be on this node at this moment.
    pub fn is_valid(&self, ip: IpAddr) -> bool {
        let unlimited = self.lifetime_s.is_none() || !self.granted_ns.contains_key(&ip);
        let lasts = || {
            self.end_ns(ip)
                .is_some_and(|end_ns| monotonic_ns() < end_ns.max(self.extended_ns(ip)))
        };
        !self.disabled.contains(&ip) && (unlimited || lasts())
    }

    /// Whether the address may be added, which needs at least one second of its lease.
    pub fn may_add(&self, ip: IpAddr) -> bool {
        self.left_s(ip) != Some(0)
    }

    /// Returns the remaining lease in whole seconds, or `None` if addresses do not expire.
    pub fn left_s(&self, ip: IpAddr) -> Option<u32> {
        if self.disabled.contains(&ip) {
            return Some(0);
        }
        let lifetime_s = self.lifetime_s?;
        let Some(granted_ns) = self.granted_ns.get(&ip) else {
            return Some(lifetime_s);
        };
        let extended_s =
            u32::try_from(self.extended_ns(ip).saturating_sub(monotonic_ns()) / SECOND_NS)
                .unwrap_or(0);
        Some(granted_ns.map_or(0, |since_ns| {
            seconds_left(lifetime_s, since_ns).max(extended_s)
        }))
    }

    /// Returns how long no other node will take the addresses if renewals stop. Zero if addresses
    /// do not expire.
    pub fn safe_for(&self, specs: &[AddressSpec]) -> Duration {
        let end_ns = specs
            .iter()
            .map(|spec| self.end_ns(spec.ip))
            .min()
            .flatten()
            .unwrap_or(0);
        Duration::from_nanos(end_ns.saturating_sub(monotonic_ns()))
    }

    fn end_ns(&self, ip: IpAddr) -> Option<u64> {
        Some((*self.granted_ns.get(&ip)?)?.saturating_add(u64::from(self.lifetime_s?) * SECOND_NS))
    }

    fn extended_ns(&self, ip: IpAddr) -> u64 {
        self.extended_ns.get(&ip).copied().unwrap_or(0)
    }
}

/// Whole seconds that are left of a lifetime which began at `since_ns` of the monotonic clock.
pub fn seconds_left(lifetime_s: u32, since_ns: u64) -> u32 {
    let whole_ns = u64::from(lifetime_s) * SECOND_NS + SLACK_NS;
    let left_s = whole_ns.saturating_sub(monotonic_ns().saturating_sub(since_ns)) / SECOND_NS;
    u32::try_from(left_s).unwrap_or(lifetime_s).min(lifetime_s)
}

#[cfg(test)]
mod tests {
    //! Tests of granting, extending and expiring address leases.

    use super::*;
    use crate::network::testing::spec;
    use std::cell::Cell;

    const IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 7));

    thread_local! {
        static STOPPED_AT_NS: Cell<Option<u64>> = const { Cell::new(None) };
    }

    /// The clock of leases in unit tests: the real one, unless [`granted`] has stopped it on this
    /// thread.
    pub fn monotonic_ns() -> u64 {
        STOPPED_AT_NS
            .get()
            .unwrap_or_else(systole_sys::wait::monotonic_ns)
    }

    /// Returns a two-second lease that was granted `ago_ms` ago. Also freezes the clock, because
    /// the tests compare whole seconds.
    fn granted(ago_ms: u64) -> AddressLeases {
        STOPPED_AT_NS.set(Some(1000 * SECOND_NS));
        let mut leases = AddressLeases::new(Some(2));
        leases.grant(IP, monotonic_ns() - ago_ms * 1_000_000);
        leases
    }

    fn state(leases: &AddressLeases) -> (bool, Option<u32>) {
        (leases.is_valid(IP), leases.left_s(IP))
    }

    #[test]
    fn a_lease_that_is_not_renewed_ends() {
        assert_eq!(
            state(&AddressLeases::new(Some(2))),
            (true, Some(2)),
            "nothing was granted or taken yet"
        );
        let states = [0, 1000, 1500, 3000].map(|ago_ms| state(&granted(ago_ms)));
        assert_eq!(
            states,
            [
                (true, Some(2)),
                (true, Some(1)),
                (true, Some(0)),
                (false, Some(0))
            ]
        );
        let mut leases = granted(0);
        leases.grant(IP, 1);
        assert_eq!(
            state(&leases),
            (true, Some(2)),
            "an older grant changes nothing"
        );
        assert_eq!(
            granted(1500).admit(&[spec("192.0.2.7")]),
            Err(NetworkError::LeaseExpired(IP))
        );
    }

    #[test]
    fn maintenance_extends_what_was_granted() {
        let mut leases = granted(3000);
        let specs = [spec("192.0.2.7")];
        let until_ns = monotonic_ns() + 600 * SECOND_NS;
        leases.extend(&specs, until_ns);
        assert_eq!(state(&leases), (true, Some(600)));
        leases.extend(&[], 0);
        assert_eq!(state(&leases), (false, Some(0)));
        leases.end(IP);
        leases.adopt(IP);
        leases.extend(&specs, until_ns);
        assert_eq!(state(&leases), (false, Some(0)), "its owner is not known");
    }

    #[test]
    fn without_a_lifetime_nothing_ends() {
        let mut leases = AddressLeases::new(None);
        leases.grant(IP, 1);
        assert_eq!(state(&leases), (true, None));
    }

    #[test]
    fn an_adopted_address_has_no_lease_before_heart_grants_one() {
        let mut leases = granted(0);
        leases.adopt(IP);
        assert_eq!(state(&leases), (true, Some(2)), "granted before");
        leases.end(IP);
        leases.adopt(IP);
        assert_eq!(state(&leases), (false, Some(0)));
        assert_eq!(
            (leases.admit(&[spec("192.0.2.7")]), state(&leases)),
            (Ok(()), (true, Some(2))),
            "a job of heart"
        );
    }
}
