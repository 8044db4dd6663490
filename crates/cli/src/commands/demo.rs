//! `systole demo`: options, signal handling and exit status. See systole-lab for the demo itself.

use clap::Args;
use std::process::ExitCode;
use systole_lab::{DemoOptions, Interrupted, StopSignal};

/// The conventional exit status after Ctrl-C.
const INTERRUPTED: u8 = 130;

/// Arguments of `systole demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Keep the demo cluster running until Ctrl-C, and print commands to try
    #[arg(long)]
    keep: bool,
}

/// Runs `systole demo`.
pub fn run(arguments: &DemoArgs) -> ExitCode {
    match demonstrate(arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) if error.is::<Interrupted>() => {
            eprintln!("systole demo: interrupted; everything was cleaned up");
            ExitCode::from(INTERRUPTED)
        }
        Err(error) => {
            eprintln!("systole demo: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn demonstrate(arguments: &DemoArgs) -> anyhow::Result<bool> {
    let stop = StopSignal::on_signals()?;
    let program = std::env::current_exe()?;
    systole_lab::demo(
        &DemoOptions {
            keep: arguments.keep,
            program,
        },
        &stop,
    )
}
