//! Tests of the adaptive failure timeout.
#![allow(clippy::unwrap_used)]

use super::{FastDead, LEARNING_PERIOD_S, ObservedGaps};
use crate::Timing;
use std::time::Duration;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn timing(keepalive: u64, deadtime: u64) -> Timing {
    Timing::new(ms(keepalive), ms(deadtime / 2), ms(deadtime), ms(deadtime * 2)).unwrap()
}

fn worst(worst_ms: u64) -> ObservedGaps {
    ObservedGaps { worst_ms, for_s: LEARNING_PERIOD_S, probe_gap_ms: 0 }
}

#[test]
fn timeout_is_the_minimum_unless_keepalive_is_long() {
    assert_eq!(timing(200, 10_000).adaptive_timeout(worst(210), 0.0), Some(ms(800)));
    assert_eq!(timing(50, 1000).adaptive_timeout(worst(60), 0.0), Some(ms(250)));
    assert_eq!(timing(2000, 10_000).adaptive_timeout(worst(2050), 0.0), Some(ms(3005)));
    let own = timing(200, 10_000).with_fastdead(FastDead::AtLeast(ms(400)));
    assert_eq!(own.adaptive_timeout(worst(210), 0.0), Some(ms(400)));
}

#[test]
fn timeout_allows_half_a_second_for_a_reply() {
    for keepalive in [200, 400, 1000, 2000] {
        let timing = timing(keepalive, 10_000);
        let early = timing.adaptive_timeout(worst(keepalive), 0.0).unwrap();
        assert!(early >= timing.suspicion_timeout() + ms(500), "{keepalive} ms: {early:?}");
    }
}

#[test]
fn twice_the_worst_stall_is_survived_and_never_more_than_deadtime_is_waited() {
    // Heartbeats were at most one second late, so a stall of two seconds is tolerated.
    assert_eq!(timing(200, 10_000).adaptive_timeout(worst(1200), 0.0), Some(ms(2200)));
    assert_eq!(timing(200, 10_000).adaptive_timeout(worst(5100), 0.0), None);
    assert_eq!(timing(200, 700).adaptive_timeout(worst(210), 0.0), None, "the floor is above deadtime");
}

#[test]
fn no_adaptive_timeout_while_learning_or_disabled() {
    let day = ObservedGaps { worst_ms: 210, for_s: LEARNING_PERIOD_S - 1, probe_gap_ms: 0 };
    assert_eq!(timing(200, 10_000).adaptive_timeout(day, 0.0), None);
    assert_eq!(timing(200, 10_000).adaptive_timeout(ObservedGaps::default(), 0.0), None);
    assert_eq!(timing(200, 10_000).with_fastdead(FastDead::Off).adaptive_timeout(worst(210), 0.0), None);
}

#[test]
fn packet_loss_increases_the_number_of_probes() {
    let timing = timing(200, 10_000);
    assert_eq!(timing.probes(0.0), 3);
    assert_eq!(timing.probes(0.0001), 3);
    let few = timing.probes(0.1);
    let many = timing.probes(0.5);
    assert!(few > 10 && many > few * 3, "{few} {many}");
    assert_eq!(timing.probes(1.0), 250);
    assert!(timing.adaptive_timeout(worst(210), 0.5) > timing.adaptive_timeout(worst(210), 0.1));
}

#[test]
fn a_deadtime_far_off_gets_a_proposal_and_a_good_one_none() {
    assert_eq!(timing(200, 10_000).better_deadtime(worst(210)), Some(ms(1000)));
    assert_eq!(timing(200, 2000).better_deadtime(worst(210)), None);
    assert_eq!(timing(200, 2000).better_deadtime(worst(1500)), Some(ms(4500)));
    assert_eq!(timing(200, 10_000).better_deadtime(ObservedGaps::default()), None);
}
