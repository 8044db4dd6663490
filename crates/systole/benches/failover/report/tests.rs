//! Tests of `report`: nothing unmeasured looks measured, and a missed bar says so.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::comparison::results::Case;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tempfile::TempDir;

fn results(directory: &TempDir, outages: &[f64]) -> Results {
    results_of("power-cut", directory, outages)
}

fn results_of(scenario: &str, directory: &TempDir, outages: &[f64]) -> Results {
    let mut results = Results::open(&directory.path().join("results.jsonl")).unwrap();
    for (run, outage) in (1..).zip(outages) {
        let case = Case { scenario: scenario.into(), profile: Profile::Fast, peer: Peer::SystoleWarm };
        let values = BTreeMap::from([("outage_s".to_owned(), *outage), ("two_s".to_owned(), 0.0)]);
        results.add(Record { case, run, at: 0, version: "v".into(), load: 0.0, values, error: None }).unwrap();
    }
    results
}

fn verdict(text: &str) -> &str {
    text.lines().find(|line| line.starts_with("| power cut, fastest, warm ")).unwrap()
}

#[test]
fn without_runs_no_figure_stands_anywhere() {
    let directory = tempfile::tempdir().unwrap();
    let text = tables(&results(&directory, &[]));
    assert_eq!(text.matches("not measured").count(), BARS.len());
    assert!(!text.contains("reached"), "{text}");
}

#[test]
fn the_median_decides_and_a_missed_bar_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let reached = tables(&results_of("power-cut-fastest", &directory, &[0.018, 0.019, 0.5]));
    assert!(verdict(&reached).contains("0.019 (0.018 to 0.500) s (3 runs) | reached"), "{reached}");
    let directory = tempfile::tempdir().unwrap();
    let missed = tables(&results_of("power-cut-fastest", &directory, &[0.030]));
    assert!(verdict(&missed).contains("**MISSED** by 0.010"), "{missed}");
}

#[test]
fn what_ran_beside_others_is_marked_and_each_kind_has_its_own_load() {
    let directory = tempfile::tempdir().unwrap();
    let mut results = results(&directory, &[0.020]);
    let mut record = results.records[0].clone();
    (record.case.scenario, record.load) = ("silent".into(), 1.5);
    results.add(record).unwrap();
    let text = tables(&results);
    assert!(text.contains("| switch silent, carrier stays, and heals \u{2225} |"), "{text}");
    assert!(text.contains("| power cut of the owner |"), "{text}");
    assert!(text.contains("up to 5 labs at once") || plan::cores() == 1, "{text}");
    assert!(text.contains("All others: one at a time (load average 0.00 in the median, 0.00 at most)"), "{text}");
    assert!(text.contains("(load average 1.50 in the median, 1.50 at most). All others"), "{text}");
}

#[test]
fn what_has_no_figure_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let words = ["fast", "systole-warm", "power-cut", "planned"].map(str::to_owned).to_vec();
    let options = FailoverOptions {
        program: PathBuf::new(),
        short: false,
        only: words,
        runs: None,
        results: PathBuf::new(),
        document: PathBuf::new(),
        report_only: false,
    };
    let text = missing(&plan::plan(&options).unwrap(), &results(&directory, &[0.020]));
    assert!(text.ends_with("\n- Systole, warm Apache, fast: planned move: not run yet\n"), "{text}");
    assert!(!text.contains("power cut"), "{text}");
}

#[test]
fn only_what_lies_between_the_markers_changes() {
    let old = format!("before\n{BEGIN}\nold\n{END}\nafter\n");
    assert_eq!(between(&old, "new\n").unwrap(), format!("before\n{BEGIN}\nnew\n{END}\nafter\n"));
    assert!(between("no markers", "new").is_err());
}
