//! Tests the selection, order and estimated duration of the cases.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use std::path::PathBuf;

fn options(short: bool, only: &[&str]) -> FailoverOptions {
    FailoverOptions {
        program: PathBuf::new(),
        short,
        only: only.iter().map(|word| (*word).to_owned()).collect(),
        runs: None,
        results: PathBuf::new(),
        document: PathBuf::new(),
        report_only: false,
    }
}

#[test]
fn filters_of_one_kind_add_and_of_two_kinds_intersect() {
    let plan = plan(&options(false, &["systole", "heartbeat", "fast", "power-cut"])).unwrap();
    let cases: Vec<(ProductKind, TimerProfile)> = plan.iter().map(|p| (p.case.peer, p.case.profile)).collect();
    assert_eq!(cases, [(ProductKind::Systole, TimerProfile::Fast), (ProductKind::Heartbeat, TimerProfile::Fast)]);
}

#[test]
fn timed_cases_run_alone_and_start_each_set_up_once() {
    let plan = plan(&options(false, &[])).unwrap();
    let (lab_count, timed) = stages(&plan, 2).next().unwrap();
    assert_eq!(lab_count, 1);
    assert!(timed.iter().any(|planned| planned.scenario.name == "power-cut"));
    let mut seen: Vec<PairSetup> = Vec::new();
    for planned in timed {
        if seen.last() != Some(&planned.setup) {
            assert!(!seen.contains(&planned.setup), "{:?} is set up twice", planned.setup);
            seen.push(planned.setup);
        }
    }
    let mut later = stages(&plan, 2).skip(1).flat_map(|(_, stage)| stage);
    assert!(later.all(|planned| planned.parallelism() != Parallelism::Alone));
}

#[test]
fn parallel_cases_run_by_profile_with_the_same_scenario_for_all_products() {
    let plan = plan(&options(false, &["stopped-5", "loss-20"])).unwrap();
    let found: Vec<_> = stages(&plan, 2).collect();
    assert_eq!(found.iter().map(|(lab_count, _)| *lab_count).collect::<Vec<_>>(), [5, 5, 2]);
    let (_, default) = found[1];
    let mut waiting: Vec<&PlannedCase> = default.iter().collect();
    let first: Vec<&PlannedCase> = (0..4).map(|_| next(&mut waiting, None).unwrap()).collect();
    assert_eq!(
        first.iter().map(|planned| planned.setup.peer).collect::<Vec<_>>(),
        [ProductKind::Systole, ProductKind::Heartbeat, ProductKind::Keepalived, ProductKind::Pacemaker]
    );
    assert!(first.iter().all(|planned| planned.scenario.name == "stopped-5"));
    // Each worker is given a case with the set-up that it already has, whichever worker finishes first.
    for planned in first.iter().rev() {
        let second = next(&mut waiting, Some(planned.setup)).unwrap();
        assert_eq!((second.setup, second.scenario.name), (planned.setup, "loss-20"));
    }
    assert!(next(&mut waiting, None).is_none());
}

#[test]
fn an_idle_worker_takes_cases_of_another_set_up() {
    let plan = plan(&options(false, &["default", "keepalived", "heartbeat", "stopped-5"])).unwrap();
    let mut waiting: Vec<&PlannedCase> = plan.iter().collect();
    let own = next(&mut waiting, Some(plan[1].setup)).unwrap();
    assert_eq!(own.setup.peer, ProductKind::Keepalived);
    assert_eq!(next(&mut waiting, Some(own.setup)).unwrap().setup.peer, ProductKind::Heartbeat);
}

#[test]
fn a_fast_profile_has_a_core_for_each_lab() {
    assert_eq!(
        [1, 2, 4, 64].map(|cores| parallel_labs(Parallelism::Others, Some(TimerProfile::Fast), cores)),
        [1, 2, 4, 5]
    );
    assert_eq!(
        [1, 2, 4, 64].map(|cores| parallel_labs(Parallelism::Others, Some(TimerProfile::Default), cores)),
        [2, 5, 5, 5]
    );
    assert_eq!(parallel_labs(Parallelism::Alone, None, 64), 1);
}

#[test]
fn estimate_accounts_for_parallel_labs_and_the_longest_case() {
    let directory = tempfile::tempdir().unwrap();
    let results = ResultsFile::open(&directory.path().join("none.jsonl")).unwrap();
    let one = plan(&options(false, &["default", "systole", "one-way"])).unwrap();
    let three = plan(&options(false, &["default", "systole", "heartbeat", "keepalived", "one-way"])).unwrap();
    assert_eq!(minutes(&one, &results, 2), minutes(&three, &results, 2));
    let timed = plan(&options(false, &["default", "systole", "heartbeat", "keepalived", "planned"])).unwrap();
    assert_eq!(minutes(&timed, &results, 1), minutes(&timed, &results, 64));
}

#[test]
fn the_whole_takes_below_two_hours_on_two_cores() {
    let directory = tempfile::tempdir().unwrap();
    let results = ResultsFile::open(&directory.path().join("none.jsonl")).unwrap();
    let minutes = minutes(&plan(&options(false, &[])).unwrap(), &results, 2);
    assert!((60..120).contains(&minutes), "{minutes} min");
}

#[test]
fn two_link_scenarios_skip_products_without_serial_support() {
    let error = plan(&options(false, &["keepalived", "loss-20-all"])).unwrap_err();
    assert!(error.to_string().contains("nothing to run"), "{error}");
}

#[test]
fn unknown_filter_lists_the_valid_names() {
    let error = plan(&options(false, &["pwoer-cut"])).unwrap_err().to_string();
    assert!(error.contains("pwoer-cut") && error.contains("power-cut"), "{error}");
}

#[test]
fn short_idle_selects_only_the_published_idle_cases() {
    let plan = plan(&options(true, &["idle"])).unwrap();
    let cases: Vec<_> = plan.iter().map(|planned| (planned.case.peer, planned.case.profile)).collect();
    assert_eq!(
        cases,
        [
            (ProductKind::Systole, TimerProfile::Default),
            (ProductKind::SystoleWarm, TimerProfile::Fast),
            (ProductKind::Keepalived, TimerProfile::Default),
            (ProductKind::Keepalived, TimerProfile::Fast),
            (ProductKind::Pacemaker, TimerProfile::Default)
        ]
    );
}

#[test]
fn the_short_comparison_uses_one_link_and_is_estimated_at_nine_minutes_at_most() {
    let directory = tempfile::tempdir().unwrap();
    let results = ResultsFile::open(&directory.path().join("none.jsonl")).unwrap();
    let plan = plan(&options(true, &[])).unwrap();
    assert_eq!(plan.len(), 3 * 6 + 2 * 2);
    assert!(plan.iter().all(|planned| !planned.setup.serial));
    let minutes = minutes(&plan, &results, 2);
    assert!(minutes <= 9, "{minutes} min");
}
