//! `systole group`: stops, starts or restarts one group.

use super::switchover::{MOVE_TIMEOUT, report, request_with_progress};
use crate::commands::client::{ClientError, ControlClient, ExplainQuery};
use crate::commands::output;
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use std::process::ExitCode;
use systole_hands::runner::preflight;
use systole_host::config_files;
use systole_host::paths::Paths;
use systole_protocol::text::clean;
use systole_protocol::{exit, resolve_group};
use systole_types::{ClaimState, ClusterRequest};

/// Arguments of `systole group`.
#[derive(Debug, Clone, Args)]
pub struct GroupArgs {
    #[command(subcommand)]
    action: GroupAction,
}

#[derive(Debug, Clone, Subcommand)]
enum GroupAction {
    /// Stop a group, and keep it stopped on all nodes, also after reboots
    Stop(NamedGroup),
    /// Start a stopped group, and wait until it runs
    Start(NamedGroup),
    /// Restart the services of a group that runs on this node
    Restart {
        #[command(flatten)]
        named: NamedGroup,
        /// Restart even if a service fails its preflight check
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Clone, Args)]
struct NamedGroup {
    /// The group's name (`#@ name=`), its service address, or a service unique to it
    group: String,
}

/// Runs `systole group`.
pub fn run(arguments: &GroupArgs, paths: &Paths) -> ExitCode {
    let request = match arguments.action.clone() {
        GroupAction::Stop(NamedGroup { group }) => ClusterRequest::StopGroup { group },
        GroupAction::Start(NamedGroup { group }) => ClusterRequest::StartGroup { group },
        GroupAction::Restart { named, force } => {
            let key = match key_if_running_here(&named.group, paths) {
                Ok(key) => key,
                Err(error) => return report(Err(error)),
            };
            if !force
                && let Some(key) = key
                && let Err(error) = check_restart(&key, paths)
            {
                let why = clean(&format!("{error:#}"), 2000);
                let advice = "Nothing was stopped; --force skips this check";
                return output::fail(exit::REFUSED, format!("refused: {why}\n  {advice}"));
            }
            ClusterRequest::RestartGroup { group: named.group }
        }
    };
    match request_with_progress(request, MOVE_TIMEOUT, paths) {
        // This response also reports a failed attempt, which "refused" would misdescribe.
        Err(ClientError::Refused(why)) => output::fail(exit::REFUSED, why),
        result => report(result),
    }
}

fn key_if_running_here(name: &str, paths: &Paths) -> Result<Option<String>, ClientError> {
    let current = ControlClient::of(paths).request(ExplainQuery { level: false })?;
    let groups = &current.status.groups;
    let keys: Vec<&str> = groups.iter().map(|group| group.key.as_str()).collect();
    let key = resolve_group(name, &keys, &current.group_aliases);
    let runs_here = groups
        .iter()
        .any(|group| group.key == key && group.here == ClaimState::Running);
    Ok(runs_here.then_some(key))
}

/// Fails if a service of the group would not start again.
fn check_restart(key: &str, paths: &Paths) -> Result<()> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "only root can check the services; use sudo"
    );
    let configuration = config_files::load(paths).files?.configuration;
    let group = configuration.groups.iter().find(|group| group.key == key);
    let group = group.context("haresources has an edit of this group that is not applied")?;

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let problems = runtime.block_on(preflight::before_restart(&configuration, group));
    ensure!(problems.is_empty(), problems.join("; "));
    Ok(())
}
