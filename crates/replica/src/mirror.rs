//! The driver that mirrors directories from the active node to the standby, asynchronously
//! (docs/mirror.md).
//!
//! The standby (`follow`, `pull/`) keeps one SSH connection (`ssh/`) to a forced command on its
//! peer (`serve`). In each pass the source lists the paths that have changed (`tree/`), and the
//! standby fetches with rsync what differs.

mod error;
mod follow;
mod history;
mod links;
mod options;
pub mod owners;
mod parents;
mod position;
mod preflight;
mod programs;
mod pull;
mod report;
mod role;
mod rsync;
mod serve;
mod servers;
mod setup;
mod sqlite;
mod ssh;
mod state;
mod switchover;
mod tail;
#[cfg(test)]
mod tests;
mod tree;
pub mod wire;

use crate::protocol::{self, VerbEnvironment};
use error::MirrorError;
pub use preflight::MACHINE_DIRECTORIES;
pub use sqlite::reader::SNAPSHOT;
use sqlite::{reader::write_snapshot, snapshot::EXIT_DAMAGED};
pub use ssh::sshd::{PAIR, SERVE};
use state::{Mirror, Share};
use std::path::Path;
use std::process::ExitCode;

/// Runs a script action, such as `start`, on the directories of one resource.
pub fn run(directories: &[&str], verb: &str) -> ExitCode {
    if directories.is_empty() {
        return protocol::fail(MirrorError::NoDirectories);
    }
    let mirror = Mirror {
        shares: directories
            .iter()
            .map(|path| Share::new(Path::new(path)))
            .collect(),
    };
    let environment = VerbEnvironment::from_environment();
    protocol::finish(match verb {
        "status" => return protocol::status(role::is_source(&mirror)),
        "start" => role::start(&mirror),
        "stop" => match environment.hand_over {
            Some(limit) => return protocol::finish_hand_over(role::hand_over(&mirror, limit)),
            None => role::stop(&mirror),
        },
        "prepare" => switchover::prepare(&mirror, &environment),
        "catch-up" => switchover::catch_up(&mirror, &environment),
        "run" => report::run(mirror, environment),
        "setup" => setup::setup(&mirror, &environment),
        "rebuild" => setup::rebuild(&mirror, &environment),
        "remove" => setup::remove(&mirror, &environment),
        "check" => {
            protocol::print_check(preflight::findings(&mirror, &environment));
            Ok(())
        }
        _ => return protocol::fail(format_args!("unknown verb `{verb}`")),
    })
}

/// Runs the forced command [`SERVE`] or [`PAIR`] for sshd.
pub fn serve(command: &str) -> ExitCode {
    protocol::finish(serve::run(command == SERVE))
}

/// Runs [`SNAPSHOT`] for the forced command.
pub fn snapshot(target: &str) -> ExitCode {
    match write_snapshot(Path::new(target)) {
        Err(error) if error.is_damage() => {
            protocol::print(error);
            ExitCode::from(EXIT_DAMAGED)
        }
        result => protocol::finish(result),
    }
}
