//! Tests the weekly heartbeat gap statistics.
#![allow(clippy::unwrap_used)]

use super::{DailyGaps, add, change_keepalive, keepalive, keepalive_line, parse, text, week};
use std::time::Duration;
use systole_types::{NodeName, ObservedGaps};

fn beta() -> NodeName {
    NodeName::new("beta").unwrap()
}

fn seen(worst_ms: u64, for_s: u64) -> ObservedGaps {
    ObservedGaps { worst_ms, for_s, probe_gap_ms: 0 }
}

#[test]
fn a_week_is_the_worst_of_its_days_and_forgets_the_eighth() {
    let mut gaps = DailyGaps::new();
    for (day, worst) in (20_000..).zip([900, 300, 200, 400, 200, 200, 200, 200]) {
        add(&mut gaps, &beta(), day, seen(worst, 600));
        add(&mut gaps, &beta(), day, seen(100, 600));
    }
    assert_eq!(week(&gaps, &beta(), 20_006), seen(400, 8400), "the first day is gone already, the seventh is today");
    assert_eq!(week(&gaps, &beta(), 20_007), seen(400, 8400));
    assert_eq!(week(&gaps, &beta(), 20_010), seen(200, 4800));
    assert_eq!(week(&gaps, &beta(), 30_000), seen(0, 0));
    assert_eq!(text(&gaps).lines().count(), 7);
}

#[test]
fn what_is_written_is_read_and_one_damaged_line_makes_all_of_it_unknown() {
    let mut gaps = DailyGaps::new();
    add(&mut gaps, &beta(), 20_000, seen(900, 600));
    add(&mut gaps, &beta(), 20_001, seen(100, 600));
    let whole = text(&gaps);
    assert_eq!(parse(whole.as_bytes(), &[beta()]), gaps);
    assert_eq!(parse(whole.as_bytes(), &[]), DailyGaps::new(), "a node that is not in ha.cf");
    assert_eq!(parse(whole.replace("900", "901").as_bytes(), &[beta()]), DailyGaps::new());
    assert_eq!(parse(b"\xff\n", &[beta()]), DailyGaps::new());
}

#[test]
fn a_new_keepalive_keeps_the_lateness_and_earlier_readers_skip_its_line() {
    let slow = Duration::from_secs(2);
    let fast = Duration::from_millis(200);
    let mut gaps = DailyGaps::new();
    add(&mut gaps, &beta(), 20_000, seen(2030, 600));
    let file = keepalive_line(slow) + &text(&gaps);
    assert_eq!((keepalive(file.as_bytes()), keepalive(text(&gaps).as_bytes())), (Some(slow), None));
    assert_eq!(parse(file.as_bytes(), &[beta()]), gaps);
    change_keepalive(&mut gaps, slow, fast);
    assert_eq!(week(&gaps, &beta(), 20_000), seen(230, 600));
}
