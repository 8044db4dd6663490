//! One executable for everything: `systoled` (heart and hands), `systole` and, by the name it is called as, the old tools.
//! Here is only the choice which of them runs. As a library it is built beside the last of its dependencies, a program after them.
#![forbid(unsafe_code)]

use std::process::ExitCode;

// What tests say is kept by the standard ones.
#[cfg(not(test))]
#[macro_use]
mod say;

// The commands start heart, hands and a witness. These know neither the commands nor each other.
mod ctl;
mod hands;
mod heart;
mod witness;

// The common floor, which knows none of them.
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

/// Runs what the first word of the command line names.
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let name = std::path::Path::new(&name).file_name().and_then(|n| n.to_str()).unwrap_or("systole").to_owned();
    match name.as_str() {
        "systoled" => ctl::daemon::main(),
        other => ctl::compat::by_name(other).unwrap_or(ctl::main)(),
    }
}
