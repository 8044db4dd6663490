//! Tests of the heartbeat gap statistics.

use super::GapTracker;
use std::time::Duration;
use systole_types::Moment;
use systole_types::fastdead::ObservedGaps;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[test]
fn longest_gap_combines_persisted_and_unreported_statistics() {
    let mut gaps = GapTracker::default();
    gaps.note(ms(210), 0, ms(2000));
    assert_eq!(gaps.observed(), ObservedGaps { worst_ms: 210, for_s: 0, probe_gap_ms: 0 });
    assert_eq!(gaps.report(Moment::from_ms(20_000)), Some(ObservedGaps { worst_ms: 210, for_s: 0, probe_gap_ms: 0 }));
    gaps.remember(ObservedGaps { worst_ms: 210, for_s: 90_000, probe_gap_ms: 0 });
    gaps.note(ms(205), 0, ms(2000));
    assert_eq!(gaps.observed(), ObservedGaps { worst_ms: 210, for_s: 90_000, probe_gap_ms: 0 });
    // Seven days later, the longest gap has expired from the persisted statistics.
    gaps.remember(ObservedGaps { worst_ms: 200, for_s: 90_000, probe_gap_ms: 0 });
    assert_eq!(gaps.observed().worst_ms, 205, "not reported yet");
}

#[test]
fn a_new_worst_is_reported_soon_and_everything_else_every_ten_minutes() {
    let mut gaps = GapTracker::default();
    gaps.remember(ObservedGaps { worst_ms: 300, for_s: 90_000, probe_gap_ms: 0 });
    for second in 0..600 {
        gaps.note(ms(1000), 0, ms(2000));
        let report = gaps.report(Moment::from_ms(second * 1000));
        assert_eq!(report.is_some(), second == 10, "{second}");
        if let Some(report) = report {
            assert_eq!(report, ObservedGaps { worst_ms: 1000, for_s: 11, probe_gap_ms: 0 });
            gaps.remember(ObservedGaps { worst_ms: 1000, for_s: 90_011, probe_gap_ms: 0 });
        }
    }
    assert_eq!(
        gaps.report(Moment::from_ms(610_000)),
        Some(ObservedGaps { worst_ms: 1000, for_s: 589, probe_gap_ms: 0 })
    );
}

#[test]
fn loss_is_learnt_and_forgotten_again() {
    let mut gaps = GapTracker::default();
    for _ in 0..20_000 {
        gaps.note(ms(200), 1, ms(2000));
    }
    assert!((0.6..0.9).contains(&gaps.loss()), "expected 1.5 times a loss of 50%: {}", gaps.loss());
    for _ in 0..100_000 {
        gaps.note(ms(200), 0, ms(2000));
    }
    assert!(gaps.loss() < 0.000_01, "{}", gaps.loss());
}

#[test]
fn gap_above_half_the_timeout_is_a_near_miss() {
    let mut gaps = GapTracker::default();
    gaps.note(ms(400), 0, ms(800));
    gaps.note(ms(401), 0, ms(800));
    assert_eq!(gaps.near_misses, 1);
}
