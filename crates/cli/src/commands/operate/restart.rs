//! `systole restart`: the daemon exits while its services keep running, and the next daemon reads the
//! current configuration. See plan.rs for the checks that come first.

use super::switchover::report;
use super::{change_result, health};
use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use crate::commands::directories;
use crate::commands::output;
use crate::commands::plan::changes::RestartChanges;
use crate::commands::plan::placement::SoleAuthority;
use crate::commands::plan::{self, ChangeKind, NodePlan, Overrides, changes};
use clap::Args;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::{host_facts, running};
use systole_host::paths::Paths;
use systole_host::state;
use systole_protocol::changes::{ChangeGoal, Tolerated};
use systole_protocol::exit;
use systole_types::status::NodeStatus;
use systole_types::{ClaimState, ClusterRequest, ClusterStatus, NodeName, NodeState};
use systoled::witness::configs::PairConfigs;

/// The key file, which a running daemon can reload without a restart.
pub(super) const KEYS: &str = "authkeys";
/// How long to wait for the old daemon to exit. It responds within two seconds, and exits within
/// ten more.
const GONE_WITHIN: Duration = Duration::from_secs(12);
/// How long the peers wait for the new daemon by default.
const BACK_WITHIN: Duration = Duration::from_secs(30);
/// How long to wait until the peers have received a heartbeat from the new daemon. Until then, they
/// refuse to restart themselves.
const HEARD_WITHIN: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Arguments of `systole restart`.
#[derive(Debug, Clone, Args)]
pub struct RestartArgs {
    /// How long the peers wait for the daemon before they take over; at most 60 and at most
    /// initdead [default: 30, or initdead if less]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    within: Option<u32>,
    /// Continue even if a service or an address could end up on two machines
    #[arg(long)]
    force: bool,
}

/// The reason why a restart or reload failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RestartError {
    #[error(transparent)]
    Daemon(#[from] ClientError),
    #[error(
        "refused: the daemon reads its configuration from {reads}, not from {named}. Copy the \
         files to {reads} first"
    )]
    OtherDirectory { reads: PathBuf, named: PathBuf },
    #[error("{0:#}")]
    Configuration(anyhow::Error),
    #[error("refused: {0:#}\nNothing was changed.")]
    Plan(anyhow::Error),
    #[error("the peer has failed meanwhile, so the only serving node is not changed")]
    PeerLost,
    #[error(
        "{0:#}\nFix the service or undo your edit, then reload again. Do not copy these files to the peer."
    )]
    ServiceFailed(anyhow::Error),
    #[error(
        "refused: a new fence line is for `{0}`, which is not a node of this cluster. Nothing was \
         changed; see systole check"
    )]
    UnknownFenceNode(String),
    #[error(
        "refused: a running service would be restarted. Nothing was changed; to allow it, run: \
         systole reload --restart"
    )]
    WouldRestartService,
    #[error(
        "the daemon did not restart in time, so the peer will take over; see: {}",
        .0.command("status").join(" ")
    )]
    NotBack(ServiceManager),
    #[error("no service manager runs systoled here; stop and start it yourself")]
    Unsupervised,
}

impl RestartError {
    /// Returns whether the cause is the cluster's state, which may change, rather than the files.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Daemon(
                ClientError::Forbidden { .. } | ClientError::Outdated | ClientError::Witness(_),
            )
            | Self::OtherDirectory { .. }
            | Self::Configuration(_)
            | Self::Plan(_)
            | Self::PeerLost
            | Self::Unsupervised
            | Self::ServiceFailed(_)
            | Self::UnknownFenceNode(_) => false,
            Self::Daemon(_) | Self::WouldRestartService | Self::NotBack(_) => true,
        }
    }
}

/// Prints an error, and returns the exit status.
pub(super) fn exit_code(result: Result<(), RestartError>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(RestartError::Daemon(error)) => report(Err(error)),
        Err(error) => output::fail(exit::REFUSED, error),
    }
}

/// The directories of the running daemon and of the next one.
pub(super) struct RestartPaths {
    pub now: Paths,
    pub next: Paths,
}

impl RestartPaths {
    /// Returns whether the next daemon reads its configuration from another directory.
    pub fn changes_directory(&self) -> bool {
        let real = |path: PathBuf| std::fs::canonicalize(&path).unwrap_or(path);
        real(self.now.config()) != real(self.next.config())
    }

