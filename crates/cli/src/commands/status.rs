//! `systole status`: queries the local daemon and prints the result. `systole_protocol::health`
//! decides what counts as a problem.

mod detailed;
mod fences;
mod groups;
pub mod keys;
pub(super) mod nagios;
mod report;
mod summary;
mod table;
#[cfg(test)]
mod tests;
mod wait;

use super::client::{ClientError, ControlClient, StartAdvice, StatusWithLevelQuery};
use super::duration::read_span;
use super::level::from_files;
use super::{output, terminal};
use anyhow::anyhow;
use clap::Args;
use detailed::StatusStyle;
pub use detailed::describe_timeout;
pub use groups::{volume_durability, volume_space};
pub use report::StatusReport;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_host::state::{accepted, restart};
use systole_protocol::exit;
use systole_protocol::health::worst;
use systole_protocol::level::{LevelFaults, ProtectionLevel};
use systole_protocol::text::clean;
use systole_types::{ClusterStatus, NodeState};

/// The longest wait for the next daemon during a planned restart.
const RESTART_WAIT: Duration = Duration::from_secs(5);
/// The longest wait for the first checks of a daemon that has just started.
const FIRST_CHECKS_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Arguments of `systole status`.
#[derive(Debug, Clone, Args)]
pub struct StatusArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Also show links, safeguards, keys, heartbeat statistics and how to raise the protection
    /// level
    #[arg(long)]
    verbose: bool,
    /// Print one line with performance data, for Nagios and Icinga; a stopped daemon exits with 2
    #[arg(long, conflicts_with_all = ["json", "verbose"])]
    nagios: bool,
    /// First wait until the status is fine, for at most this long [default: 5m]
    #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = "5m", value_parser = read_span)]
    wait: Option<Duration>,
    /// Refresh the status every second, like `systole top`
    #[arg(long, conflicts_with_all = ["json", "nagios", "wait"])]
    pub watch: bool,
}

/// Runs `systole status`.
pub fn run(arguments: &StatusArgs, paths: &Paths) -> ExitCode {
    let response = match arguments.wait {
        Some(timeout) => wait::until_fine(paths, timeout),
        None => request_checked(paths),
    };
    if arguments.nagios {
        let (code, line) = nagios::line(&response);
        return output::print(&line, code);
    }

    let status_report = match response {
        Ok(status_report) => status_report,
        Err(ClientError::Witness(pairs)) => {
            return super::witness_machine::status(&pairs, arguments.json);
        }
        Err(mut error) => {
            if let ClientError::NoDaemon { advice, .. } = &mut error
                && awaits_replica_setup(paths)
            {
                *advice = StartAdvice::SetUpReplicas;
            }
            return no_status(arguments, &error.to_string());
        }
    };
    let problems = status_report.problems();
    let level = level(&status_report, paths);
    let code = worst(&problems);
    let text = if arguments.json {
        status_report.json(
            &problems,
            level.ok().and_then(|level| level.detail).as_ref(),
        )
    } else {
        let level = match level {
            Ok(level) if arguments.verbose => level.text,
            Ok(level) => summary::level(&level),
            Err(error) => format!("Protection level unknown: {error:#}"),
        };
        let colour = terminal::colour();
        let page = if arguments.verbose {
            page_of(
                &status_report,
                StatusStyle {
                    colour,
                    verbose: true,
                },
            ) + "\n"
        } else {
            summary::summary(&status_report, colour)
        };
        terminal::fit(&format!("{page}{level}\n"))
    };
    output::print(&text, code)
}

/// Returns whether this node has replicated data, and its daemon has never run. Only root can tell.
fn awaits_replica_setup(paths: &Paths) -> bool {
    if !rustix::process::geteuid().is_root() || accepted::text(&paths.state_dir, "ha.cf").is_some()
    {
        return false;
    }
    let (sources, facts) = host_facts::gather(paths);
    let Some(configuration) = systole_config::read(&sources, &facts).configuration else {
        return false;
    };
    let groups = &configuration.core.groups;
    groups.iter().any(|group| group.replica.is_some())
}

/// Requests the status. Waits briefly for a daemon that reloads, and if only a node's first checks
/// are missing.
///
/// # Errors
/// Fails if the daemon does not answer with a status.
pub fn request_checked(paths: &Paths) -> Result<StatusReport, ClientError> {
    let is_restarting =
        || restart::time_since_begin(&paths.run_dir).is_some_and(|time| time < RESTART_WAIT);
    while is_restarting() && !ControlClient::of(paths).is_daemon_ready() {
        std::thread::sleep(POLL_INTERVAL);
    }

    let began = Instant::now();
    loop {
        let status_report = ControlClient::of(paths).request(StatusWithLevelQuery)?;
        let is_pending =
            status_report.verdict().is_pending() && began.elapsed() < FIRST_CHECKS_WAIT;
        let is_early = awaits_heartbeat(&status_report.status) && is_restarting();
        if !is_pending && !is_early {
            return Ok(status_report);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns whether a group may run on a peer that this daemon has not heard yet.
fn awaits_heartbeat(status: &ClusterStatus) -> bool {
    let has_unheard_peer = status.nodes.iter().any(|it| it.state == NodeState::Init);
    has_unheard_peer && status.groups.iter().any(|it| it.active_nodes.is_empty())
}

/// Returns the protection level from the daemon, or derives it from the configuration if the daemon
/// sent none.
fn level(status_report: &StatusReport, paths: &Paths) -> anyhow::Result<ProtectionLevel> {
    match (&status_report.level, &status_report.no_level) {
        (Some(level), _) => Ok(level.clone()),
        (None, Some(why)) => Err(anyhow!(clean(why, 1000))),
        _ => from_files(
            paths,
            &status_report.status.node,
            LevelFaults::of(
                &status_report.status,
                &status_report.node_findings,
                &status_report.fences,
            ),
        ),
    }
}

/// Renders the detailed status for `systole top`, without statistics or the protection level.
pub fn render_for_top(status_report: &StatusReport, colour: bool) -> String {
    page_of(
        status_report,
        StatusStyle {
            colour,
            verbose: false,
        },
    )
}

fn page_of(status_report: &StatusReport, style: StatusStyle) -> String {
    detailed::page(status_report, &status_report.problems(), style)
        + &fences::lines(&status_report.fences, style.colour)
        + "\n"
        + &detailed::failover_lines(status_report, style.colour)
}

fn no_status(arguments: &StatusArgs, why: &str) -> ExitCode {
    if arguments.json {
        println!(
            "{}",
            serde_json::json!({ "verdict": "no daemon", "exit": exit::NO_DAEMON, "why": why })
        );
    } else {
        eprintln!("systole: {why}");
    }
    ExitCode::from(exit::NO_DAEMON)
}
