//! `systole reload`: the running daemon takes over the current configuration. If it cannot, it is
//! restarted. See plan.rs for the checks that come first.

use super::change_result;
use super::restart::{self, KEYS, RestartError, RestartPaths};
use crate::commands::client::{ClientError, ControlClient, ReadKeys, Reload, StatusQuery};
use crate::commands::plan::placement::SoleAuthority;
use crate::commands::plan::{self, ChangeKind, Overrides, changes};
use crate::commands::status::StatusReport;
use clap::Args;
use std::process::ExitCode;
use systole_config::{RestartCause, edited_groups, unknown_fence_nodes};
use systole_host::machine::{host_facts, running};
use systole_host::paths::Paths;
use systole_host::state::accepted;
use systole_protocol::changes::{ChangeGoal, ReloadOutcome, Tolerated};
use systole_protocol::text::clean;

const STAYS_PENDING: &str = "warning: the edit stays pending, because it needs a new daemon. This node serves without \
    quorum, so that daemon would stop the groups. Reload again when it has quorum, or accept the outage with: \
    systole reload --restart";

/// Arguments of `systole reload`.
#[derive(Debug, Clone, Default, Args)]
pub struct ReloadArgs {
    /// Only run the checks and print the plan
    #[arg(long)]
    dry_run: bool,
    /// Allow running services to be restarted
    #[arg(long, conflicts_with = "dry_run")]
    restart: bool,
    /// Do not wait for the result (for systemd, which starts a new daemon only after this command exits)
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    /// Has no effect, because this command asks nothing
    #[arg(long, short)]
    yes: bool,
    /// Continue even if a service or an address could end up on two machines
    #[arg(long)]
    force: bool,
    /// Accept an empty haresources, which stops every group
    #[arg(long)]
    allow_empty: bool,
}

