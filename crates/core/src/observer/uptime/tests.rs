//! Tests of uptime tracking through crash loops, daemon restarts and reports from a peer.
#![allow(clippy::unwrap_used)]
use super::*;

fn at(s: u64) -> Moment {
    Moment::from_ms(s * 1000)
}

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

fn period(on: Option<&str>, for_s: u64, exact: bool) -> UptimePeriod {
    UptimePeriod { on: on.map(node), for_ms: for_s * 1000, exact }
}

/// Simulates a failure of the group at second `s`, followed by a start on the node `on`.
fn restart(track: &mut UptimeTracker, on: &str, s: u64) {
    track.is_down(Some(&node(on)), at(s), |_| RunEnd { at: at(s), failed: true });
    track.runs(&node(on), at(s));
}

#[test]
fn a_failure_loop_is_one_period_until_a_run_outlasts_the_others() {
    let mut track = UptimeTracker::default();
    for s in [0, 100, 102] {
        restart(&mut track, "a", s);
        assert_eq!(track.period(at(s + 1)), Some(period(Some("a"), 1, true)));
    }
    for s in [104, 106, 108] {
        restart(&mut track, "a", s);
        track.runs(&node("a"), at(s + 1));
        assert_eq!(track.period(at(s + 1)), Some(period(None, s - 103, true)));
        assert_eq!(track.on_trial(), Some(&node("a")));
    }
    let mut moved = track.clone();
    restart(&mut moved, "b", 110);
    assert_eq!(moved.on_trial(), None, "it never failed there");
    track.runs(&node("a"), at(113));
    assert_eq!((track.period(at(113)), track.on_trial()), (Some(period(Some("a"), 5, true)), None));
    restart(&mut track, "a", 200);
    assert_eq!(track.on_trial(), None, "a long run ends the loop");
}

#[test]
fn restored_period_continues_only_if_the_group_kept_running() {
    let mut kept = UptimeTracker::default();
    kept.restore(period(Some("a"), 7200, true), at(10));
    let mut gone = kept.clone();
    assert!(kept.runs(&node("a"), at(20)));
    assert_eq!(kept.period(at(20)), Some(period(Some("a"), 7210, true)));
    gone.is_down(None, at(20), |_| RunEnd { at: at(0), failed: false });
    assert_eq!(gone.period(at(25)), Some(period(None, 5, false)));
}

#[test]
fn more_accurate_period_of_a_peer_is_adopted() {
    let mut track = UptimeTracker::default();
    track.runs(&node("b"), at(0));
    for (theirs, believed) in [
        (period(None, 50, true), false),
        (period(Some("b"), 5, false), false),
        (period(Some("b"), 60, false), true),
        (period(Some("b"), 9000, true), true),
        (period(Some("b"), 8999, true), false),
        (period(Some("b"), 9999, false), false),
        (period(Some("b"), 3, true), true),
    ] {
        track.merge(theirs.clone(), at(10));
        assert_eq!(track.period(at(10)).as_ref() == Some(&theirs), believed, "{theirs:?}");
    }
}
