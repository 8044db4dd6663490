//! Measures how the cost of `systole rehearse` grows with the number of groups. The results are only
//! printed, not asserted. Set `SYSTOLE_PROGRAM` to the path of an optimised build.
#![allow(clippy::unwrap_used)]

use serde_json::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

const HA_CF: &str = "#@ profile default\nbcast eth0\nauto_failback off\nnode alpha beta\n";
/// The clock ticks per second in /proc.
const TICKS: f64 = 100.0;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

fn program() -> PathBuf {
    if let Some(measured) = std::env::var_os("SYSTOLE_PROGRAM") {
        return measured.into();
    }
    systole_lab::built_program("systole")
}

fn configure(directory: &Path, groups: u8) {
    let lines: Vec<_> = (1..=groups)
        .map(|group| format!("alpha IPaddr2::192.0.2.{group}/24/eth0\n"))
        .collect();
    fs::write(directory.join("haresources"), lines.concat()).unwrap();
    fs::write(directory.join("ha.cf"), HA_CF).unwrap();
}

/// Returns the processor time of the children that have ended.
fn children_seconds() -> f64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap();
    let (_, fields) = stat.rsplit_once(") ").unwrap();
    let user_and_system = fields.split(' ').skip(13).take(2);
    user_and_system
        .map(|ticks| ticks.parse::<f64>().unwrap() / TICKS)
        .sum()
}

/// Returns the most memory that a process has had, or `None` once it has ended.
fn peak_mebibytes(process: &Child) -> Option<f64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap();
    let (_, rest) = status.split_once("VmHWM:")?;
    let kibibytes: f64 = rest.split_whitespace().next()?.parse().unwrap();
    Some(kibibytes / 1024.0)
}

fn measure(groups: u8) {
    let directory = tempfile::tempdir().unwrap();
    configure(directory.path(), groups);
    let output = directory.path().join("output");

    let (started, before) = (Instant::now(), children_seconds());
    let mut rehearsal = Command::new(program())
        .arg("--config-dir")
        .arg(directory.path())
        .args(["rehearse", "--format", "json"])
        .stdout(File::create(&output).unwrap())
        .spawn()
        .unwrap();
    let mut peak = 0.0;
    while rehearsal.try_wait().unwrap().is_none() {
        peak = peak_mebibytes(&rehearsal).unwrap_or(peak);
        std::thread::sleep(SAMPLE_INTERVAL);
    }
    assert!(rehearsal.wait().unwrap().success());
    let (elapsed, processor) = (started.elapsed(), children_seconds() - before);

    let result: Value = serde_json::from_slice(&fs::read(output).unwrap()).unwrap();
    let faults = result["faults"].as_array().unwrap().len();
    let pairs = result["pairs"]["count"].as_u64().unwrap();
    let situations = faults as u64 + pairs;
    println!("{groups} groups: {situations} situations ({faults} faults, {pairs} pairs)");
    println!(
        "  {elapsed:.1?}, processor {processor:.1} s ({:.2} ms for each situation and group), peak memory {peak:.1} MiB",
        1000.0 * processor / situations as f64 / f64::from(groups)
    );
}

#[test]
#[ignore = "make bench-lab"]
fn rehearsal_of_one_group_and_of_ten() {
    measure(1);
    measure(10);
}
