//! The `systole` command. [`commands`] holds the subcommands, and [`commands::compat`] the
//! replacements for Heartbeat's tools, which run when the executable is invoked under one of their
//! names.
//!
//! It also contains the daemon, so that `systole daemon` and `systole demo` need no second
//! executable. Packages run the much smaller `systoled` executable instead.
#![forbid(unsafe_code)]

// Print macros that survive a closed pipe. Tests keep the standard ones, whose output the harness
// captures.
#[cfg(not(test))]
#[macro_use]
extern crate systole_host;

use std::process::ExitCode;

pub mod commands;

/// Runs the program that `argv[0]` names.
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let name = std::path::Path::new(&name)
        .file_name()
        .and_then(|n| n.to_str())
        .unwrap_or("systole")
        .to_owned();
    match name.as_str() {
        "systoled" => systoled::main(),
        other => commands::compat::by_name(other).unwrap_or(commands::main)(),
    }
}
