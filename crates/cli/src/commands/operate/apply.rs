//! `systole apply`: installs this node's ha.cf and haresources on all nodes, or on none (decision
//! 46).
//!
//! This file is the command, which reaches the nodes through `nodes` and first collects their plans
//! in `review`. Each node runs a
//! `participant` process, whose `transaction` decides when to `prepare`, `install` or roll back.

mod files;
mod install;
mod local;
mod nodes;
pub mod participant;
mod prepare;
mod review;
mod transaction;

use super::health;
use super::switchover::report;
use crate::commands::client::{ControlClient, StatusQuery};
use crate::commands::output;
use crate::commands::plan::consent::{ChangeOutcome, ConsentArgs};
use crate::commands::plan::has_empty_haresources;
use crate::commands::plan::interrupt;
use anyhow::{Context, bail, ensure};
use clap::Args;
use nodes::Participants;
use review::{ClusterPlan, report_lines};
use std::process::ExitCode;
use std::time::Duration;
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_protocol::apply::{ApplyOptions, ApplyPhase, ApplyStep};
use systole_protocol::exit;
use systole_types::{ClusterRequest, ClusterStatus, GroupId, NodeName};

const MOVE_TIMEOUT: Duration = Duration::from_secs(600);

/// Arguments of `systole apply`.
#[derive(Debug, Clone, Args)]
pub struct ApplyArgs {
    #[command(flatten)]
    consent: ConsentArgs,
    /// Allow running services to be restarted
    #[arg(long)]
    restart: bool,
    /// Also replace the per-node lines and unapplied edits of the peers
    #[arg(long)]
    overwrite: bool,
    /// Also replace the peers' scripts if they differ from this node's
    #[arg(long)]
    replace_scripts: bool,
    /// Continue even if a service or an address could end up on two machines, a new check fails, or
    /// a peer's change would be lost
    #[arg(long)]
    force: bool,
    /// Accept an empty haresources, which stops every group
    #[arg(long)]
    allow_empty: bool,
    /// Discard changes that were made on a peer without this node
    #[arg(long)]
    allow_outdated: bool,
}

impl ApplyArgs {
    fn options(&self, paths: &Paths) -> ApplyOptions {
        ApplyOptions {
            restart: self.restart,
            overwrite: self.overwrite,
            dry_run: self.consent.dry_run,
            force: self.force,
            // Version 0.5 needs this for a file with only comments too.
            allow_empty: self.allow_empty || !has_empty_haresources(&host_facts::sources(paths)),
            allow_outdated: self.allow_outdated || self.force,
            replace_scripts: self.replace_scripts,
            ..ApplyOptions::default()
        }
    }
}

/// `systole apply`
pub fn run(arguments: &ApplyArgs, paths: &Paths) -> ExitCode {
    if !rustix::process::geteuid().is_root() {
        return output::fail(
            exit::REFUSED,
            "only root may apply a configuration: run this with sudo",
        );
    }
    let status = match ControlClient::of(paths).request(StatusQuery) {
        Ok(response) => response.status,
        Err(error) => return report(Err(error)),
    };
    arguments.consent.finish(apply(arguments, paths, &status))
}

fn apply(
    arguments: &ApplyArgs,
    paths: &Paths,
    status: &ClusterStatus,
) -> anyhow::Result<ChangeOutcome> {
    let _lock = local::lock(paths, "command.lock")?
        .context("another `systole apply` is running on this node; wait until it has finished")?;
    let consent = arguments.consent;
    let mut participants = Participants::new(paths, status.node.clone());

    let plan = ClusterPlan::collect(
        &mut participants,
        arguments.options(paths),
        consent,
        paths,
        status,
    );
    let plan = match plan {
        Ok(plan) => plan,
        Err(error) => {
            participants.release();
            bail!("refused: {error:#}\nNothing was changed.");
        }
    };

    let result = if plan.nodes.is_empty() {
        Ok("All nodes already run with this configuration.")
    } else if consent.dry_run {
        Ok("The check passed on all nodes. Nothing was changed, because this is a dry run.")
    } else {
        install(&mut participants, &plan, consent, paths, status)
            .map(|()| "All nodes run with the new configuration.")
    };
    participants.release();
    Ok(ChangeOutcome {
        changed: !plan.nodes.is_empty(),
        ..ChangeOutcome::of(plan.lines, result?)
    })
}

/// Installs the files node by node, and then commits or rolls back.
fn install(
    participants: &mut Participants<'_>,
    plan: &ClusterPlan,
    consent: ConsentArgs,
    paths: &Paths,
    before: &ClusterStatus,
) -> anyhow::Result<()> {
    interrupt::defer()?;

    let nodes = &plan.nodes;
    let mut touched = Vec::new();
    let installed = nodes.iter().try_for_each(|node| {
        touched.push(node);
        consent.print(&format!("{node}: installing and reloading"));
        let phase = participants.run(node, &ApplyStep::Install)?;
        ensure!(
            phase == ApplyPhase::Installed,
            "the change did not complete on {node}"
        );
        Ok(())
    });
    let verified = installed
        .and_then(|()| health::wait_for_cluster(paths, before, || participants.renew_leases()))
        .and_then(|()| participants.confirm_installed(nodes));
    if let Err(error) = verified {
        let outcome = roll_back(participants, &touched, consent);
        health::print_moves(paths, before);
        bail!("{error:#}\n{outcome}");
    }

    participants.commit(nodes).context(
        "the change was not confirmed on every node, so one may return to the previous configuration. Check \
         with `systole diff`, and run `systole apply` again. Cause",
    )?;
    if let Err(error) = move_home(paths, &plan.new_groups, consent) {
        eprintln!("warning: a new group may not run on its home node: {error:#}");
    }
    health::print_problems(paths);
    Ok(())
}

/// Moves new groups to their home nodes. A restarted daemon, or one of version 0.6, does not wait for those.
fn move_home(paths: &Paths, new_groups: &[GroupId], consent: ConsentArgs) -> anyhow::Result<()> {
    let client = ControlClient::of(paths).within(MOVE_TIMEOUT);
    for group in client.request(StatusQuery)?.status.groups {
        let is_away = !group.active_nodes.is_empty() && !group.active_nodes.contains(&group.home);
        if new_groups.contains(&group.group) && is_away && group.follows.is_none() {
            let request = ClusterRequest::Move {
                group: group.key,
                node: group.home,
            };
            consent.print(&client.request(request)?);
        }
    }
    Ok(())
}

/// Rolls back in the reverse order of the installation, and describes the outcome.
fn roll_back(
    participants: &mut Participants<'_>,
    touched: &[&NodeName],
    consent: ConsentArgs,
) -> &'static str {
    let mut complete = true;
    for node in touched.iter().rev() {
        let phase = participants.run(node, &ApplyStep::RollBack);
        complete &= matches!(phase, Ok(ApplyPhase::RolledBack | ApplyPhase::Cancelled));
        let report = phase
            .and_then(|_| participants.report(node))
            .unwrap_or_else(|error| format!("cannot confirm the rollback: {error:#}"));
        consent.print(&report_lines(node, &report).join("\n"));
    }
    if complete {
        "All nodes run with the previous configuration."
    } else {
        "Not every node has rolled back; see above, `systole status` and `systole diff`. Each node keeps its \
         previous files as NAME.before-apply until it has restored them."
    }
}
