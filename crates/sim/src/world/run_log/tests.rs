//! Tests of the statistics that are computed from a run's log.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

fn stands(at: u64, holders: &[usize], servers: &[usize]) -> RunLogEntry {
    let standing = ActualPlacement { holders: holders.to_vec(), servers: servers.to_vec() };
    RunLogEntry { at, what: RunEvent::Stands { group: 0, standing } }
}

#[test]
fn outage_counts_from_the_first_service_on() {
    let noted = vec![stands(5, &[0], &[]), stands(7, &[0], &[0]), stands(20, &[], &[]), stands(30, &[1], &[1])];
    let run_log = RunLog { noted, ..RunLog::default() };
    let figures = run_log.figures(0, 50);
    assert_eq!((figures.first_ns, figures.outage_ns, figures.doubled_ns, figures.moves), (Some(7), 10, 0, 1));
    assert_eq!(figures.last, ActualPlacement { holders: vec![1], servers: vec![1] });
}

#[test]
fn split_brain_counts_until_the_end_and_is_not_a_move() {
    let noted = vec![stands(0, &[0], &[0]), stands(10, &[0, 1], &[0, 1]), stands(15, &[1], &[1]), stands(20, &[], &[])];
    let run_log = RunLog { noted: noted.clone(), ..RunLog::default() };
    let figures = run_log.figures(0, 23);
    assert_eq!((figures.outage_ns, figures.doubled_ns, figures.moves), (3, 5, 1));
    let early = RunLog { noted: noted[..2].to_vec(), ..RunLog::default() };
    assert_eq!((early.figures(0, 23).doubled_ns, early.figures(0, 23).moves), (13, 0));
}

#[test]
fn what_was_never_served_has_no_outage() {
    let run_log = RunLog { noted: vec![stands(0, &[], &[])], ..RunLog::default() };
    assert_eq!(run_log.figures(0, 9), GroupStatistics::default());
}
