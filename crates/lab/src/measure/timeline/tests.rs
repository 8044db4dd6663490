//! Unit tests for `timeline`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

fn timeline(start: Instant, answers: &[(u64, Option<&str>)]) -> ResponseTimeline {
    let answer = |(at, who): &(u64, Option<&str>)| RequestResult {
        started_at: start + Duration::from_millis(*at),
        done: start + Duration::from_millis(*at),
        served_by: who.map(str::to_owned),
    };
    ResponseTimeline { answers: answers.iter().map(answer).collect() }
}

const A: Option<&str> = Some("a");
const B: Option<&str> = Some("b");

#[test]
fn a_gap_runs_from_good_page_to_good_page() {
    let start = Instant::now();
    let ms = |n| start + Duration::from_millis(n);
    let seen = timeline(start, &[(10, A), (20, A), (25, None), (90, None), (120, B), (125, B)]);
    let gap = seen.longest_gap(ms(0), ms(126));
    assert_eq!(
        gap,
        ResponseGap { length: Duration::from_millis(100), before: Some("a".into()), after: Some("b".into()) }
    );
    // A gap that started before the interval counts in full.
    assert_eq!(seen.longest_gap(ms(50), ms(126)).length, Duration::from_millis(100));
    // A gap that is still open counts up to the end of the interval.
    assert_eq!(
        seen.longest_gap(ms(0), ms(80)),
        ResponseGap { length: Duration::from_millis(60), before: Some("a".into()), after: None }
    );
    assert_eq!(seen.longest_gap(ms(121), ms(126)).length, Duration::from_millis(5));
    // `longest_gap_after` ignores the part of a gap before the interval, so an earlier fault's outage is not counted.
    assert_eq!(seen.longest_gap_after(ms(100), ms(126)).length, Duration::from_millis(20));
    assert_eq!(seen.failed(ms(0), ms(126)), 2);
}

#[test]
fn total_outage_ignores_short_gaps() {
    let start = Instant::now();
    let ms = |n| start + Duration::from_millis(n);
    let seen = timeline(start, &[(10, A), (100, None), (210, B), (230, B), (400, A)]);
    assert_eq!(seen.total_outage(ms(0), ms(550), Duration::from_millis(100)), Duration::from_millis(200 + 170 + 150));
    assert_eq!(seen.total_outage(ms(220), ms(300), Duration::from_millis(50)), Duration::from_millis(70));
}

#[test]
fn no_answer_at_all_is_one_gap() {
    let start = Instant::now();
    let until = start + Duration::from_secs(3);
    assert_eq!(ResponseTimeline::default().longest_gap(start, until).length, Duration::from_secs(3));
}

#[test]
fn a_move_is_from_the_last_of_the_old_to_the_first_of_the_new() {
    let start = Instant::now();
    let seen = timeline(start, &[(10, A), (20, A), (25, None), (70, B), (80, B)]);
    assert_eq!(seen.moved(start, "b"), Some(Duration::from_millis(50)));
    assert_eq!(seen.moved(start, "c"), None);
    assert_eq!(seen.moved(start + Duration::from_millis(75), "b"), Some(Duration::from_millis(60)));
}

#[test]
fn steady_needs_the_full_number_without_a_miss() {
    let start = Instant::now();
    let seen = timeline(start, &[(10, A), (20, None), (30, A), (40, A)]);
    assert!(seen.steady(start, "a", 2));
    assert!(!seen.steady(start, "a", 3));
    assert!(!seen.steady(start, "b", 1));
    assert!(!seen.steady(start + Duration::from_millis(35), "a", 2), "only what came since the moment counts");
    assert!(!seen.steady(start + Duration::from_millis(40), "a", 1));
}
