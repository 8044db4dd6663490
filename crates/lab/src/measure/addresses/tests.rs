//! Tests of the address monitor's split-brain accounting.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

fn at(start: Instant, millis: u64, machine: &str, present: bool) -> (Instant, String, bool) {
    (start + Duration::from_millis(millis), machine.to_owned(), present)
}

#[test]
fn overlap_counts_time_in_split_brain_within_the_interval() {
    let start = Instant::now();
    let moment = |millis| start + Duration::from_millis(millis);
    let events = [
        at(start, 0, "a", true),
        at(start, 100, "b", true),
        // Machine b reports the address again, as after a lifetime refresh. It must not be counted twice.
        at(start, 150, "b", true),
        at(start, 300, "a", false),
        at(start, 500, "a", true),
    ];
    let ms = Duration::from_millis;
    assert_eq!(overlap(&events, start, moment(400)), ms(200));
    assert_eq!(overlap(&events, moment(250), moment(400)), ms(50));
    assert_eq!(overlap(&events, start, moment(600)), ms(300), "still two at the end");
    assert_eq!(overlap(&events, start, moment(90)), ms(0));
}

#[test]
fn a_power_cut_noted_late_counts_from_its_own_moment() {
    let start = Instant::now();
    let events = [at(start, 0, "a", true), at(start, 50, "b", true), at(start, 40, "a", false)];
    assert_eq!(overlap(&events, start, start + Duration::from_millis(100)), Duration::ZERO);
}

#[test]
fn events_after_a_power_failure_are_ignored() {
    let start = Instant::now();
    let monitor = AddressMonitor::new(Ipv4Addr::LOCALHOST).unwrap();
    let refreshed = at(start, 7, "a", true);
    monitor.inner.lock().events.extend([at(start, 0, "a", true), refreshed, at(start, 9, "b", true)]);
    monitor.forget("a", start + Duration::from_millis(5));
    assert_eq!(monitor.split_brain_time(start, start + Duration::from_secs(9)).unwrap(), Duration::ZERO);
    assert_eq!(monitor.now().unwrap(), ["b"]);
}

#[test]
fn a_renewal_is_no_change() {
    let start = Instant::now();
    let monitor = AddressMonitor::new(Ipv4Addr::LOCALHOST).unwrap();
    let events = [(0, "a", true), (5, "a", true), (6, "b", false), (7, "a", false), (8, "b", true), (9, "b", true)];
    monitor.inner.lock().events.extend(events.map(|(millis, machine, present)| at(start, millis, machine, present)));
    assert_eq!(monitor.changes(start).unwrap(), [("a".to_owned(), false), ("b".to_owned(), true)]);
    assert_eq!(monitor.gained(start, start + Duration::from_secs(1)).unwrap(), 1);
}
