//! `systole drill`: tests notifications on the live cluster, then moves each group to its standby
//! and back.

mod steps;

use crate::commands::client::{ClientError, ControlClient, ExplainQuery};
use crate::commands::output;
use crate::commands::status::StatusReport;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use steps::{DrillRun, DrillStep};
use systole_hands::control::drill::DrillJournal;
use systole_host::paths::Paths;
use systole_protocol::exit;
use systole_protocol::health::{ProblemCause, StatusProblem};
use systole_protocol::{FindingKind, resolve_group};
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, NodeName, NodeState};

/// A group that moved within this time may be about to move again.
const SETTLED_MS: u64 = 10_000;

/// Arguments of `systole drill`.
#[derive(Debug, Clone, Args)]
pub struct DrillArgs {
    /// A group's name, its service address, or a service unique to it [default: all groups]
    group: Option<String>,
    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation, or whether the test notification arrived
    #[arg(long, short)]
    yes: bool,
    /// For cron: move only the groups that need a drill, only if everything is fine, and notify only of a failure
    #[arg(long)]
    scheduled: bool,
}

/// Runs `systole drill`.
pub fn run(arguments: &DrillArgs, paths: &Paths) -> ExitCode {
    match drill(arguments, paths) {
        Ok(code) => ExitCode::from(code),
        Err(error) if error.is::<StatusUnavailable>() => output::fail(exit::NO_DAEMON, error),
        Err(error) => output::fail(exit::REFUSED, error),
    }
}

/// The daemon's status could not be read. This error has its own exit status.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct StatusUnavailable(ClientError);

fn drill(arguments: &DrillArgs, paths: &Paths) -> Result<u8> {
    let mut status_report = fetch_status(paths)?;
    if !rustix::process::geteuid().is_root() && !arguments.dry_run {
        bail!("refused: only root may run a drill; run this with sudo");
    }
    let mut drill = DrillRun::new(paths, arguments.scheduled);
    // First move back any group that an interrupted drill left on its standby, even if the new
    // drill is then refused.
    let mut journal = None;
    if !arguments.dry_run {
        let opened = DrillJournal::open(&paths.run_dir)
            .context("refused: cannot open the drill's state file")?;
        let mut opened =
            opened.context("refused: another drill is in progress; wait until it has finished")?;
        let interrupted = opened.read().unwrap_or_else(|error| {
            eprintln!("warning: cannot tell whether an earlier drill was interrupted: {error}");
            None
        });
        if let Some(back) = interrupted {
            let name = status_report
                .status
                .groups
                .iter()
                .find(|group| group.key == back.group)
                .map_or(&*back.group, GroupStatus::label);
            println!(
                "an earlier drill was interrupted: moving {name} back to {}",
                back.node
            );
            drill.go_back(&mut opened, &back, name)?;
            status_report = fetch_status(paths)?;
        }
        journal = Some(opened);
    }

    if arguments.scheduled && !is_at_rest(&status_report) {
        println!("no drill: the cluster is not fine, or a node is drained");
        return Ok(0);
    }
    let mut steps = plan(&status_report, arguments.group.as_deref()).context("refused")?;
    if arguments.scheduled {
        let unverified = status_report.verdict().notes.until_drill;
        steps.retain(|step| unverified.contains(&step.group));
    }
    if steps.is_empty() {
        println!("no drill: it would verify nothing new");
        return Ok(0);
    }

    println!("The drill will take these steps, and leave every group where it is now:");
    if !arguments.scheduled {
        println!("  - send a test notification to every `#@ notify` recipient in ha.cf");
    }
    steps.iter().for_each(|step| println!("  - {step}"));
    let Some(mut journal) = journal else {
        return Ok(0);
    };
    if !arguments.yes && !arguments.scheduled && !agreed()? {
        println!("cancelled; nothing was changed");
        return Ok(exit::REFUSED);
    }

    let notified = arguments.scheduled
        || drill
            .test_notifications()
            .is_some_and(|sent| sent == 0 || arguments.yes || was_seen());
    drill.begin().context("cannot set up signal handling")?;
    steps
        .iter()
        .try_for_each(|step| drill.there_and_back(&mut journal, step))?;
    let after = fetch_status(paths)?;
    ensure!(
        active_nodes(&status_report) == active_nodes(&after),
        "some groups are not back on their original node; see systole status and systole why"
    );
    println!(
        "{}",
        if notified {
            "the drill passed"
        } else {
            "the switchovers passed, but the notification test failed; check the `#@ notify` lines in ha.cf"
        }
    );
    Ok(if notified { 0 } else { exit::REFUSED })
}

/// Returns whether a drill may begin although nobody watches it.
fn is_at_rest(status_report: &StatusReport) -> bool {
    let nodes = &status_report.status.nodes;
    status_report.verdict().failover.is_ready() && !nodes.iter().any(|node| node.drained)
}

fn fetch_status(paths: &Paths) -> Result<StatusReport, StatusUnavailable> {
    ControlClient::of(paths)
        .request(ExplainQuery { level: false })
        .map_err(StatusUnavailable)
}

