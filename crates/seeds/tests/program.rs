//! Runs the program `systole-sim`. Cargo builds it for this test, and `.ci/run` uses that build.

use std::io::Result;
use std::process::{Command, Output};

fn simulator(arguments: &[&str]) -> Result<Output> {
    Command::new(env!("CARGO_BIN_EXE_systole-sim"))
        .args(arguments)
        .output()
}

#[test]
fn a_seed_gives_the_same_report_in_every_process() -> Result<()> {
    let first = simulator(&["run", "--seed", "1", "--verbose"])?;
    let report = String::from_utf8_lossy(&first.stdout);
    assert!(report.contains("seed 1: no invariant broken"), "{report}");
    assert!(first.status.success());
    assert!(first == simulator(&["run", "--seed", "1", "--verbose"])?);
    Ok(())
}

#[test]
fn a_misspelt_kind_is_refused_instead_of_running_the_default() -> Result<()> {
    let output = simulator(&["hunt", "--seeds", "1", "--dta"])?;
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    Ok(())
}

#[test]
fn a_check_runs_its_range_and_names_the_first_seed() -> Result<()> {
    let output = simulator(&["check", "--harmless", "--seeds", "2", "--from", "7"])?;
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.starts_with("harmless: 2 seeds from 7,"), "{report}");
    assert!(output.status.success(), "{report}");
    Ok(())
}
