//! The Systole daemon. One executable runs the heart process, the hands process, or a witness.
//!
//! The heart process starts the hands process from its own executable, so both always have the same
//! version and share their code pages.
//!
//! [`start`] loads the configuration and runs a node or a [`witness`]. The command-line [`options`]
//! and the rendering of [`diagnostics`] are shared with the `systole` commands.
#![forbid(unsafe_code)]

// Print macros that survive a closed pipe. Tests keep the standard ones, whose output the harness
// captures.
#[cfg(not(test))]
#[macro_use]
extern crate systole_host;

pub mod diagnostics;
pub mod options;
pub mod start;
pub mod witness;

use std::process::ExitCode;

/// Runs the process that the command line selects.
pub fn main() -> ExitCode {
    if std::env::args_os().skip(1).eq(["hands"]) {
        systole_hands::main()
    } else {
        start::main()
    }
}