    /// # Errors
    /// Fails if no daemon is running, or the next one would not use `--config-dir`.
    pub fn of(paths: &Paths, dry_run: bool) -> Result<RestartPaths, RestartError> {
        let now = directories::of_daemon(paths.clone());
        // Report an unreachable daemon before any configuration problem.
        if !dry_run {
            ControlClient::of(&now).reach()?;
        }
        if running::pid(&now.run_dir).and_then(ServiceManager::of) != Some(ServiceManager::Systemd)
        {
            return Ok(RestartPaths {
                next: now.clone(),
                now,
            });
        }
        let next = directories::of_next(now.clone());
        let reads = next.config();
        let both = RestartPaths { now, next };
        if !both.changes_directory() {
            return Ok(both);
        }
        if let Some(named) = paths.config_dir.clone() {
            return Err(RestartError::OtherDirectory { reads, named });
        }

        let reads = reads.display();
        println!(
            "the new daemon will read its configuration from {reads}, as set in its systemd unit"
        );
        Ok(both)
    }
}

/// Runs `systole restart`.
pub fn restart(arguments: &RestartArgs, paths: &Paths) -> ExitCode {
    let RestartPaths { now, next } = match RestartPaths::of(paths, false) {
        Ok(change) => change,
        Err(error) => return exit_code(Err(error)),
    };
    // Ask the daemon whether it is a witness, because the configuration may have changed since it
    // started.
    let response = ControlClient::of(&now).request(StatusQuery);
    if let Err(ClientError::Witness(_)) = response {
        return restart_witness(&now, &next);
    }
    let work = match changes::of_restart(&next) {
        Ok(work) => work,
        Err(why) => return output::fail(exit::REFUSED, why),
    };
    let is_edited = running::uses_current_configuration(&next) == Some(false);
    let leaves_edit = is_edited && would_interrupt(&work, &now) && defer_edit(&next);

    if leaves_edit {
        println!(
            "note: the edited configuration would restart a running service, so it is not applied. To apply \
             it, run: systole reload --restart"
        );
    } else {
        work.lines.iter().for_each(|line| println!("{line}"));
        if let Err(why) = check_edits(
            ChangeKind::Restart,
            &next,
            Overrides::of_force(arguments.force),
        ) {
            return refused(&format!("{why}\nA restart would apply the edited files."));
        }
    }
    if let Ok(report) = &response
        && let Some(authority) = SoleAuthority::of(&report.status)
    {
        println!("warning: {}", restart_risk(authority));
    }

    if leaves_edit {
        return exit_code(restart_unchanged(arguments.within, &now, &next));
    }
    let is_supervised = is_supervised(&now);
    if let Err(error) = restart_daemon(arguments.within, true, &now, &next) {
        return exit_code(Err(error));
    }
    match response {
        Ok(before) if is_edited && is_supervised => {
            let tolerated = Tolerated {
                failing_checks: arguments.force,
                retries: true,
            };
            exit_code(await_new_daemon(&work, &before.status, tolerated, &now))
        }
        _ => ExitCode::SUCCESS,
    }
}

/// Tells the next daemon to leave the edited files alone, and returns whether that has worked.
fn defer_edit(next: &Paths) -> bool {
    let Err(error) = state::restart::keep_configuration(&next.run_dir) else {
        return true;
    };
    eprintln!(
        "warning: cannot write to {} ({error}), so the edited configuration is applied",
        next.run_dir.display()
    );
    false
}

/// Restarts the daemon after [`defer_edit`].
fn restart_unchanged(timeout: Option<u32>, now: &Paths, next: &Paths) -> Result<(), RestartError> {
    let result = restart_daemon(timeout, true, now, next);
    if let Err(RestartError::Daemon(_)) = result {
        // The daemon has refused, and its next start may be for a reload.
        let _ = state::restart::take_keep_configuration(&next.run_dir);
    }
    result
}

/// Returns whether the edit restarts a service that runs on this node.
pub(super) fn would_interrupt(work: &RestartChanges, paths: &Paths) -> bool {
    !work.interrupts.is_empty() && !is_standby_for(&work.interrupts, paths)
}

/// Returns whether a service manager starts the next daemon.
pub(super) fn is_supervised(paths: &Paths) -> bool {
    running::pid(&paths.run_dir)
        .and_then(ServiceManager::of)
        .is_some()
}

