//! Tests resuming from a results file, and the median.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

fn record(run: u32, error: Option<&str>) -> RunRecord {
    let case =
        BenchmarkCase { scenario: "power-cut".into(), profile: TimerProfile::Fast, peer: ProductKind::SystoleWarm };
    let values = if error.is_some() { BTreeMap::new() } else { BTreeMap::from([("outage_s".to_owned(), 0.25)]) };
    RunRecord { case, run, at: 1, version: "x".into(), load: 0.5, values, error: error.map(str::to_owned) }
}

#[test]
fn records_are_reloaded_and_failed_runs_do_not_count() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("results.jsonl");
    let mut results = ResultsFile::open(&path).unwrap();
    results.add(record(1, None)).unwrap();
    results.add(record(2, Some("no pair"))).unwrap();
    let again = ResultsFile::open(&path).unwrap();
    assert_eq!(again.records, [record(1, None), record(2, Some("no pair"))]);
    assert_eq!(again.done(&record(1, None).case), 1);
}

#[test]
fn the_median_of_two_lies_between_them() {
    assert_eq!(median(&[]), None);
    assert_eq!(median(&[3.0]), Some(3.0));
    assert_eq!(median(&[1.0, 2.0]), Some(1.5));
    assert_eq!(median(&[1.0, 2.0, 9.0]), Some(2.0));
}

#[test]
fn an_unstable_product_counts_as_measured() {
    let directory = tempfile::tempdir().unwrap();
    let mut results = ResultsFile::open(&directory.path().join("results.jsonl")).unwrap();
    let values = BTreeMap::from([(UNSTABLE.to_owned(), 180.0)]);
    results.add(RunRecord { values, ..record(1, Some("the pair did not settle")) }).unwrap();
    assert_eq!(results.done(&record(1, None).case), 1);
}

#[test]
fn a_line_cut_off_by_a_kill_is_dropped_and_the_next_one_starts_clean() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("results.jsonl");
    ResultsFile::open(&path).unwrap().add(record(1, None)).unwrap();
    let whole = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, format!("{whole}{{\"scenario\":\"pow")).unwrap();
    ResultsFile::open(&path).unwrap().add(record(2, None)).unwrap();
    assert_eq!(ResultsFile::open(&path).unwrap().records.len(), 2);
}

#[test]
fn a_foreign_file_is_refused_by_its_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("results.jsonl");
    std::fs::write(&path, "{}\n").unwrap();
    let error = format!("{:#}", ResultsFile::open(&path).unwrap_err());
    assert!(error.contains("line 1"), "{error}");
}
