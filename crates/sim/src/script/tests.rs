//! Tests of printing and parsing scripts.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::random::SeededRandom;

#[test]
fn times_may_be_relative_and_comments_are_passed_over() {
    let plan = ClusterPlan::random(&mut SeededRandom::new(1));
    let actions = read(
        "# a story\n\n1 boot ada\n+0.5 boot bob # the other one\n",
        &plan,
    )
    .unwrap();
    assert_eq!(
        actions.iter().map(|step| step.at_ms).collect::<Vec<_>>(),
        [1000, 1500]
    );
}

#[test]
fn percentage_is_read_exactly_or_refused() {
    let plan = ClusterPlan::random(&mut SeededRandom::new(1));
    let reprint = |percentage: &str| {
        read(&format!("1 loss {percentage}"), &plan).map(|actions| format_actions(&actions, &plan))
    };
    for (given, printed) in [
        ("0.5%", "0.5%"),
        ("0.50%", "0.5%"),
        ("5.00%", "5.0%"),
        ("100%", "100.0%"),
    ] {
        assert_eq!(
            reprint(given).unwrap().trim(),
            format!("1.000 loss {printed}")
        );
    }
    for given in ["0.05%", "1.005%", "0.55%", "0.+5%", "1.%"] {
        assert_eq!(
            reprint(given).unwrap_err().what,
            ScriptError::Percentage(given.into())
        );
    }
}

#[test]
fn invalid_line_is_reported_with_its_number() {
    let plan = ClusterPlan::random(&mut SeededRandom::new(1));
    for (text, message) in [
        ("1 boot zoe", "line 1: unknown node `zoe`"),
        (
            "1 boot ada\n0 boot bob",
            "line 2: time 0 is earlier than that of the previous line",
        ),
        (
            "x boot ada",
            "line 1: invalid time `x`: expected seconds, such as 2 or 0.25",
        ),
        (
            "1 freeze ada for 99999999999",
            "line 1: 99999999999 s is too long: a time must be below 1000000 s",
        ),
        (
            "1 dance ada",
            "line 1: unknown fault or wrong arguments: `dance ada`",
        ),
        (
            "1 pause ada",
            "line 1: `pause ada` needs a duration in seconds, for example `pause ada for 3`",
        ),
        (
            "1 loss 200%",
            "line 1: invalid percentage `200%`: expected a value up to 100% in steps of 0.1%, such as 20% or 0.5%",
        ),
        (
            "1 ask ada standby most",
            "line 1: invalid group selection `most`: expected all, local, foreign or failback",
        ),
        ("1", "line 1: no fault is named"),
    ] {
        assert_eq!(read(text, &plan).unwrap_err().to_string(), message);
    }
}