impl ReloadArgs {
    /// Returns whether a new daemon would stop the groups, and the operator has not allowed that.
    fn leaves_pending(&self, authority: SoleAuthority) -> bool {
        authority == SoleAuthority::WithoutQuorum && !self.restart && !self.force
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Caller {
    Operator,
    /// `systole apply`, which makes the plan and verifies the result itself.
    Apply,
}

/// How a configuration has taken effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReloadMethod {
    SameDaemon,
    NewDaemon,
}

/// Why a reload restarts the daemon.
#[derive(Debug, Clone, Copy, thiserror::Error)]
enum RestartReason {
    #[error("{0}")]
    Change(RestartCause),
    #[error("another version is installed")]
    Upgrade,
    #[error("its unit names another directory")]
    Directory,
}

/// Runs `systole reload`.
pub fn reload(arguments: &ReloadArgs, paths: &Paths) -> ExitCode {
    restart::exit_code(try_reload(arguments, paths, Caller::Operator).map(drop))
}

/// Reloads a configuration that needs no further plan, and waits until a daemon runs with it.
pub(super) fn reload_and_wait(
    paths: &Paths,
    may_restart_services: bool,
) -> Result<ReloadMethod, RestartError> {
    let arguments = ReloadArgs {
        restart: may_restart_services,
        ..ReloadArgs::default()
    };
    try_reload(&arguments, paths, Caller::Apply)
}

fn try_reload(
    arguments: &ReloadArgs,
    paths: &Paths,
    caller: Caller,
) -> Result<ReloadMethod, RestartError> {
    let paths = RestartPaths::of(paths, arguments.dry_run)?;
    let RestartPaths { now, next } = &paths;
    if systoled::witness::configs::is_witness_host(next) {
        println!("this machine is a witness, which reloads its configuration automatically");
        return Ok(ReloadMethod::SameDaemon);
    }

    let work = changes::of_restart(next).map_err(RestartError::Configuration)?;
    if let Some(name) = new_unknown_fence_node(now, next) {
        return Err(RestartError::UnknownFenceNode(clean(&name, 100)));
    }
    if caller == Caller::Operator {
        let overrides = Overrides {
            force: arguments.force,
            allow_empty: arguments.allow_empty,
        };
        restart::check_edits(ChangeKind::Reload, next, overrides)?;
    }

    let changed_files = running::pid(&now.run_dir).map(|pid| running::changed_files(next, pid));
    if changed_files.as_deref() == Some(&[KEYS])
        && running::uses_current_configuration(next) == Some(true)
    {
        println!("only {KEYS} has changed; the daemon reloads it without a restart");
        if !arguments.dry_run {
            println!("{}", ControlClient::of(now).request(ReadKeys)?);
        }
        return Ok(ReloadMethod::SameDaemon);
    }

    let report = ControlClient::of(now).request(StatusQuery);
    let risks_groups = report.as_ref().is_ok_and(|report| {
        SoleAuthority::of(&report.status).is_some() && expected_restart(report, &paths).is_some()
    });
    if work.lines.is_empty() && !risks_groups {
        println!("no service will be started or stopped");
    }
    work.lines.iter().for_each(|line| println!("{line}"));

    if arguments.dry_run {
        if let Ok(report) = &report {
            print_expected_restart(arguments, report, &paths);
        }
        return Ok(ReloadMethod::SameDaemon);
    }
    if !work.interrupts.is_empty() && !arguments.restart {
        if restart::would_interrupt(&work, now) {
            return Err(RestartError::WouldRestartService);
        }
        println!(
            "the affected services do not run on this node (the standby), so nothing is restarted here"
        );
    }

    let report = report?;
    let waits = !arguments.no_wait && caller == Caller::Operator;
    let tolerated = Tolerated {
        failing_checks: arguments.force,
        retries: false,
    };
    let Some(reason) = reload_in_place(&report, &paths)? else {
        println!("the daemon has reloaded its configuration");
        if waits {
            super::health::wait_for_new_groups(now, &report.status)
                .map_err(RestartError::ServiceFailed)?;
            change_result::wait(now, ChangeGoal::Proven(tolerated))
                .map_err(RestartError::ServiceFailed)?;
            warn_about_peers(now);
        }
        return Ok(ReloadMethod::SameDaemon);
    };

    if let Some(authority) = SoleAuthority::of(&report.status) {
        if caller == Caller::Apply && authority == SoleAuthority::WithoutQuorum {
            return Err(RestartError::PeerLost);
        }
        let risk = restart::restart_risk(authority);
        if changed_files.is_some_and(|files| files.is_empty()) && !arguments.restart {
            println!(
                "no file has changed, so the daemon is not restarted. `systole restart` would do that, but {risk}"
            );
            return Ok(ReloadMethod::SameDaemon);
        }
        if arguments.leaves_pending(authority) {
            println!("{STAYS_PENDING}");
            return Ok(ReloadMethod::SameDaemon);
        }
        println!("warning: {risk}");
    }

    println!("the daemon restarts, because {reason}");
    let is_supervised = restart::is_supervised(now);
    restart::restart_daemon(None, !arguments.no_wait, now, next)?;
    if waits && is_supervised {
        restart::await_new_daemon(&work, &report.status, tolerated, now)?;
        warn_about_peers(now);
    }
    Ok(ReloadMethod::NewDaemon)
}

/// Has the running daemon take over the files. Returns the reason if only a new one can.
fn reload_in_place(
    report: &StatusReport,
    paths: &RestartPaths,
) -> Result<Option<RestartReason>, ClientError> {
    if let Some(reason) = outdated_daemon(report, paths) {
        return Ok(Some(reason));
    }
    match ControlClient::of(&paths.now).request(Reload) {
        Ok(ReloadOutcome::Applied) => Ok(None),
        Ok(ReloadOutcome::NeedsRestart(cause)) => Ok(Some(RestartReason::Change(cause))),
        Err(ClientError::Outdated) => Ok(Some(RestartReason::Upgrade)),
        Err(error) => Err(error),
    }
}

/// Returns why the next daemon differs from the running one, whatever the files say.
fn outdated_daemon(report: &StatusReport, paths: &RestartPaths) -> Option<RestartReason> {
    if report.version.as_deref() != Some(systole_protocol::VERSION) {
        return Some(RestartReason::Upgrade);
    }
    paths
        .changes_directory()
        .then_some(RestartReason::Directory)
}

/// Returns why the reload would restart the daemon, if it would.
fn expected_restart(report: &StatusReport, paths: &RestartPaths) -> Option<RestartReason> {
    if let Some(reason) = outdated_daemon(report, paths) {
        return Some(reason);
    }

    let before = plan::running_configuration(&paths.now)?.configuration?;
    let (sources, facts) = host_facts::gather(&paths.next);
    let after = systole_config::read(&sources, &facts).configuration?;
    let cause = edited_groups(&before, &after).err()?;
    Some(RestartReason::Change(cause))
}

/// Says whether the reload would restart the daemon, and what that would risk.
fn print_expected_restart(arguments: &ReloadArgs, report: &StatusReport, paths: &RestartPaths) {
    let Some(reason) = expected_restart(report, paths) else {
        return;
    };

    let authority = SoleAuthority::of(&report.status);
    if authority.is_some_and(|authority| arguments.leaves_pending(authority)) {
        println!("{STAYS_PENDING}");
        return;
    }

    println!("the daemon will restart, because {reason}");
    if let Some(authority) = authority {
        println!("warning: {}", restart::restart_risk(authority));
    }
}

/// Returns an unknown node name from a newly added fencing directive in ha.cf. Directives already
/// in use are ignored, so that they do not block a reload.
fn new_unknown_fence_node(now: &Paths, next: &Paths) -> Option<String> {
    let before = unknown_fence_nodes(&accepted::text(&now.state_dir, "ha.cf")?);
    let after = unknown_fence_nodes(&host_facts::sources(next).ha_cf.ok()?.text);
    let count =
        |names: &[String], name: &String| names.iter().filter(|other| *other == name).count();
    after
        .iter()
        .find(|name| count(&after, name) > count(&before, name))
        .cloned()
}

/// Reminds the operator of peers whose configuration differs.
fn warn_about_peers(paths: &Paths) {
    for node in restart::nodes(paths).filter(|node| node.same_configuration == Some(false)) {
        println!(
            "{0} still uses a different configuration. Copy the changed files to {0}, then run there: systole \
             reload",
            node.name
        );
    }
}
