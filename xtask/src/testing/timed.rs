//! `cargo xtask timed COMMAND...`: runs a command, and prints the processor time of all that it
//! started.
//!
//! The usual `wait4` would miss most of it: the kernel does not add the time of a killed PID
//! namespace to any parent. An inherited performance counter follows every descendant. It is opened
//! here, and not by the runner, because it would not survive `sudo`.

use anyhow::{Context, Result, bail};
use perf_event::events::Software;
use perf_event::{Builder, Counter};
use std::process::{Command, ExitCode};
use std::time::Duration;

/// Precedes the processor time, in nanoseconds.
const MARK: &str = "xtask: processor time in ns: ";

/// Runs the command. Where the kernel refuses the counter, no time is printed.
///
/// # Errors
/// The command does not start.
pub fn main(arguments: &[String]) -> Result<ExitCode> {
    let Some((program, arguments)) = arguments.split_first() else {
        bail!("usage: cargo xtask timed COMMAND...")
    };
    let counter = count_descendants();
    let status = Command::new(program)
        .args(arguments)
        .status()
        .with_context(|| format!("cannot run {program}"))?;

    if let Ok(nanoseconds) = counter.and_then(|mut counter| counter.read()) {
        println!("\n{MARK}{nanoseconds}");
    }
    if status.success() {
        return Ok(ExitCode::SUCCESS);
    }
    if status.code().is_none() {
        println!("{program} ended with {status}");
    }
    Ok(ExitCode::FAILURE)
}

fn count_descendants() -> std::io::Result<Counter> {
    let mut builder = Builder::new().kind(Software::TASK_CLOCK);
    builder.inherit(true);
    let mut counter = builder.build()?;
    counter.enable()?;
    Ok(counter)
}

/// Returns the processor time that a line of this task's output reports.
pub fn reported_in(line: &str) -> Option<Duration> {
    let nanoseconds = line.strip_prefix(MARK)?.parse().ok()?;
    Some(Duration::from_nanos(nanoseconds))
}
