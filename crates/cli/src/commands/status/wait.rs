//! `systole status --wait`: waits for a healthy cluster, as a script must between two reboots.

use super::report::StatusReport;
use crate::commands::client::{ClientError, ControlClient, StatusWithLevelQuery};
use crate::commands::witness_machine;
use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};
use systole_host::paths::Paths;
use systole_protocol::text::clean;
use systole_types::status::GroupStatus;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest time between two lines of progress. Some causes contain a changing number.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the first healthy status, or the last response after the timeout.
pub(super) fn until_fine(paths: &Paths, timeout: Duration) -> Result<StatusReport, ClientError> {
    let began = Instant::now();
    let mut shown = String::new();
    let mut next_line = began;
    loop {
        let response = ControlClient::of(paths).request(StatusWithLevelQuery);
        let Some(cause) = obstacle(&response).filter(|_| began.elapsed() < timeout) else {
            return response;
        };
        if cause != shown && Instant::now() >= next_line && stderr().is_terminal() {
            eprintln!("waiting: {}", clean(&cause, 300));
            shown = cause;
            next_line = Instant::now() + PROGRESS_INTERVAL;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns what is worth waiting for.
fn obstacle(response: &Result<StatusReport, ClientError>) -> Option<String> {
    let report = match response {
        Ok(report) => report,
        Err(ClientError::Witness(pairs)) => return witness_machine::problem(pairs),
        Err(ClientError::Forbidden { .. }) => return None,
        Err(ClientError::NoDaemon { .. }) => return Some("systoled is not running".to_owned()),
        Err(error) => return Some(error.to_string()),
    };
    if let Some(problem) = report
        .problems()
        .into_iter()
        .find(|problem| problem.code > 0)
    {
        return Some(problem.text);
    }

    let is_moving = |group: &&GroupStatus| {
        group
            .switchover
            .as_ref()
            .is_some_and(|it| !it.stage.is_final())
    };
    let moving = report.status.groups.iter().find(is_moving)?;
    Some(format!("{} is moving", moving.label()))
}
