//! Runs `systole demo` to completion, and interrupts it. See `make bench` for limits on the
//! outages.
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

fn command(tmp: &Path) -> Command {
    ["apache2", "nft"]
        .into_iter()
        .for_each(systole_lab::require_program);
    let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
    command.arg("demo").env("TMPDIR", tmp);
    command
}

/// Starts the demo and reads on until it prints `line`.
fn demo(tmp: &Path, line: &str) -> Child {
    let mut child = command(tmp).stdout(Stdio::piped()).spawn().unwrap();
    let mut out = BufReader::new(child.stdout.as_mut().unwrap());
    let mut seen = String::new();
    while !seen.contains(line) {
        assert_ne!(
            out.read_line(&mut seen).unwrap(),
            0,
            "it ended before {line:?}:\n{seen}"
        );
    }
    child
}

/// Returns the processes of this demo: those that refer to `tmp` in their arguments, mounts or
/// standard output.
fn left(tmp: &Path) -> Vec<String> {
    let tmp = tmp.to_str().unwrap();
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let line = std::fs::read_to_string(entry.path().join("cmdline")).unwrap_or_default();
        let mounts = std::fs::read_to_string(entry.path().join("mounts")).unwrap_or_default();
        let maps = std::fs::read_link(entry.path().join("fd/1")).unwrap_or_default();
        if line.contains(tmp) || mounts.contains(tmp) || maps.to_string_lossy().contains(tmp) {
            found.push(line.replace('\0', " "));
        }
    }
    found
}

/// Parses the final table: step, description, outage, Systole's and Apache's shares of it,
/// split-brain time, usual time and verdict.
fn table(out: &str) -> Vec<[&str; 8]> {
    let rows = out
        .lines()
        .skip_while(|line| !line.starts_with("----  "))
        .skip(1)
        .take_while(|line| !line.is_empty());
    let cells = rows.map(|row| {
        row.split("  ")
            .map(str::trim)
            .filter(|cell| !cell.is_empty())
            .collect::<Vec<_>>()
    });
    cells.map(|cells| cells.try_into().unwrap()).collect()
}

/// Returns what one step has printed, which ends with the daemons' logs if it has failed.
fn output_of_step<'a>(out: &'a str, step: &str) -> &'a str {
    let (_, rest) = out.split_once(&format!("\nStep {step}: ")).unwrap();
    rest.split_once("\nStep ").map_or(rest, |(own, _)| own)
}

#[test]
fn every_step_of_the_tutorial_works() {
    let _turn = systole_lab::TestPermit::take();
    let tmp = tempfile::tempdir().unwrap();
    let done = command(tmp.path()).output().unwrap();
    let out = [done.stdout, done.stderr]
        .map(|bytes| String::from_utf8(bytes).unwrap())
        .concat();
    let rows = table(&out);
    let mut steps: Vec<u32> = rows
        .iter()
        .map(|[step, ..]| step.parse().unwrap())
        .collect();
    steps.dedup();
    assert_eq!(steps, Vec::from_iter(1..=14), "{out}");
    for &[step, what, _, _, apache, split_brain, _, verdict] in &rows {
        let out = output_of_step(&out, step);
        assert_eq!(verdict, "PASS", "{what}\n{out}");
        assert!(matches!(split_brain, "0 s" | "-"), "{what}\n{out}");
        // A daemon that was only frozen may get the group back with its Apache still running.
        let starts_apache = what.starts_with("failback") && !what.ends_with("daemon resumes");
        assert!(apache != "0 s" || !starts_apache, "{what}\n{out}");
    }
    assert_eq!(done.status.code(), Some(0), "{out}");
    assert_eq!(std::fs::read_dir(tmp.path()).unwrap().count(), 0);
    assert_eq!(left(tmp.path()), Vec::<String>::new());
}

#[test]
fn an_interrupted_demo_leaves_nothing() {
    let _turn = systole_lab::TestPermit::take();
    for (signal, line) in [
        (Signal::INT, "Two machines"),
        (Signal::TERM, "Step 1"),
        (Signal::INT, "Step 3"),
    ] {
        let tmp = tempfile::tempdir().unwrap();
        let mut child = demo(tmp.path(), line);
        kill_process(
            Pid::from_raw(i32::try_from(child.id()).unwrap()).unwrap(),
            signal,
        )
        .unwrap();
        // The demo's output pipe stays open until the demo exits, as a terminal would.
        let status = child.wait().unwrap();
        assert_eq!(status.code(), Some(130), "{signal:?} at {line}");
        assert_eq!(
            std::fs::read_dir(tmp.path()).unwrap().count(),
            0,
            "{signal:?} at {line}"
        );
        assert_eq!(
            left(tmp.path()),
            Vec::<String>::new(),
            "{signal:?} at {line}"
        );
    }
}
