//! The names and words of Heartbeat's tools: one module a tool, and what they share.
//! Not here: what the daemon does about it; the commands of `systole`.

mod cl_status;
mod defaults;
mod heartbeat;
mod log_line;
mod moves;
mod nodes;
mod respawn;

use crate::ctl::client::{Client, ClientError, Look};
use crate::ctl::directories;
use crate::paths::{Paths, RUN_DIR, STATE_DIR};
use crate::verdict::FRESH_MS;
use std::process::ExitCode;
use std::time::Duration;
use systole_core::Status;

/// Heartbeat's own limit for every question of `cl_status`.
const WITHIN: Duration = Duration::from_secs(5);

/// The tool of that name, when it is one of Heartbeat's.
pub fn by_name(name: &str) -> Option<fn() -> ExitCode> {
    let tool: fn() -> ExitCode = match name {
        "cl_status" => cl_status::main,
        "cl_respawn" => respawn::main,
        "hb_standby" => moves::standby,
        "hb_takeover" => moves::takeover,
        "hb_addnode" => nodes::add,
        "hb_delnode" => nodes::delete,
        "hb_setweight" => nodes::set_weight,
        "hb_setsite" => nodes::set_site,
        "drbd-peer-outdater" => || super::copy::outdate_peer(&paths()),
        "heartbeat" => heartbeat::main,
        _ => return None,
    };
    Some(tool)
}

/// The directories of the daemon; the old tools have no options for others.
fn paths() -> Paths {
    directories::of_daemon(Paths { config_dir: None, state_dir: STATE_DIR.into(), run_dir: RUN_DIR.into() })
}

/// The words after the name; bytes that are no UTF-8 are shown as such and match nothing.
fn arguments() -> Vec<String> {
    std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect()
}

/// What the daemon knows now, within five seconds, whatever state it is in.
fn status(paths: &Paths) -> Result<Status, ClientError> {
    match Client::of(paths).within(WITHIN).ask(Look) {
        Ok(seen) if seen.age_ms < FRESH_MS => Ok(*seen.status),
        // A silent heart counts as a silent daemon: old news would pass for the present.
        Ok(_) | Err(ClientError::NoStatus { silent: true, .. }) => Err(ClientError::Late { after: WITHIN }),
        Err(error) => Err(error),
    }
}
