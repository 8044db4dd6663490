//! The text output of `systole why`.

use super::{between, ms};
use crate::commands::status::describe_timeout;
use std::fmt::Write as _;
use systole_protocol::Finding;
use systole_protocol::decision::{
    DecisionKind, DecisionOutcome, DecisionRecord, DecisionStage, GroupDecisions, RefusedAction,
    StageKind,
};
use systole_protocol::health::safeguards::is_unready_standby;
use systole_protocol::health::{detection, group_problems};
use systole_protocol::text::clean;
use systole_protocol::time::{LocalTimestamp, span};
use systole_sys::wait::wall_ms;
use systole_types::status::{GroupStatus, TimeoutReason};
use systole_types::{ClaimState, ClusterStatus};

/// The length limit for text received from the daemon.
const LONG: usize = 1000;

/// Returns a warning if the status is stale, and otherwise an empty string.
pub fn stale_warning(age_ms: u64) -> String {
    if age_ms < 2000 {
        return String::new();
    }
    format!(
        "The daemon's main process is not responding; this information is {} old. That process sends the \
         heartbeats. Check the log of systoled.\n\n",
        span(age_ms)
    )
}

/// Explains the state and the latest decisions of one group.
pub fn group(
    group: &GroupStatus,
    group_decisions: Option<&GroupDecisions>,
    findings: &[Finding],
    status: &ClusterStatus,
) -> String {
    let mut out = String::new();
    let me = &status.node;
    let name = group
        .name
        .as_ref()
        .filter(|name| !group.key.contains(*name));
    let key = clean(
        &name.map_or_else(
            || group.key.clone(),
            |name| format!("{} ({name})", group.key),
        ),
        400,
    );
    // Use the group's recorded period where it applies: it may be longer than `since_ms`, which is
    // reset when the daemon restarts.
    let period = group
        .period
        .as_ref()
        .filter(|period| period.on.as_ref() == Some(me) || !group.here.is_held());
    let why = if is_unready_standby(group, findings) {
        "this node is the standby, but is not ready"
    } else {
        &group.why
    };
    let why = clean(why, LONG);
    let since = span(period.map_or(0, |period| period.for_ms).max(group.since_ms));
    let others: Vec<&str> = group
        .active_nodes
        .iter()
        .filter(|active_node| *active_node != me)
        .map(|active_node| active_node.as_str())
        .collect();
    let _ = match (group.here, others.as_slice()) {
        (ClaimState::Running, _) => writeln!(out, "{key} runs here, on {me} (for {since}): {why}."),
        (ClaimState::Starting, _) => {
            writeln!(out, "{key} is starting here, on {me} (for {since}): {why}.")
        }
        (ClaimState::Stopping, _) => {
            writeln!(out, "{key} is stopping here, on {me} (for {since}): {why}.")
        }
        (ClaimState::Blocked, _) => {
            writeln!(
                out,
                "{key} could not be stopped here, on {me}, and may still run (for {since}): {why}."
            )
        }
        (_, []) => writeln!(
            out,
            "{key} is not running on any reachable node. Inactive on {me} for {since}: {why}."
        ),
        (_, others) => writeln!(
            out,
            "{key} runs on {}. Inactive on {me} for {since}: {why}.",
            others.join(" and ")
        ),
    };
    for problem in group_problems(group, me, wall_ms()) {
        let _ = writeln!(out, "  ! {}", clean(&problem.text, LONG));
    }
    let concerns_group = |finding: &&Finding| {
        finding.service().is_some_and(|of| of.group == group.group)
            || finding.group.as_ref() == Some(&group.key)
            || finding.makes_unready(&group.key)
    };
    for finding in findings.iter().filter(concerns_group) {
        let _ = writeln!(out, "  ! {}", clean(&finding.text, LONG));
    }
    let Some(group_decisions) = group_decisions else {
        return out
            + "  This node has made no decision to start or stop the group since the daemon started.\n";
    };
    refusals(
        &mut out,
        "This node has since refused to start the group",
        &group_decisions.refused,
    );
    // Show the latest start and the latest stop.
    let last = |start: bool| {
        group_decisions
            .records
            .iter()
            .rposition(|record| record.is_start() == start)
    };
    let mut places: Vec<usize> = [last(true), last(false)].into_iter().flatten().collect();
    places.sort_unstable_by(|one, other| other.cmp(one));
    for record in places
        .into_iter()
        .filter_map(|place| group_decisions.records.get(place))
    {
        write_decision(&mut out, record, group);
    }
    out
}

/// Explains why the peer's failure was not detected sooner. A reason that always applies to this
/// group takes precedence over a temporary one.
fn timeout_reason(limit: TimeoutReason, group: &GroupStatus) -> String {
    let passes = matches!(
        limit,
        TimeoutReason::Learning
            | TimeoutReason::NotEarlier
            | TimeoutReason::OneLink
            | TimeoutReason::Unwitnessed
    );
    let of_group = group
        .network
        .as_ref()
        .and_then(|network| detection::reason(network.detection?.limit));
    match of_group {
        Some(why) if passes => format!("deadtime, because {why}"),
        _ => describe_timeout(limit).to_owned(),
    }
}

