//! The arguments of `systole rehearse`, `plan` and `replay`. The program `systole-rehearse` carries
//! these commands out, so that `systole` builds without the simulator.

use super::output;
use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use std::convert::Infallible;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

const PROGRAM: &str = "systole-rehearse";

/// The exit status if nothing could be simulated or replayed.
pub const NOT_SIMULATED: u8 = 2;

/// Explains the fault names that do not explain themselves.
const FAULT_NAMES: &str = "\
Fault names (`systole plan` lists all of them for your configuration):
  pause       The daemon hangs, while the kernel and the services keep running
  freeze      The whole node is frozen, as during a VM snapshot or migration
  kill-heart  The daemon's heart process, which sends the heartbeats, is killed
  kill-hands  The daemon's hands process, which starts and stops services, is killed
  kill-both   Both processes are killed, and the services keep running";

/// The arguments of `systole rehearse`.
#[derive(Debug, Args)]
#[command(after_help = FAULT_NAMES)]
pub struct RehearseArgs {
    /// Show every pair of faults, not only the worst ten
    #[arg(long)]
    pub pairs: bool,
    /// Simulate only the single faults whose name contains WORD
    #[arg(long, value_name = "WORD", conflicts_with = "pairs")]
    pub fault: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value = "human")]
    pub format: RehearsalFormat,
}

/// The output format of `rehearse` and `plan`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RehearsalFormat {
    /// Text and tables
    Human,
    /// One JSON object
    Json,
}

/// The arguments of `systole plan`.
#[derive(Debug, Args)]
#[command(after_help = FAULT_NAMES)]
pub struct PlanArgs {
    /// The fault or action to simulate, such as `power-cut NODE`, `standby NODE` or
    /// `unplug NODE eth0 and after 5 kill-heart NODE`; omit it to list all
    pub words: Vec<String>,
    /// Show what would change with the configuration in DIR
    #[arg(long, value_name = "DIR", conflicts_with = "words")]
    pub against: Option<PathBuf>,
    /// Output format
    #[arg(long, value_enum, default_value = "human")]
    pub format: RehearsalFormat,
}

/// The arguments of `systole replay`.
#[derive(Debug, Args)]
pub struct ReplayArgs {
    /// A recording written by `systoled --record`
    pub file: PathBuf,
}

/// Replaces this process with `systole-rehearse`, which gets the same arguments.
pub(super) fn run() -> ExitCode {
    let Err(error) = execute();
    output::fail(NOT_SIMULATED, error)
}

fn execute() -> Result<Infallible> {
    let own = std::env::current_exe().context("cannot find this program; mount /proc")?;
    // Cargo puts the programs side by side. A package keeps this one out of the search path.
    let beside = own.with_file_name(PROGRAM);
    let program = if beside.exists() {
        beside
    } else {
        let prefix = own.ancestors().nth(2).unwrap_or("/".as_ref());
        prefix.join("lib/systole").join(PROGRAM)
    };

    let error = Command::new(&program)
        .args(std::env::args_os().skip(1))
        .exec();
    anyhow::bail!(
        "cannot run {}: {error}. Install Systole again; in a clone, run `cargo build --package systole`",
        program.display()
    )
}
