//! `systole status --nagios`: the status as the one line of a monitoring plugin.

use super::report::StatusReport;
use crate::commands::client::ClientError;
use crate::commands::{output, witness_machine};
use std::ffi::OsString;
use std::process::ExitCode;
use systole_protocol::exit;
use systole_protocol::health::availability::{GroupAvailability, availability};
use systole_protocol::health::{headline, worst};
use systole_protocol::text::clean;
use systole_types::NodeState;

const UNKNOWN: u8 = 3;
const CAUSE_MAX: usize = 500;

/// Returns whether a command line has `--nagios`, even if it cannot be parsed.
pub fn is_requested(arguments: impl Iterator<Item = OsString>) -> bool {
    let mut options = arguments.take_while(|word| word != "--");
    options.any(|word| word.to_string_lossy().split('=').next() == Some("--nagios"))
}

/// Reports a wrong command line. Its usual exit status, 2, would mean that the site is down.
pub fn usage_error(error: &clap::Error) -> ExitCode {
    let message = error.to_string();
    eprint!("{message}");
    let cause = message.lines().next().unwrap_or_default();
    output::print(&format_line(UNKNOWN, cause, ""), UNKNOWN)
}

/// Returns the plugin's exit status and its output.
pub(super) fn line(response: &Result<StatusReport, ClientError>) -> (u8, String) {
    let (code, cause) = match response {
        Ok(report) => verdict(report),
        Err(ClientError::Witness(pairs)) => match witness_machine::problem(pairs) {
            Some(problem) => (exit::DEGRADED, problem),
            None => (0, "the witness sees every node".to_owned()),
        },
        Err(ClientError::NoDaemon { .. }) => (exit::DOWN, "systoled is not running".to_owned()),
        Err(error @ (ClientError::Timeout { .. } | ClientError::NoStatus { silent: true, .. })) => {
            (exit::DOWN, error.to_string())
        }
        Err(error) => (UNKNOWN, error.to_string()),
    };
    let data = response.as_ref().map(performance_data).unwrap_or_default();
    (code, format_line(code, &cause, &data))
}

fn format_line(code: u8, cause: &str, data: &str) -> String {
    let state = match code {
        0 => "OK",
        exit::DEGRADED => "WARNING",
        exit::DOWN => "CRITICAL",
        _ => "UNKNOWN",
    };

    // A bar would begin the performance data.
    let cause = clean(cause, CAUSE_MAX).replace('|', "/");
    format!("SYSTOLE {state} - {cause}{data}\n")
}

fn verdict(report: &StatusReport) -> (u8, String) {
    let problems = report.problems();
    let mut faults = problems.iter().filter(|problem| problem.code > 0);
    let cause = match (faults.next(), faults.count()) {
        (Some(only), 0) => only.text.clone(),
        (Some(first), more) => format!("1 of {} problems: {}", more + 1, first.text),
        (None, _) => {
            let remark = problems.first().map(|remark| format!("; {}", remark.text));
            format!("{}{}", headline(&problems), remark.unwrap_or_default())
        }
    };
    (worst(&problems), cause)
}

fn performance_data(report: &StatusReport) -> String {
    let status = &report.status;
    let groups = status.groups.iter();
    let served =
        groups.filter(|group| availability(group, &status.node) == GroupAvailability::Served);
    let online = status
        .nodes
        .iter()
        .filter(|node| node.state == NodeState::Active);
    let mut data = format!(
        " | groups_up={};;;0;{} nodes_online={};;;0;{} failover_ready={};;;0;1",
        served.count(),
        status.groups.len(),
        online.count(),
        status.nodes.len(),
        u8::from(report.verdict().failover.is_ready()),
    );

    let replicas = || {
        status
            .groups
            .iter()
            .filter_map(|group| group.replica.as_ref())
    };
    if let Some(bytes) = replicas().filter_map(|replica| replica.behind_bytes).max() {
        data += &format!(" replica_lag={bytes}B;;;0");
    }
    if let Some(ms) = replicas()
        .filter_map(|replica| replica.mirror.as_ref()?.lag_ms)
        .max()
    {
        data += &format!(" mirror_lag={ms}ms;;;0");
    }
    data
}
