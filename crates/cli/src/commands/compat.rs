//! Replacements for Heartbeat's command-line tools, selected by the name under which the program is
//! called.

mod cl_status;
mod defaults;
mod heartbeat;
mod log_line;
mod moves;
mod nodes;
mod respawn;

use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use crate::commands::directories;
use std::process::ExitCode;
use std::time::Duration;
use systole_host::paths::{Paths, RUN_DIR, STATE_DIR};
use systole_protocol::health::FRESH_MS;
use systole_types::ClusterStatus;

/// Heartbeat's timeout for `cl_status` queries.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the entry point of the Heartbeat tool with this name.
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
        "drbd-peer-outdater" => || super::setup::replica::outdate_peer(&paths()),
        "heartbeat" => heartbeat::main,
        _ => return None,
    };
    Some(tool)
}

/// Returns the daemon's directories. Heartbeat's tools have no options to override them.
fn paths() -> Paths {
    directories::of_daemon(Paths {
        config_dir: None,
        state_dir: STATE_DIR.into(),
        run_dir: RUN_DIR.into(),
    })
}

/// Returns the arguments, with invalid UTF-8 replaced.
fn arguments() -> Vec<String> {
    std::env::args_os()
        .skip(1)
        .map(|word| word.to_string_lossy().into_owned())
        .collect()
}

/// Fetches the current status, waiting at most five seconds.
fn status(paths: &Paths) -> Result<ClusterStatus, ClientError> {
    match ControlClient::of(paths)
        .within(QUERY_TIMEOUT)
        .request(StatusQuery)
    {
        Ok(status_report) if status_report.age_ms < FRESH_MS => Ok(*status_report.status),
        // Treat an unresponsive heart process as a timeout, so that a stale status is not reported
        // as current.
        Ok(_) | Err(ClientError::NoStatus { silent: true, .. }) => Err(ClientError::Timeout {
            after: QUERY_TIMEOUT,
        }),
        Err(error) => Err(error),
    }
}