fn write_decision(out: &mut String, record: &DecisionRecord, group: &GroupStatus) {
    let what = match record.what {
        DecisionKind::Taken => record.from.as_ref().map_or_else(
            || "Started here".to_owned(),
            |node| format!("Taken over from {node}"),
        ),
        DecisionKind::Restarted => "Restarted here".to_owned(),
        DecisionKind::Kept => "Kept running here".to_owned(),
        DecisionKind::Released => "Stopped here".to_owned(),
    };
    let _ = writeln!(
        out,
        "\n  {what} {}: {}.",
        moment(record.at_ms),
        clean(&record.why, LONG)
    );
    let silence = record
        .limit
        .and_then(|limit| Some((limit, until_verdict(record)?, record.from.as_ref()?)));
    if let Some((limit, silent_ns, node)) = silence {
        let silent = span(silent_ns / 1_000_000);
        let _ = writeln!(
            out,
            "  {node} was declared dead after {silent} without a heartbeat ({}).",
            timeout_reason(limit, group)
        );
    }
    refusals(out, "Refused before that", &record.refused);
    let _ = match &record.outcome {
        Some(DecisionOutcome::Failed { why }) => {
            writeln!(out, "  It failed: {}.", clean(why, LONG))
        }
        Some(DecisionOutcome::Done) => Ok(()),
        None => writeln!(out, "  This is still in progress."),
    };
    let stages = record.in_order();
    let first = stages.first().map_or(0, |stage| stage.at_ns);
    let mut before = None;
    for stage in stages {
        let step = before
            .replace(stage.at_ns)
            .map_or_else(String::new, |at| format!("+{:.1}", ms(stage.at_ns - at)));
        let _ = writeln!(
            out,
            "  {:>10.1} ms {step:>10}  {}",
            ms(stage.at_ns - first),
            describe_stage(stage, record)
        );
    }
    let spans = [
        (StageKind::Verdict, "failure detection"),
        (StageKind::LettingGo, "the start of the switchover"),
    ];
    for (mark, name) in spans {
        if let Some(took_ns) = between(record, mark) {
            let _ = writeln!(
                out,
                "  From {name} to the first successful health check: {:.1} ms.",
                ms(took_ns)
            );
        }
    }
}

fn until_verdict(record: &DecisionRecord) -> Option<u64> {
    let at = |mark| {
        record
            .stages
            .iter()
            .find(|stage| stage.mark == mark)
            .map(|stage| stage.at_ns)
    };
    Some(at(StageKind::Verdict)?.saturating_sub(at(StageKind::LastBeat)?))
}

fn refusals(out: &mut String, when: &str, refused: &[RefusedAction]) {
    for RefusedAction { at_ms, why } in refused {
        let _ = writeln!(out, "  {when}, {}: {}.", moment(*at_ms), clean(why, LONG));
    }
}

fn describe_stage(stage: &DecisionStage, record: &DecisionRecord) -> String {
    let from = record
        .from
        .as_ref()
        .map_or("the peer", |node| node.as_str());
    let of = clean(stage.of.as_deref().unwrap_or("resource"), 200);
    let took = stage
        .took_ns
        .map_or_else(String::new, |took| format!(", in {:.1} ms", ms(took)));
    match stage.mark {
        StageKind::LastBeat => format!("last heartbeat received from {from}"),
        StageKind::Asked => "requested by an operator".to_owned(),
        StageKind::Questioned => format!("first unanswered probe to {from}"),
        StageKind::ArpProbeSent => "ARP probe sent for the service address".to_owned(),
        StageKind::ArpProbeFinished => "ARP probe finished".to_owned(),
        StageKind::Verdict => format!("{from} declared dead"),
        StageKind::LettingGo => format!("{from} began to stop the group"),
        StageKind::Decided if record.what == DecisionKind::Released => {
            "decided to stop the group".to_owned()
        }
        StageKind::Decided if record.what == DecisionKind::Restarted => {
            "decided to restart the group".to_owned()
        }
        StageKind::Decided => "decided to run the group here; peers informed".to_owned(),
        StageKind::Stopped => format!("{of} stopped{took}"),
        StageKind::Released => "group fully stopped".to_owned(),
        StageKind::AddressUp => format!("{of} up"),
        StageKind::Announced => format!("{of} announced"),
        StageKind::Started => format!("{of} started{took}"),
        StageKind::Answered => format!("{of} passed its first health check"),
    }
}

/// Formats a Unix time in milliseconds as local time, such as `on 2026-12-17 at 16:40:01`.
fn moment(at_ms: u64) -> String {
    let at = LocalTimestamp::at(at_ms);
    format!("on {} at {}", at.date(), at.time())
}
