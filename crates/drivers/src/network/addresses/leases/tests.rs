//! Tests of granting, extending and expiring address leases.

use super::*;
use crate::network::testing::spec;
use std::cell::Cell;

const IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 7));

thread_local! {
    static STOPPED_AT_NS: Cell<Option<u64>> = const { Cell::new(None) };
}

/// The clock of leases in unit tests: the real one, unless [`granted`] has stopped it on this thread.
pub fn monotonic_ns() -> u64 {
    STOPPED_AT_NS.get().unwrap_or_else(systole_sys::wait::monotonic_ns)
}

/// Returns a two-second lease that was granted `ago_ms` ago. Also freezes the clock, because the tests compare whole
/// seconds.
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
    assert_eq!(state(&AddressLeases::new(Some(2))), (true, Some(2)), "nothing was granted or taken yet");
    let states = [0, 1000, 1500, 3000].map(|ago_ms| state(&granted(ago_ms)));
    assert_eq!(states, [(true, Some(2)), (true, Some(1)), (true, Some(0)), (false, Some(0))]);
    let mut leases = granted(0);
    leases.grant(IP, 1);
    assert_eq!(state(&leases), (true, Some(2)), "an older grant changes nothing");
    assert_eq!(granted(1500).admit(&[spec("192.0.2.7")]), Err(NetworkError::LeaseExpired(IP)));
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
    assert_eq!((leases.admit(&[spec("192.0.2.7")]), state(&leases)), (Ok(()), (true, Some(2))), "a job of heart");
}
