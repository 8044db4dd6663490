//! `systole why`: explains where each group runs, why, and how long each step took.

#[cfg(test)]
mod tests;
mod text;

use crate::commands::client::{ControlClient, ExplainQuery};
use crate::commands::output;
use crate::commands::status::StatusReport;
use clap::Args;
use serde_json::{Value, json};
use std::process::ExitCode;
use systole_host::paths::Paths;
use systole_protocol::decision::{DecisionRecord, GroupDecisions, StageKind};
use systole_protocol::exit;
use systole_protocol::health::maintenance::maintenance_problem;
use systole_protocol::text::clean;
use systole_protocol::{Finding, resolve_group};
use systole_sys::wait::wall_ms;
use systole_types::ClusterStatus;
use systole_types::status::GroupStatus;

/// Arguments of `systole why`.
#[derive(Debug, Clone, Args)]
pub struct WhyArgs {
    /// A group's name, its service address, or a service unique to it [default: all groups]
    group: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs `systole why`.
pub fn run(arguments: &WhyArgs, paths: &Paths) -> ExitCode {
    let StatusReport {
        status,
        age_ms,
        decisions,
        node_findings: found,
        group_aliases: aliases,
        ..
    } = match ControlClient::of(paths).request(ExplainQuery { level: false }) {
        Ok(status_report) => status_report,
        Err(error) => return output::fail(exit::NO_DAEMON, error),
    };
    let keys: Vec<&str> = status
        .groups
        .iter()
        .map(|group| group.key.as_str())
        .collect();
    let named = arguments
        .group
        .as_deref()
        .map(|word| resolve_group(word, &keys, &aliases));
    let wanted = |group: &&GroupStatus| named.as_ref().is_none_or(|key| *key == group.key);
    let groups: Vec<(&GroupStatus, Option<&GroupDecisions>)> = status
        .groups
        .iter()
        .filter(wanted)
        .map(|group| {
            (
                group,
                decisions
                    .iter()
                    .find(|group_decisions| group_decisions.group == group.group),
            )
        })
        .collect();
    if let (true, Some(named)) = (groups.is_empty(), &named) {
        let names: Vec<&str> = status.groups.iter().map(GroupStatus::label).collect();
        eprintln!(
            "systole: no group is called {named:?}; the groups are {}",
            clean(&names.join(", "), 4096)
        );
        return ExitCode::from(exit::REFUSED);
    }
    let text = if arguments.json {
        let all: Vec<Value> = groups
            .iter()
            .map(|(group, group_decisions)| object(group, *group_decisions))
            .collect();
        let whole = json!({ "node": status.node, "age_ms": age_ms, "groups": all });
        serde_json::to_string_pretty(&whole).unwrap_or_default() + "\n"
    } else {
        page(&status, age_ms, &groups, &found.findings)
    };
    output::print(
        &if arguments.json {
            text
        } else {
            crate::commands::terminal::fit(&text)
        },
        0,
    )
}

fn page(
    status: &ClusterStatus,
    age_ms: u64,
    groups: &[(&GroupStatus, Option<&GroupDecisions>)],
    findings: &[Finding],
) -> String {
    let maintenance = maintenance_problem(status, wall_ms())
        .map(|maintenance| clean(&maintenance.text, 1000) + ".\n\n");
    let old = text::stale_warning(age_ms) + &maintenance.unwrap_or_default();
    if groups.is_empty() {
        return old + "No group is configured in haresources.\n";
    }
    let sections = groups
        .iter()
        .map(|(group, group_decisions)| text::group(group, *group_decisions, findings, status));
    let sections: Vec<String> = sections.collect();
    old + &sections.join("\n")
}

/// Returns the JSON for one group, newest decision first. Keys may be added, but never changed or
/// removed.
fn object(group: &GroupStatus, group_decisions: Option<&GroupDecisions>) -> Value {
    let decisions: Vec<Value> = group_decisions
        .iter()
        .flat_map(|group_decisions| group_decisions.records.iter().rev())
        .map(decision)
        .collect();
    json!({
        "group": group.key,
        "home": group.home,
        "owners": group.active_nodes,
        "here": group.here,
        "since_ms": group.since_ms,
        "why": group.why,
        "refused": group_decisions.map(|group_decisions| &group_decisions.refused[..]).unwrap_or_default(),
        "decisions": decisions,
    })
}

/// Returns the JSON for one decision. Times are in milliseconds since its first stage.
fn decision(record: &DecisionRecord) -> Value {
    let stages = record.in_order();
    let first = stages.first().map_or(0, |stage| stage.at_ns);
    let stage = |stage: &&systole_protocol::decision::DecisionStage| {
        json!({
            "stage": stage.mark,
            "of": stage.of,
            "at_ms": ms(stage.at_ns.saturating_sub(first)),
            "took_ms": stage.took_ns.map(ms),
        })
    };
    json!({
        "what": record.what,
        "at_ms": record.at_ms,
        "why": record.why,
        "from": record.from,
        "verdict": record.limit,
        "outcome": record.outcome,
        "refused_before": record.refused,
        "stages": stages.iter().map(stage).collect::<Vec<_>>(),
        "verdict_to_answer_ms": between(record, StageKind::Verdict).map(ms),
    })
}

/// Returns the nanoseconds from a stage until the last service passed its first health check.
fn between(record: &DecisionRecord, from: StageKind) -> Option<u64> {
    let stages = record.in_order();
    let from = stages.iter().find(|stage| stage.mark == from)?.at_ns;
    let answered = stages
        .iter()
        .rev()
        .find(|stage| stage.mark == StageKind::Answered)?
        .at_ns;
    Some(answered.saturating_sub(from))
}

/// Converts nanoseconds to milliseconds, with three decimal places.
#[allow(
    clippy::cast_precision_loss,
    reason = "a span in microseconds is far below 2^52"
)]
fn ms(ns: u64) -> f64 {
    (ns / 1000) as f64 / 1000.0
}
