//! `systole standby`, `takeover`, `move` and `cleanup`: sends the request, waits, and prints the result.

use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use crate::commands::{output, terminal};
use clap::{Args, ValueEnum};
use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use systole_host::paths::Paths;
use systole_protocol::exit;
use systole_protocol::health;
use systole_protocol::text::{clean, several};
use systole_sys::wait::wall_ms;
use systole_types::{ClaimState, ClusterRequest, ClusterStatus, GroupSelection, NodeName};

/// After this delay, the command prints what it is waiting for.
const EXPLAIN_AFTER: Duration = Duration::from_secs(1);

/// Arguments shared by `systole standby` and `systole takeover`.
#[derive(Debug, Clone, Args)]
pub struct GroupSelectionArgs {
    /// The groups to move: all, local (this is their home node), foreign (they have another home node) or failback
    /// (same as foreign)
    #[arg(value_enum, default_value_t = GroupSelector::All, hide_possible_values = true)]
    which: GroupSelector,
    #[command(flatten)]
    wait: TimeoutArgs,
}

/// Arguments of `systole takeover`.
#[derive(Debug, Clone, Args)]
pub struct TakeoverArgs {
    #[command(flatten)]
    groups: GroupSelectionArgs,
    /// Confirm that the peer is off. This overrides a lost quorum, and after a start waits only deadtime instead of
    /// initdead. If the peer is still running, it can cause a split brain
    #[arg(long)]
    now: bool,
    /// With --now: promote the replica on this node even if it may lack committed writes
    #[arg(long, requires = "now")]
    accept_loss: bool,
}

/// Arguments of `systole move`.
#[derive(Debug, Clone, Args)]
pub struct MoveArgs {
    /// The group's name (`#@ name=`), its service address, or a service unique to it
    group: String,
    /// The node to move it to
    node: String,
    #[command(flatten)]
    wait: TimeoutArgs,
}

/// Arguments of `systole cleanup`.
#[derive(Debug, Clone, Args)]
pub struct CleanupArgs {
    /// A group's name, its service address, or a service unique to it [default: all groups]
    group: Option<String>,
    #[command(flatten)]
    wait: TimeoutArgs,
}

#[derive(Debug, Clone, Copy, Args)]
struct TimeoutArgs {
    /// How long to wait for the result; the operation continues after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
}

/// The group selectors of `hb_standby` and `hb_takeover`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum GroupSelector {
    All,
    Local,
    Foreign,
    Failback,
}

impl From<GroupSelector> for GroupSelection {
    fn from(word: GroupSelector) -> GroupSelection {
        match word {
            GroupSelector::All => GroupSelection::All,
            GroupSelector::Local => GroupSelection::Local,
            GroupSelector::Foreign => GroupSelection::Foreign,
            GroupSelector::Failback => GroupSelection::Failback,
        }
    }
}

/// Runs `systole standby`.
pub fn standby(arguments: &GroupSelectionArgs, paths: &Paths) -> ExitCode {
    act(ClusterRequest::Standby { which: arguments.which.into() }, arguments.wait, paths)
}

/// Runs `systole takeover`.
pub fn takeover(TakeoverArgs { groups, now, accept_loss }: &TakeoverArgs, paths: &Paths) -> ExitCode {
    match (groups.which, now) {
        (which, false) => act(ClusterRequest::Takeover { which: which.into() }, groups.wait, paths),
        (GroupSelector::All, true) if *accept_loss => act(ClusterRequest::AcceptLoss, groups.wait, paths),
        (GroupSelector::All, true) => act(ClusterRequest::TakeoverNow, groups.wait, paths),
        (_, true) => output::fail(exit::REFUSED, "--now always applies to all groups; run: systole takeover --now"),
    }
}

