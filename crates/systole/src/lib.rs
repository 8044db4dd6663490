//! The multi-call executable: `systoled`, `systole` and Heartbeat's tools, selected by the name it is invoked with.
//!
//! The code is a library so that Cargo can compile it in parallel with its last dependencies.
#![forbid(unsafe_code)]

use std::process::ExitCode;

// Tests use the standard macros, whose output the test harness captures.
#[cfg(not(test))]
#[macro_use]
mod say;

// The commands start the three processes, which depend neither on the commands nor on each other.
mod ctl;
mod hands;
mod heart;
mod witness;

// Shared modules, which depend on none of the above.
mod bridge;
mod exit;
mod files;
mod machine;
mod media;
mod paths;
mod protocol;
#[cfg(test)]
mod samples;
mod seldom;
mod socket;
mod state;
mod text;
mod time;
mod timer;
mod verdict;

/// The version from `packaging/version.sh`, which packaging hands to the compiler.
const VERSION: &str = match option_env!("SYSTOLE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

/// Runs the program that `argv[0]` names.
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let name = std::path::Path::new(&name).file_name().and_then(|n| n.to_str()).unwrap_or("systole").to_owned();
    match name.as_str() {
        "systoled" => ctl::daemon::main(),
        other => ctl::compat::by_name(other).unwrap_or(ctl::main)(),
    }
}