/// Waits until what the edit has added works under the new daemon.
pub(super) fn await_new_daemon(
    work: &RestartChanges,
    before: &ClusterStatus,
    tolerated: Tolerated,
    paths: &Paths,
) -> Result<(), RestartError> {
    if !work.extended.is_empty() {
        health::wait_for_starts(paths, before).map_err(RestartError::ServiceFailed)?;
    }
    // The daemon reports the result of a change only to root.
    if rustix::process::geteuid().is_root() {
        health::wait_for_new_groups(paths, before).map_err(RestartError::ServiceFailed)?;
        change_result::wait(paths, ChangeGoal::Proven(tolerated))
            .map_err(RestartError::ServiceFailed)?;
    }
    Ok(())
}

/// Makes the plan for edited files. Other users than root can neither read the key nor send probes.
pub(super) fn check_edits(
    kind: ChangeKind,
    next: &Paths,
    overrides: Overrides,
) -> Result<(), RestartError> {
    if !rustix::process::geteuid().is_root()
        || running::uses_current_configuration(next) != Some(false)
    {
        return Ok(());
    }
    let sources = host_facts::sources(next);
    let plan = NodePlan::make(kind, next, &sources, overrides).map_err(RestartError::Plan)?;
    plan.print_warnings();
    Ok(())
}

/// Restarts a witness. It runs no groups, so no node has to wait for it. Its configuration is
/// checked first, because it keeps no last valid copy.
fn restart_witness(now: &Paths, next: &Paths) -> ExitCode {
    // Other users cannot read authkeys, so the configuration would appear invalid.
    if !rustix::process::geteuid().is_root() {
        return refused("only root may restart this witness: run this with sudo");
    }
    let mut read = PairConfigs::below(next.config()).changes().into_iter();
    if let Some((directory, _)) = read.find(|(_, cluster)| matches!(cluster, Some(Err(_)))) {
        return refused(&format!(
            "refused: the configuration in {} has errors, so this witness could not vote for that cluster after \
             a restart. To list the errors, run: systole check",
            directory.display()
        ));
    }
    let Some(manager) = running::pid(&now.run_dir).and_then(ServiceManager::of) else {
        return refused(
            "this witness is not run by a service manager; stop systoled and start it again manually",
        );
    };
    let words @ [program, arguments @ ..] = manager.command("restart");
    match Command::new(program).args(arguments).status() {
        Ok(status) if status.success() => {
            output::print("the witness was restarted; no group is affected\n", 0)
        }
        Ok(_) => refused(&format!(
            "the witness could not be restarted; see: {}",
            manager.command("status").join(" ")
        )),
        Err(error) => refused(&format!("cannot run {}: {error}", words.join(" "))),
    }
}

/// Has the service manager restart the daemon, which stops everything that runs on this node.
pub(super) fn stop_and_start(paths: &Paths) -> Result<(), RestartError> {
    let manager = running::pid(&paths.run_dir)
        .and_then(ServiceManager::of)
        .ok_or(RestartError::Unsupervised)?;
    let [program, arguments @ ..] = manager.command("restart");
    let status = Command::new(program).args(arguments).status();

    let is_back = status.is_ok_and(|status| status.success())
        && wait_until(BACK_WITHIN, || ControlClient::of(paths).is_daemon_ready());
    is_back.then_some(()).ok_or(RestartError::NotBack(manager))
}

/// Describes how the groups may lose their quorum while the daemon restarts.
pub(super) fn restart_risk(authority: SoleAuthority) -> &'static str {
    match authority {
        SoleAuthority::Lease => {
            "the peer is dead, so the lease from the witness may expire while the daemon restarts. The groups \
             then restart, which takes about twice deadtime"
        }
        SoleAuthority::WithoutQuorum => {
            "this node serves without quorum, so its next daemon stops the groups until it has quorum, or you \
             run: systole takeover --now"
        }
    }
}

/// Returns true if the daemon confirms that none of these groups runs here or is about to.
pub(super) fn is_standby_for(keys: &[String], paths: &Paths) -> bool {
    let Ok(status_report) = ControlClient::of(paths).request(StatusQuery) else {
        return false;
    };
    keys.iter().all(|key| {
        status_report
            .status
            .groups
            .iter()
            .any(|group| group.key == *key && group.here == ClaimState::Idle)
    })
}

fn refused(why: &str) -> ExitCode {
    output::fail(exit::REFUSED, why)
}

