//! `systole history`: lists the events of all nodes in one sequence, each with its own node's
//! timestamp.

mod follow;
mod order;
mod since;
#[cfg(test)]
mod tests;

use crate::commands::client::{ClientError, ControlClient, History};
use crate::commands::{output, terminal};
use clap::Args;
use order::MergedEvent;
use serde_json::json;
use since::HistoryStart;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;
use systole_host::paths::Paths;
use systole_protocol::NodeHistory;
use systole_protocol::exit;
use systole_protocol::text::clean;
use systole_protocol::time::LocalTimestamp;
use systole_types::NodeName;

/// Clock differences below this are not reported.
const SAME_CLOCK_MS: u64 = 1000;
const DEFAULT_EVENT_COUNT: usize = 40;
/// Events less than this far apart belong to one incident.
const INCIDENT_MS: u64 = 3000;

/// Arguments of `systole history`.
#[derive(Debug, Clone, Args)]
pub struct HistoryArgs {
    /// The number of recent events to show [default: 40, extended to the start of an incident]
    #[arg(long, value_name = "LINES", value_parser = clap::value_parser!(u32).range(1..))]
    last: Option<u32>,
    /// Show the events of this last period (2h), or from this local time on (14:30, 2026-01-31,
    /// "2026-01-31 14:30")
    #[arg(long, value_name = "TIME", value_parser = HistoryStart::parse)]
    since: Option<HistoryStart>,
    /// Keep printing new events; with --json, one object on each line
    #[arg(long, short)]
    follow: bool,
    /// Also show routine events, such as a link that comes up at a start; --json always does
    #[arg(long)]
    all: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl HistoryArgs {
    fn shows(&self, event: &MergedEvent<'_>) -> bool {
        self.all || self.json || !event.entry.routine
    }
}

/// The history of each node.
pub type NodeHistories = BTreeMap<NodeName, NodeHistory>;

/// Runs `systole history`.
pub fn run(arguments: &HistoryArgs, paths: &Paths) -> ExitCode {
    let histories = match ControlClient::of(paths).request(History) {
        Ok(histories) => histories,
        Err(error @ (ClientError::Refused(_) | ClientError::Outdated)) => {
            return output::fail(exit::REFUSED, error);
        }
        Err(error) => return output::fail(exit::NO_DAEMON, error),
    };
    let mut lines = order::merge(&histories);
    lines.retain(|line| arguments.shows(line));
    let mut lines = last_of(
        lines,
        arguments
            .last
            .or(arguments.since.as_ref().map(|_| u32::MAX)),
    );
    if let Some(since) = &arguments.since {
        lines.retain(|line| since.includes(line.local_ms));
        for node in since.incomplete(&histories) {
            eprintln!(
                "systole: earlier events of {node} are only in its log: journalctl -t heartbeat"
            );
        }
    }
    if arguments.follow {
        return follow::run(&histories, &lines, arguments, paths);
    }

    let text = if arguments.json {
        object(&histories, &lines)
    } else {
        terminal::fit(&page(&histories, &lines))
    };
    output::print(&text, 0)
}

/// Returns the latest events in order. Without an explicit count, the list never starts in the
/// middle of an incident.
pub fn newest(histories: &NodeHistories, last: Option<u32>) -> Vec<MergedEvent<'_>> {
    last_of(order::merge(histories), last)
}

fn last_of(mut lines: Vec<MergedEvent<'_>>, last: Option<u32>) -> Vec<MergedEvent<'_>> {
    let mut first = lines
        .len()
        .saturating_sub(last.map_or(DEFAULT_EVENT_COUNT, |last| last as usize));
    while last.is_none()
        && first > 0
        && lines[first].local_ms.abs_diff(lines[first - 1].local_ms) < INCIDENT_MS
    {
        first -= 1;
    }
    lines.split_off(first)
}

fn page(histories: &NodeHistories, lines: &[MergedEvent<'_>]) -> String {
    let width = histories
        .keys()
        .map(|node| node.as_str().chars().count())
        .max()
        .unwrap_or_default();
    // An event whose position rests only on its timestamp is marked in the output, but only if the
    // nodes' clocks differ.
    let differs = |history| matches!(history, &NodeHistory::Received { ahead_ms, .. } if ahead_ms.unsigned_abs() >= SAME_CLOCK_MS);
    let clocks_differ = histories.values().any(differs);
    let mut text = String::new();
    let mut day = String::new();
    for MergedEvent {
        node,
        entry,
        order_known: sure,
        ..
    } in lines
    {
        let time = LocalTimestamp::at(entry.at_ms);
        let today = time.date();
        let clock = time.tenth();
        if day != today {
            let _ = writeln!(text, "{today}");
            day = today;
        }
        let sign = if clocks_differ && !sure { '~' } else { ' ' };
        let _ = writeln!(
            text,
            "{sign} {clock}  {:width$}  {}",
            node.as_str(),
            clean(&entry.text, 4000)
        );
    }
    if lines.is_empty() {
        text.push_str("no events\n");
    }
    if clocks_differ && lines.iter().any(|line| !line.order_known) {
        text.push_str("~ marks events whose order is estimated from the clocks of both nodes\n");
    }
    text.extend(remarks(histories).map(|remark| remark + "\n"));
    text
}

/// Remarks on nodes whose history is missing, or whose clock differs.
pub fn remarks(histories: &NodeHistories) -> impl Iterator<Item = String> {
    histories
        .iter()
        .filter_map(|(node, history)| match history {
            NodeHistory::Unknown { why } => Some(format!(
                "the events of {node} are missing: {}",
                clean(why, 1000)
            )),
            NodeHistory::Received { ahead_ms, .. } if ahead_ms.unsigned_abs() >= SAME_CLOCK_MS => {
                let by = ahead_ms.unsigned_abs() / 1000;
                let way = if *ahead_ms > 0 { "ahead of" } else { "behind" };
                Some(format!(
                    "the clock of {node} is {by} s {way} ours; check NTP on both nodes"
                ))
            }
            NodeHistory::Received { .. } => None,
        })
}

/// Renders the JSON output. Keys may be added, but never changed or removed.
fn object(histories: &NodeHistories, lines: &[MergedEvent<'_>]) -> String {
    let node = |(node, history): (&NodeName, &NodeHistory)| match history {
        NodeHistory::Received { ahead_ms, .. } => {
            json!({ "node": node, "clock_ahead_ms": ahead_ms })
        }
        NodeHistory::Unknown { why } => json!({ "node": node, "missing": why }),
    };
    let nodes: Vec<_> = histories.iter().map(node).collect();
    let events: Vec<_> = lines.iter().map(event_json).collect();
    serde_json::to_string_pretty(&json!({ "nodes": nodes, "events": events })).unwrap_or_default()
        + "\n"
}

fn event_json(line: &MergedEvent<'_>) -> serde_json::Value {
    json!({ "node": line.node, "at_ms": line.entry.at_ms, "text": line.entry.text, "order_known": line.order_known })
}
