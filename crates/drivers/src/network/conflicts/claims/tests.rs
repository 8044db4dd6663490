//! Tests of conflict tracking, in simulated time.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

const MAC: Mac = [2, 0, 0, 0, 0, 1];

fn ip(last: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, last])
}

fn news(book: &mut ConflictTracker, now: Instant) -> Vec<(String, bool)> {
    let told = book.reconcile(now, |index| format!("eth{index}"));
    let words = |event| match event {
        Event::AddressConflict { address, over, .. } => (address, over),
        Event::ProxyArp { interface, by } => (format!("all on {interface} {by}"), false),
        other => panic!("{other:?}"),
    };
    told.into_iter().map(words).collect()
}

#[test]
fn a_claim_is_answered_at_once_and_then_not_more_than_once_in_ten_seconds() {
    let mut book = ConflictTracker::default();
    let start = Instant::now();
    let at = |ms| start + Duration::from_millis(ms);
    let answered: Vec<u64> = (0..300).map(|n| n * 100).filter(|ms| book.record(ip(7), MAC, 0, at(*ms))).collect();
    assert_eq!(answered, [0, 10_000, 20_000]);
    // The rate limit is per address, whichever host claims it.
    assert!(!book.record(ip(7), [2, 0, 0, 0, 0, 9], 0, at(29_950)));
    assert!(book.record(ip(8), MAC, 0, at(29_950)));
}

#[test]
fn conflict_is_reported_at_its_start_and_end() {
    let mut book = ConflictTracker::default();
    let start = Instant::now();
    let at = |s| start + Duration::from_secs(s);
    book.record(ip(7), MAC, 0, at(0));
    assert_eq!(news(&mut book, at(0)), []);
    assert!(book.conflicts(at(0)).is_empty() && book.is_claimed(ip(7)));
    book.record(ip(7), MAC, 0, at(1));
    assert_eq!(news(&mut book, at(1)), [("192.0.2.7".to_owned(), false)]);
    book.record(ip(7), MAC, 0, at(60));
    assert_eq!(news(&mut book, at(61)), []);
    let shown = AddressConflict {
        address: Some(ip(7)),
        by: "02:00:00:00:00:01".into(),
        for_ms: 65_000,
        last_ms: 5000,
        unanswered: false,
    };
    assert_eq!(book.conflicts(at(65)), [shown]);
    assert_eq!(news(&mut book, at(130)), [("192.0.2.7".to_owned(), true)]);
    assert!(!book.is_claimed(ip(7)));
    assert_eq!(book.conflicts(at(130)), []);
}

#[test]
fn a_peer_that_wakes_and_lets_go_is_no_address_conflict() {
    let mut book = ConflictTracker::default();
    let start = Instant::now();
    for woke in [start, start + Duration::from_secs(20)] {
        book.record(ip(7), MAC, 0, woke);
        book.record(ip(7), MAC, 0, woke + Duration::from_millis(50));
        for second in 0..20 {
            assert_eq!(news(&mut book, woke + Duration::from_secs(second)), []);
        }
    }
}

#[test]
fn arp_proxy_is_reported_but_is_no_conflict() {
    let mut book = ConflictTracker::default();
    let start = Instant::now();
    let at = |s| start + Duration::from_secs(s);
    book.record(ip(7), MAC, 3, at(0));
    book.suspects.record(MAC, ip(100), at(0));
    // A single decoy may belong to an unknown host.
    assert_eq!(news(&mut book, at(0)), []);
    book.suspects.record(MAC, ip(101), at(0));
    assert_eq!(news(&mut book, at(1)), [("all on eth3 02:00:00:00:00:01".to_owned(), false)]);
    assert_eq!(news(&mut book, at(2)), []);
    assert!(!book.record(ip(7), MAC, 3, at(60)), "it is not fought");
    assert_eq!(book.conflicts(at(60)).len(), 1);
    assert_eq!(book.conflicts(at(60))[0].address, None);
    assert_eq!(news(&mut book, at(601)), []);
    assert!(book.conflicts(at(601)).is_empty(), "believed again");
}

#[test]
fn what_is_not_held_any_more_is_forgotten_and_nothing_grows_without_end() {
    let mut book = ConflictTracker::default();
    let now = Instant::now();
    for n in 0..1000_u32 {
        let [.., a, b] = n.to_be_bytes();
        book.record(ip(7), [2, 0, 0, 0, a, b], 0, now);
    }
    assert_eq!(book.claims.len(), CLAIMS_MAX);
    book.retain(|held| *held != ip(7));
    assert!(book.claims.is_empty() && book.defended.is_empty());
    assert_eq!(news(&mut book, now + Duration::from_secs(2)), []);
}
