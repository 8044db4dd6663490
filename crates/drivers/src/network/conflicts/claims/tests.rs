//! Tests of conflict tracking, in simulated time.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

const MAC: Mac = [2, 0, 0, 0, 0, 1];

fn ip(last: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, last])
}

fn events(tracker: &mut ConflictTracker, now: Instant) -> Vec<(String, bool)> {
    let reported = tracker.reconcile(now, |index| format!("eth{index}"));
    let words = |event| match event {
        Event::AddressConflict { address, over, .. } => (address, over),
        Event::ProxyArp { interface, by } => (format!("all on {interface} {by}"), false),
        other => panic!("{other:?}"),
    };
    reported.into_iter().map(words).collect()
}

#[test]
fn a_claim_is_answered_at_once_and_then_not_more_than_once_in_ten_seconds() {
    let mut tracker = ConflictTracker::default();
    let start = Instant::now();
    let at = |ms| start + Duration::from_millis(ms);
    let answered: Vec<u64> = (0..300).map(|n| n * 100).filter(|ms| tracker.record(ip(7), MAC, 0, at(*ms))).collect();
    assert_eq!(answered, [0, 10_000, 20_000]);
    // The rate limit is per address, whichever host claims it.
    assert!(!tracker.record(ip(7), [2, 0, 0, 0, 0, 9], 0, at(29_950)));
    assert!(tracker.record(ip(8), MAC, 0, at(29_950)));
}

#[test]
fn conflict_is_reported_at_its_start_and_end() {
    let mut tracker = ConflictTracker::default();
    let start = Instant::now();
    let at = |s| start + Duration::from_secs(s);
    tracker.record(ip(7), MAC, 0, at(0));
    assert_eq!(events(&mut tracker, at(0)), []);
    assert!(tracker.conflicts(at(0)).is_empty() && tracker.is_claimed(ip(7)));
    tracker.record(ip(7), MAC, 0, at(1));
    assert_eq!(events(&mut tracker, at(1)), [("192.0.2.7".to_owned(), false)]);
    tracker.record(ip(7), MAC, 0, at(60));
    assert_eq!(events(&mut tracker, at(61)), []);
    let shown = AddressConflict {
        address: Some(ip(7)),
        by: "02:00:00:00:00:01".into(),
        for_ms: 65_000,
        last_ms: 5000,
        unanswered: false,
    };
    assert_eq!(tracker.conflicts(at(65)), [shown]);
    assert_eq!(events(&mut tracker, at(130)), [("192.0.2.7".to_owned(), true)]);
    assert!(!tracker.is_claimed(ip(7)));
    assert_eq!(tracker.conflicts(at(130)), []);
}

#[test]
fn a_peer_that_wakes_and_lets_go_is_no_address_conflict() {
    let mut tracker = ConflictTracker::default();
    let start = Instant::now();
    for woke in [start, start + Duration::from_secs(20)] {
        tracker.record(ip(7), MAC, 0, woke);
        tracker.record(ip(7), MAC, 0, woke + Duration::from_millis(50));
        for second in 0..20 {
            assert_eq!(events(&mut tracker, woke + Duration::from_secs(second)), []);
        }
    }
}

#[test]
fn arp_proxy_is_reported_but_is_no_conflict() {
    let mut tracker = ConflictTracker::default();
    let start = Instant::now();
    let at = |s| start + Duration::from_secs(s);
    tracker.record(ip(7), MAC, 3, at(0));
    tracker.suspects.record(MAC, ip(100), at(0));
    // Answering for one decoy (a presumably unused address) does not make a host an ARP proxy, because it may really
    // own that address.
    assert_eq!(events(&mut tracker, at(0)), []);
    tracker.suspects.record(MAC, ip(101), at(0));
    assert_eq!(events(&mut tracker, at(1)), [("all on eth3 02:00:00:00:00:01".to_owned(), false)]);
    assert_eq!(events(&mut tracker, at(2)), []);
    assert!(!tracker.record(ip(7), MAC, 3, at(60)), "it is not fought");
    assert_eq!(tracker.conflicts(at(60)).len(), 1);
    assert_eq!(tracker.conflicts(at(60))[0].address, None);
    assert_eq!(events(&mut tracker, at(601)), []);
    assert!(tracker.conflicts(at(601)).is_empty(), "believed again");
}

#[test]
fn conflicts_are_bounded_and_forgotten_on_release() {
    let mut tracker = ConflictTracker::default();
    let now = Instant::now();
    for n in 0..1000_u32 {
        let [.., a, b] = n.to_be_bytes();
        tracker.record(ip(7), [2, 0, 0, 0, a, b], 0, now);
    }
    assert_eq!(tracker.claims.len(), CLAIMS_MAX);
    tracker.retain(|held| *held != ip(7));
    assert!(tracker.claims.is_empty() && tracker.defended.is_empty());
    assert_eq!(events(&mut tracker, now + Duration::from_secs(2)), []);
}
