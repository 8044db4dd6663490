//! The program `systole-rehearse`, which `systole` executes for its commands `rehearse`, `plan` and
//! `replay`. Only these need the simulator and the deserialisers of the core, which are slow to
//! compile.
#![forbid(unsafe_code)]

// Print macros that survive a closed pipe.
#[cfg(not(test))]
#[macro_use]
extern crate systole_host;

mod cluster;
mod json;
mod plan;
mod progress;
mod rehearsal;
mod table;
#[cfg(test)]
mod tests;

use anyhow::{Result, bail};
use clap::{Parser, Subcommand};
use cluster::start_cluster;
use progress::ProgressLine;
use rehearsal::rehearse;
use std::process::ExitCode;
use systole_cli::commands::rehearse::{
    NOT_SIMULATED, PlanArgs, RehearsalFormat, RehearseArgs, ReplayArgs,
};
use systole_cli::commands::{directories, output};
use systole_host::paths::Paths;

/// Carry out the commands of systole that simulate
#[derive(Debug, Parser)]
#[command(version = systole_protocol::VERSION, infer_subcommands = true)]
struct CommandLine {
    #[command(flatten)]
    paths: systoled::options::PathOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Plan(PlanArgs),
    Rehearse(RehearseArgs),
    Replay(ReplayArgs),
}

/// Runs the command on the command line.
pub fn main() -> ExitCode {
    let CommandLine { paths, command } = CommandLine::parse();
    let paths = directories::of_daemon(paths.into());
    let (name, result) = match command {
        Command::Plan(arguments) => ("plan", plan::run(&arguments, &paths)),
        Command::Rehearse(arguments) => ("rehearse", run_rehearsal(&arguments, &paths)),
        Command::Replay(arguments) => {
            return systole_recording::main(&arguments.file, systole_protocol::VERSION);
        }
    };

    match result {
        Ok(text) => output::print(&text, 0),
        Err(error) => {
            eprintln!("systole {name}: {error:#}");
            ExitCode::from(NOT_SIMULATED)
        }
    }
}

/// Returns the output of `systole rehearse`.
fn run_rehearsal(arguments: &RehearseArgs, paths: &Paths) -> Result<String> {
    let fault = arguments.fault.as_deref();
    let word = fault.unwrap_or_default();
    let rehearsal = rehearse(
        start_cluster(paths, word)?,
        fault,
        &ProgressLine::on_stderr(),
    );
    if rehearsal.results.is_empty() {
        bail!("no fault name contains `{word}`; run `systole plan` to list the faults");
    }

    Ok(match arguments.format {
        RehearsalFormat::Human => table::page(&rehearsal, arguments.pairs),
        RehearsalFormat::Json => json::text(&rehearsal, arguments.pairs),
    })
}