/// Runs `systole move`.
pub fn relocate(arguments: &MoveArgs, paths: &Paths) -> ExitCode {
    match NodeName::new(&arguments.node) {
        Ok(node) => act(ClusterRequest::Move { group: arguments.group.clone(), node }, arguments.wait, paths),
        Err(error) => {
            output::fail(exit::REFUSED, format!("'{}' is not a valid node name: {error}", clean(&arguments.node, 200)))
        }
    }
}

/// Runs `systole cleanup`.
pub fn cleanup(arguments: &CleanupArgs, paths: &Paths) -> ExitCode {
    act(ClusterRequest::Cleanup { group: arguments.group.clone() }, arguments.wait, paths)
}

fn act(request: ClusterRequest, wait: TimeoutArgs, paths: &Paths) -> ExitCode {
    let client = ControlClient::of(paths);
    let forced = matches!(request, ClusterRequest::TakeoverNow | ClusterRequest::AcceptLoss);
    let (asking, answered) = mpsc::channel::<()>();
    let explain = move || {
        while answered.recv_timeout(EXPLAIN_AFTER) == Err(RecvTimeoutError::Timeout) {
            let status_report = client.within(EXPLAIN_AFTER).request(StatusQuery).ok();
            if let Some(text) = status_report.and_then(|status_report| delay(&status_report.status, forced)) {
                return eprint!("{}", terminal::fit(&(clean(&text, 1000) + "\n")));
            }
        }
    };
    report(std::thread::scope(|scope| {
        // If no thread can be created, the request is still sent. Only the message that explains a delay is lost.
        let _ = std::thread::Builder::new().spawn_scoped(scope, explain);
        let answer = client.within(Duration::from_secs(wait.timeout.into())).request(request);
        drop(asking);
        answer
    }))
}

/// Explains the delay of groups that this node wants to start and that run nowhere.
fn delay(status: &ClusterStatus, forced: bool) -> Option<String> {
    let wanted: Vec<_> = status.groups.iter().filter(|g| g.here == ClaimState::Want && g.owners.is_empty()).collect();
    let first = wanted.first()?;
    let name = several(wanted.iter().map(|group| group.label()));
    let Some(wait) = &first.waits else { return Some(format!("{name} is waiting to start: {}", first.why)) };
    let shortcut = if forced { None } else { health::shortcut(wait).map(|how| format!("; {how}")) };
    Some(format!("{name} is waiting to start: {}{}", health::waiting(wait, wall_ms()), shortcut.unwrap_or_default()))
}

/// Prints the result of a request and returns its exit status.
pub fn report(answer: Result<String, ClientError>) -> ExitCode {
    match outcome(answer) {
        (0, message) => println!("{message}"),
        (code, why) => return output::fail(code, why),
    }
    ExitCode::SUCCESS
}

/// Returns the exit status and the message for the result of a request.
pub fn outcome(answer: Result<String, ClientError>) -> (u8, String) {
    match answer {
        Ok(message) => (0, message),
        Err(ClientError::Timeout { after }) => {
            let seconds = after.as_secs();
            (
                exit::REFUSED,
                format!("no result within {seconds} s; the operation continues. To follow it, run: systole status"),
            )
        }
        Err(error @ ClientError::NoDaemon { .. }) => (exit::NO_DAEMON, error.to_string()),
        Err(error) => (exit::REFUSED, error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_status_follows_the_table_of_programs() {
        let done = "all groups run on beta".into();
        let refused = ClientError::Refused("beta is dead".into());
        let nobody = ClientError::NoDaemon { socket: "/run/x".into(), error: std::io::ErrorKind::NotFound.into() };
        assert_eq!(outcome(Ok(done)), (0, "all groups run on beta".into()));
        assert_eq!(outcome(Err(refused)), (1, "refused: beta is dead".into()));
        let (code, text) = outcome(Err(nobody));
        assert_eq!(code, 3);
        assert!(text.contains("/run/x") && text.contains("systoled is not running"), "{text}");
        assert_eq!(outcome(Err(ClientError::Timeout { after: Duration::from_secs(120) })).0, 1);
    }
}
