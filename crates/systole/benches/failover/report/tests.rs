//! Tests that the report shows only what was measured.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::comparison::results::BenchmarkCase;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tempfile::TempDir;

fn results(directory: &TempDir, outages: &[f64]) -> ResultsFile {
    let mut results = ResultsFile::open(&directory.path().join("results.jsonl")).unwrap();
    for (run, outage) in (1..).zip(outages) {
        let case =
            BenchmarkCase { scenario: "power-cut".into(), profile: TimerProfile::Fast, peer: ProductKind::SystoleWarm };
        let values = BTreeMap::from([("outage_s".to_owned(), *outage), ("two_s".to_owned(), 0.0)]);
        results.add(RunRecord { case, run, at: 0, version: "v".into(), load: 0.0, values, error: None }).unwrap();
    }
    results
}

#[test]
fn without_runs_there_is_no_table() {
    let directory = tempfile::tempdir().unwrap();
    let text = tables(&results(&directory, &[]));
    assert!(!text.contains('|'), "{text}");
}

#[test]
fn a_table_shows_median_and_range_of_the_measured_products_only() {
    let directory = tempfile::tempdir().unwrap();
    let text = table(TimerProfile::Fast, &results(&directory, &[0.018, 0.5, 0.019]));
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(
        lines,
        [
            "| what | Systole, warm Apache |",
            "| --- | --- |",
            "| power failure of the active node | outage 0.019 (0.018 to 0.500) |"
        ]
    );
}

#[test]
fn parallel_runs_are_marked_and_report_their_own_load() {
    let directory = tempfile::tempdir().unwrap();
    let mut results = results(&directory, &[0.020]);
    let mut record = results.records[0].clone();
    record.case.scenario = "silent".into();
    record.load = 1.5;
    results.add(record).unwrap();
    let text = tables(&results);
    assert!(text.contains("| switch port drops all traffic, then recovers \u{2225} |"), "{text}");
    assert!(text.contains("| power failure of the active node |"), "{text}");
    assert!(text.contains("up to 5 labs at once") || plan::cores() == 1, "{text}");
    assert!(text.contains("All others: one at a time (load average 0.00 in the median, 0.00 at most)"), "{text}");
    assert!(text.contains("(load average 1.50 in the median, 1.50 at most). All others"), "{text}");
}

#[test]
fn cases_without_results_are_listed() {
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
    assert!(text.ends_with("\n- Systole, warm Apache, fast: switchover: not run yet\n"), "{text}");
    assert!(!text.contains("power failure"), "{text}");
}
