//! The default output of `systole status`: at most ten lines for a healthy cluster. See detailed.rs
//! for `--verbose`.

use super::detailed::{self, StatusStyle};
use super::groups::{groups, mirror_state, volume_state};
use super::report::StatusReport;
use super::table::{YELLOW, paint};
use std::collections::BTreeMap;
use systole_protocol::ProtectionLevel;
use systole_protocol::health::{joined, quorum, since, worst};
use systole_sys::wait::wall_ms;
use systole_types::status::{GroupStatus, NodeStatus};
use systole_types::{ClaimState, NodeState};

/// With more groups than this, all groups of a node share one line.
const MAX_GROUP_LINES: usize = 3;

/// Renders the summary, without the protection level.
pub fn summary(status_report: &StatusReport, colour: bool) -> String {
    let status = &*status_report.status;
    let problems = status_report.problems();
    let now_ms = wall_ms().saturating_sub(status_report.age_ms);
    let line = |label: &str, text: &str| detailed::labelled(label, text, "", colour);

    let mut out = detailed::verdict_line(status, &problems, colour) + "\n";
    detailed::warnings(
        &mut out,
        status_report,
        &problems,
        StatusStyle {
            colour,
            verbose: false,
        },
    );
    for advice in status.nodes.iter().filter_map(detailed::deadtime_advice) {
        out += &format!("  {} {advice}\n", paint("!", YELLOW, colour));
    }
    let is_detailed = worst(&problems) > 0 || status.groups.iter().any(needs_detail);
    if is_detailed {
        groups(
            &mut out,
            status,
            &status_report.services,
            &status_report.node_findings.findings,
            now_ms,
            colour,
        );
        out.push('\n');
    } else if status.groups.len() > MAX_GROUP_LINES {
        out.push('\n');
        out.extend(
            groups_by_node(status_report)
                .iter()
                .map(|text| line("Groups:", text)),
        );
    } else {
        out.push('\n');
        out.extend(
            status
                .groups
                .iter()
                .map(|one| line("Group:", &group(one, status_report, now_ms))),
        );
    }
    for replica in status.groups.iter().flat_map(|one| &one.replica) {
        if let (Some(volume), false) = (&replica.volume, is_detailed) {
            out += &line("Volume:", &volume_state(volume));
        }
    }
    let mirrors: Vec<String> = status
        .groups
        .iter()
        .filter_map(|one| one.replica.as_ref()?.mirror.as_ref())
        .map(mirror_state)
        .collect();
    if !mirrors.is_empty() && !is_detailed {
        out += &line("Mirror:", &mirrors.join("; "));
    }
    let nodes: Vec<String> = status
        .nodes
        .iter()
        .filter(|one| one.state != NodeState::Ping)
        .map(node)
        .collect();
    out += &line("Nodes:", &nodes.join(", "));
    out += &line("Quorum:", &quorum::quorum(status));
    out + &detailed::failover_lines(status_report, colour)
}

/// Returns the protection level in one line, or in full while a fault affects it.
pub fn level(level: &ProtectionLevel) -> String {
    match &level.detail {
        Some(detail) if detail.now.is_none() => detail.headline(),
        _ => level.text.clone(),
    }
}

/// Returns true if the group has a condition that does not degrade the status but must not be
/// hidden.
fn needs_detail(group: &GroupStatus) -> bool {
    let mut warm_peers = group.warm.iter().flat_map(|warm| &warm.others);
    let has_cold_peer = group.follows.is_none()
        && warm_peers.any(|(node, ready)| !ready && !group.active_nodes.contains(node));
    let has_replica_note = group
        .replica
        .as_ref()
        .is_some_and(|replica| !replica.details.is_empty());
    has_cold_peer || has_replica_note || group.here == ClaimState::Stopping
}

fn group(group: &GroupStatus, status_report: &StatusReport, now_ms: u64) -> String {
    let mut text = format!("{} runs on {}", group.label(), joined(&group.active_nodes));
    text.extend(since(group, now_ms).map(|since| format!(" {since}")));
    text.extend(services(group, status_report).map(|services| format!("; services: {services}")));
    if group
        .replica
        .as_ref()
        .is_some_and(|replica| replica.complete && replica.is_synchronous())
    {
        text += "; replica in sync";
    }
    text
}

fn groups_by_node(status_report: &StatusReport) -> Vec<String> {
    let mut by_node = BTreeMap::<String, Vec<String>>::new();
    for group in &status_report.status.groups {
        let services = services(group, status_report)
            .map(|services| format!(" ({services})"))
            .unwrap_or_default();
        by_node
            .entry(joined(&group.active_nodes))
            .or_default()
            .push(format!("{}{services}", group.label()));
    }
    by_node
        .iter()
        .map(|(node, groups)| format!("{} on {node}: {}", groups.len(), groups.join(", ")))
        .collect()
}

fn services(group: &GroupStatus, status_report: &StatusReport) -> Option<String> {
    status_report
        .services
        .get(&group.key)
        .filter(|names| !names.is_empty())
        .map(|names| names.join(", "))
}

/// Describes a node's state. The protocol's word "active" would be mistaken for its role.
pub(super) fn node_state(node: &NodeStatus) -> &'static str {
    match node.state {
        NodeState::Active | NodeState::Ping => "online",
        NodeState::Init if !node.me => "never seen",
        NodeState::Init | NodeState::Up => "starting",
        NodeState::Dead if node.stopped => "shut down",
        NodeState::Dead if node.seen_by.is_some() => "unreachable",
        NodeState::Dead => "dead or unreachable",
    }
}

fn node(node: &NodeStatus) -> String {
    let state = node_state(node);
    let drained = if node.drained { " and drained" } else { "" };
    format!(
        "{}{} {state}{drained}",
        node.name,
        if node.me { " (this node)" } else { "" }
    )
}