/// Returns the peers that the next daemon may declare dead after deadtime. There are none if a new
/// link or key could explain their silence.
fn peers_to_remember(now: &Paths, next: &Paths) -> Option<Vec<NodeName>> {
    let before = plan::running_configuration(now)?.configuration?;
    let (sources, facts) = host_facts::gather(next);
    let after = systole_config::read(&sources, &facts).configuration?;
    let changed = running::changed_files(next, running::pid(&now.run_dir)?);
    if !plan::network::keeps_links(&before, &after) || changed.contains(&KEYS) {
        return None;
    }

    let known = nodes(now).filter(|node| !node.me && node.state != NodeState::Init);
    Some(known.map(|node| node.name).collect())
}

/// Has the daemon exit, and with `wait` waits for the next one.
pub(super) fn restart_daemon(
    timeout: Option<u32>,
    wait: bool,
    paths: &Paths,
    next: &Paths,
) -> Result<(), RestartError> {
    let remembered = peers_to_remember(paths, next);
    let manager = running::pid(&paths.run_dir).and_then(ServiceManager::of);
    let others = peers_receiving_us(paths);
    let request = ClusterRequest::Restart {
        within_ms: timeout.map(|s| u64::from(s) * 1000),
    };
    let message = ControlClient::of(paths).request(request)?;
    if manager.is_some() {
        // Without the note, `status` only reports the stopped daemon instead of waiting for it.
        let _ = state::restart::record_begin(&paths.run_dir);
    }
    if let Some(peers) = remembered
        && let Err(error) = state::restart::remember_peers(&next.run_dir, peers)
    {
        eprintln!(
            "warning: if a peer fails during this restart, the failover waits for initdead: {error}"
        );
    }
    println!("{}", exit_message(&message, manager));

    // Wait for the exit, because a calling script may start a new daemon next.
    wait_until(GONE_WITHIN, || !heart_lives(paths));
    if !wait {
        return Ok(());
    }
    let Some(manager) = manager else {
        return Ok(());
    };
    let timeout = timeout.map_or(BACK_WITHIN, |s| Duration::from_secs(s.into()));
    if !wait_until(timeout, || ControlClient::of(paths).is_daemon_ready()) {
        return Err(RestartError::NotBack(manager));
    }
    let is_heard = wait_until(HEARD_WITHIN, || {
        others
            .iter()
            .all(|node| peers_receiving_us(paths).contains(node))
    });
    println!("the daemon is running again");
    if !is_heard {
        eprintln!("warning: a peer no longer receives this node's heartbeats; see: systole status");
    }
    Ok(())
}

/// Returns the peers that receive this node's heartbeats.
fn peers_receiving_us(paths: &Paths) -> Vec<NodeName> {
    nodes(paths)
        .filter(|node| node.hears_us == Some(true))
        .map(|node| node.name)
        .collect()
}

/// Returns the status of all nodes, or nothing if the daemon does not respond.
pub(super) fn nodes(paths: &Paths) -> impl Iterator<Item = NodeStatus> {
    ControlClient::of(paths)
        .request(StatusQuery)
        .into_iter()
        .flat_map(|status_report| status_report.status.nodes)
}

fn wait_until(timeout: Duration, condition: impl Fn() -> bool) -> bool {
    let end = Instant::now() + timeout;
    while Instant::now() < end {
        if condition() {
            return true;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    false
}

/// Returns true while a daemon holds the lock file. The holder may already be the new daemon, so
/// callers must not wait for ever.
fn heart_lives(paths: &Paths) -> bool {
    let Ok(file) = std::fs::OpenOptions::new()
        .write(true)
        .open(paths.run_dir.join("heart.lock"))
    else {
        return false;
    };
    rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockShared).is_err()
}

/// Adds advice to the daemon's response if no service manager will start the next daemon.
fn exit_message(response: &str, manager: Option<ServiceManager>) -> String {
    match manager {
        Some(_) => response.to_owned(),
        None => format!(
            "{response}\nno service manager runs systoled here: start it yourself before that time is up"
        ),
    }
}

#[cfg(test)]
#[test]
fn manual_start_is_advised_only_without_a_service_manager() {
    assert_eq!(
        exit_message("exiting", Some(ServiceManager::Systemd)),
        "exiting"
    );
    assert!(exit_message("exiting", None).ends_with("start it yourself before that time is up"));
}