fn active_nodes(status_report: &StatusReport) -> Vec<(String, Vec<NodeName>)> {
    status_report
        .status
        .groups
        .iter()
        .map(|group| (group.key.clone(), group.active_nodes.clone()))
        .collect()
}

/// Checks that the cluster is ready for a drill, and returns one step for each group.
fn plan(status_report: &StatusReport, wanted: Option<&str>) -> Result<Vec<DrillStep>> {
    // The drill tests notifications itself, so a known delivery failure does not block it.
    let mut problems = status_report.problems();
    problems.retain(|problem| {
        !problem
            .key
            .as_ref()
            .is_some_and(|key| FindingKind::Notifications.has_key(key))
    });
    problems.retain(|problem| problem.code > 0);
    if let Some(problem) = problems.iter().find(|problem| prevents_drill(problem)) {
        return Err(anyhow!("a drill needs a healthy cluster: {}", problem.text));
    }
    for problem in &problems {
        eprintln!("warning: {}", problem.text_with_key());
    }

    let status = &status_report.status;
    let other = status
        .nodes
        .iter()
        .filter(|node| !node.me && node.state == NodeState::Active);
    let other = match other.collect::<Vec<_>>()[..] {
        [one] if one.systole == Some(true) => &one.name,
        [one] => {
            return Err(anyhow!(
                "{} runs Heartbeat, which cannot move individual groups. Upgrade that node to Systole before a drill",
                one.name
            ));
        }
        _ => {
            bail!("a drill needs exactly two online nodes; `systole status` shows which are online")
        }
    };
    let keys: Vec<&str> = status
        .groups
        .iter()
        .map(|group| group.key.as_str())
        .collect();
    let key = wanted.map(|word| resolve_group(word, &keys, &status_report.group_aliases));
    // By default, skip groups that run wherever a service's elected leader is (`follow=`), because
    // they cannot be moved on request.
    let tried = |group: &&GroupStatus| {
        key.as_ref()
            .map_or(group.follows.is_none(), |key| *key == group.key)
    };
    let chosen: Vec<_> = status.groups.iter().filter(tried).collect();
    if chosen.is_empty() && key.is_none() {
        bail!(
            "a drill has nothing to move, because every group follows a leader chosen by other software, such \
             as Patroni (`follow=` in haresources). Test a switchover with that software instead"
        );
    }
    if chosen.is_empty() {
        let names: Vec<&str> = status.groups.iter().map(GroupStatus::label).collect();
        return Err(anyhow!(
            "no group is called {:?}; the groups are {}",
            wanted.unwrap_or_default(),
            names.join(", ")
        ));
    }
    if let Some(group) = status.groups.iter().find(|group| {
        matches!(
            group.here,
            ClaimState::Starting | ClaimState::Stopping | ClaimState::Want
        ) || group.since_ms < SETTLED_MS
    }) {
        return Err(anyhow!(
            "{} has just moved or is about to; try again in ten seconds",
            group.label()
        ));
    }
    let step = |group: &&GroupStatus| {
        let home = group
            .active_nodes
            .first()
            .with_context(|| {
                format!(
                    "{} is not running on any node; to see why, run: systole why",
                    group.label()
                )
            })?
            .clone();
        let to = if home == status.node {
            other.clone()
        } else {
            status.node.clone()
        };
        Ok(DrillStep {
            group: group.key.clone(),
            name: group.label().to_owned(),
            from: home,
            to,
        })
    };
    chosen.iter().map(step).collect()
}

/// Returns false for a finding with which the groups can still move and come back, such as an
/// expired certificate. The preparation of each move has the last word.
fn prevents_drill(problem: &StatusProblem) -> bool {
    use FindingKind::{AddressPreflight, Service, ServicePreflight, ServiceProbe};
    match &problem.cause {
        ProblemCause::Finding(key) | ProblemCause::PeerFinding { key, .. } => {
            [AddressPreflight, Service, ServicePreflight, ServiceProbe]
                .iter()
                .any(|kind| kind.has_key(key))
        }
        ProblemCause::ReplicaRisk { .. } | ProblemCause::MoveFailed(_) => false,
        // A boot may never end, unlike the daemon's first checks.
        ProblemCause::NodeStarting(_) => problem.key.is_none(),
        _ => true,
    }
}

fn agreed() -> Result<bool> {
    if !std::io::stdin().is_terminal() {
        bail!(
            "refused: cannot ask for confirmation without a terminal; in a script, use: systole drill --yes"
        );
    }
    Ok(confirm(
        "Each service will be interrupted twice, for the duration of a switchover. Continue?",
    ))
}

/// Asks the operator whether the notification arrived, because a mail or chat service may accept a
/// message and drop it later.
fn was_seen() -> bool {
    let status_report = confirm("Did every recipient receive the test notification?");
    if !status_report {
        println!(
            "If an email is missing, check the spam folder and the mail log. If a chat message is missing, name \
             the chat service in ha.cf, for example: #@ notify teams=https://..."
        );
    }
    status_report
}

pub(crate) fn confirm(question: &str) -> bool {
    print!("{question} [y/N] ");
    let _ = std::io::stdout().flush();
    let mut answer = String::new();
    // End of input counts as no.
    let _ = std::io::stdin().read_line(&mut answer);
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}
