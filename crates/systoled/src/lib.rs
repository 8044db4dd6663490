//! The Systole daemon. One executable runs the heart process, the hands process, or a witness.
//!
//! The heart process starts the hands process from its own executable, so both always have the same
//! version and share their code pages. The hands process starts its helper for a witness directory in
//! the same way.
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
use systole_drivers::witness_store::helper;

/// Runs the process that the command line selects.
pub fn main() -> ExitCode {
    match &Vec::from_iter(std::env::args_os().skip(1))[..] {
        [role] if role == "hands" => systole_hands::main(),
        [role, directory] if role == helper::ARGUMENT => helper::main(directory.as_ref()),
        _ => start::main(),
    }
}
