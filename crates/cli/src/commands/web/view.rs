//! Builds the content of the status page, which the browser only renders. This JSON is not a stable
//! interface.

mod services;
mod uptime;

use super::node_links::NodePageLink;
use crate::commands::inspect::history::{self, NodeHistories};
use crate::commands::status::StatusReport;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use systole_protocol::decision::DecisionOutcome;
use systole_protocol::exit;
use systole_protocol::health::availability::{
    GroupAvailability, availability, is_cut_off, why_down,
};
use systole_protocol::health::{
    self, StatusProblem, joined, quorum, readiness, safeguards, since, switchover,
};
use systole_protocol::text::{clean, several};
use systole_protocol::time::{LocalTimestamp, span};
use systole_sys::wait::wall_ms;
use systole_types::readiness::{SafeguardCheck, SafeguardHealth};
use systole_types::status::ClientService;
use systole_types::status::{GroupStatus, LinkStatus, NodeStatus, PeerProblem, QuorumStatus};
use systole_types::{ClusterStatus, NodeName, NodeState, QuorumRule};

/// The severity that selects a colour, ordered worst first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ViewSeverity {
    Down,
    Degraded,
    Fine,
    #[default]
    Unknown,
}

/// The content of the page.
#[derive(Debug, Default, Serialize)]
pub struct PageView {
    pub tone: ViewSeverity,
    pub word: &'static str,
    pub headline: String,
    pub why: String,
    pub since: Option<String>,
    pub node: String,
    pub time: String,
    pub others: Vec<NodePageLink>,
    pub troubles: Vec<ViewMessage>,
    pub failover: Vec<ViewMessage>,
    pub nodes: Vec<ViewRow>,
    pub groups: Vec<ViewRow>,
    pub uptime: Option<uptime::UptimeView>,
    pub safeguards: Vec<ViewRow>,
    pub history: Vec<Value>,
    pub remarks: Vec<String>,
}

/// A message with its severity.
#[derive(Debug, Serialize)]
pub struct ViewMessage {
    tone: ViewSeverity,
    text: String,
}

/// One row of the status page: a node, a group, or a safeguard such as a fence device.
#[derive(Debug, Default, Serialize)]
pub struct ViewRow {
    pub name: String,
    tone: ViewSeverity,
    state: String,
    note: Option<String>,
    links: Vec<ViewMessage>,
    /// A group's services, replica, mirror and certificates.
    parts: Vec<ViewRow>,
    /// True for a witness, which the page draws below the pair.
    witness: bool,
}

/// Builds the view for an unreachable daemon. It is grey rather than red, because the peer may be
/// serving.
pub fn without_daemon(why: String) -> PageView {
    let headline = "The daemon does not answer".to_owned();
    let time = LocalTimestamp::at(wall_ms()).time();
    PageView {
        word: "unknown",
        headline,
        time,
        troubles: vec![ViewMessage {
            tone: ViewSeverity::Down,
            text: why,
        }],
        ..PageView::default()
    }
}

/// Builds the view from the status and the history.
pub fn of(status_report: &StatusReport, histories: &NodeHistories) -> PageView {
    let status = &*status_report.status;
    let now_ms = wall_ms();
    let (mut problems, remarks): (Vec<_>, Vec<_>) = status_report
        .problems()
        .into_iter()
        .partition(|one| one.code > 0 || one.is_unmonitored());
    // A service's own error comes early, because the rest of the list may be folded.
    let quotes_error = |one: &StatusProblem| {
        let mut errors = status
            .groups
            .iter()
            .filter_map(|group| group.failure.as_ref());
        errors.any(|error| one.text.contains(error.trim_end_matches('.')))
    };
    problems.sort_by_cached_key(|one| std::cmp::Reverse((one.code, quotes_error(one))));
    let tone = |one: &StatusProblem| {
        if one.code == exit::DOWN {
            ViewSeverity::Down
        } else {
            ViewSeverity::Degraded
        }
    };
    let maintained = status.maintenance.is_some() && health::worst(&problems) < exit::DOWN;
    let mut groups: Vec<ViewRow> = status
        .groups
        .iter()
        .map(|one| ViewRow {
            parts: services::of(one, status_report, now_ms),
            ..group(one, status, now_ms)
        })
        .collect();
    groups.sort_by_key(|row| row.tone);
    let remarks = remarks
        .into_iter()
        .map(|one| one.text_with_key())
        .chain(history::remarks(histories).map(|text| format!("History: {text}")));
    let nodes = status
        .nodes
        .iter()
        .filter(|one| one.state != NodeState::Ping);
    let view = PageView {
        tone: problems.first().map_or(ViewSeverity::Fine, tone),
        word: if maintained {
            "maintenance"
        } else {
            health::headline(&problems)
        },
        node: status.node.to_string(),
        time: LocalTimestamp::at(now_ms).time(),
        troubles: problems
            .iter()
            .map(|one| ViewMessage {
                tone: tone(one),
                text: one.text_with_key(),
            })
            .collect(),
        failover: failover(status_report),
        nodes: nodes
            .map(|one| node(one, status))
            .chain(status.quorum.iter().flat_map(witness))
            .collect(),
        groups,
        safeguards: status
            .safeguards
            .iter()
            .map(|check| safeguard(check, status))
            .collect(),
        uptime: status_report
            .incidents
            .as_ref()
            .map(|log| uptime::of(log, now_ms)),
        history: days(histories, now_ms),
        remarks: remarks
            .chain(
                status
                    .quorum
                    .iter()
                    .map(|_| format!("Quorum: {}", quorum::quorum(status))),
            )
            .chain(
                status_report
                    .level
                    .iter()
                    .map(|level| level.text.replace("\n  ", "; ")),
            )
            .collect(),
        ..PageView::default()
    };
    with_headline(view, status_report, now_ms)
}

/// Returns the lines on moves in progress, the next failover, and what is not verified or accepted.
fn failover(status_report: &StatusReport) -> Vec<ViewMessage> {
    let verdict = status_report.verdict();
    let tone = if verdict.failover.is_ready() {
        ViewSeverity::Fine
    } else {
        ViewSeverity::Degraded
    };
    let mut lines = vec![ViewMessage {
        tone,
        text: format!("Failover: {}", verdict.failover),
    }];

    let moves = status_report
        .status
        .groups
        .iter()
        .filter_map(switchover::progress);
    let mut notes: Vec<String> = moves.map(|text| format!("Moving {text}")).collect();
    notes.extend(
        verdict
            .notes
            .not_verified_text()
            .map(|text| format!("Not verified: {text}")),
    );
    notes.extend(
        verdict
            .notes
            .accepted_text()
            .map(|text| format!("Accepted: {text}")),
    );
    lines.extend(notes.into_iter().map(|text| ViewMessage {
        tone: ViewSeverity::Unknown,
        text,
    }));
    lines
}

fn is_unready(group: &GroupStatus, node: &NodeName) -> bool {
    readiness::reported(group, node).is_some_and(|readiness| !readiness.is_ready())
}

fn has_failed(group: &GroupStatus, node: &NodeStatus) -> bool {
    node.me && group.failure.is_some() || group.unfit.iter().any(|(name, _)| *name == node.name)
}

/// Adds the headline, which names the groups in the worst state.
fn with_headline(mut view: PageView, status_report: &StatusReport, now_ms: u64) -> PageView {
    let status = &*status_report.status;
    let me = &status_report.status.node;
    let conflicts = status_report.node_findings.by_kind().address_conflicts;
    // While all nodes are reachable, an address conflict comes from a third machine or a split
    // brain that has ended.
    let apart = status
        .nodes
        .iter()
        .any(|node| matches!(node.state, NodeState::Dead | NodeState::Init));
    let contested = conflicts
        .iter()
        .filter(|conflicting| apart && !conflicting.unanswered)
        .filter_map(|conflicting| {
            status_report
                .group_aliases
                .get(&conflicting.address?.to_string())
        });
    let contested: Vec<&String> = contested.collect();
    let those = |test: &dyn Fn(&GroupStatus) -> bool| {
        status
            .groups
            .iter()
            .filter(|one| test(one))
            .collect::<Vec<_>>()
    };
    let say = |groups: &[&GroupStatus], one: &str, many: &str| match groups {
        [group] => format!("{} {one}", group.label()),
        _ if groups.len() == status.groups.len() => format!("{} groups {many}", groups.len()),
        _ => format!("{} of {} groups {many}", groups.len(), status.groups.len()),
    };
    let latest = |groups: &[&GroupStatus]| {
        since(
            groups
                .iter()
                .min_by_key(|one| Some(one.period.as_ref()?.for_ms))?,
            now_ms,
        )
    };
    let down = those(&|one| availability(one, me) != GroupAvailability::Served);
    let twice = those(&|one| one.serving(me).count() > 1 || contested.contains(&&one.key));
    let unseen = those(&|one| one.serving(me).next().is_none());
    let is_unknown = down
        .iter()
        .all(|one| one.clients == Some(ClientService::Unknown));
    if !down.is_empty() && (is_unknown || is_cut_off(status)) {
        PageView {
            word: "cut off",
            headline: format!("{me} is cut off"),
            why: "It cannot tell whether another node serves the clients.".to_owned(),
            ..view
        }
    } else if !down.is_empty() && down.iter().all(|one| one.stopped) {
        PageView {
            headline: say(&down, "was", "were") + " stopped by an operator",
            ..view
        }
    } else if !down.is_empty() {
        view.troubles.splice(
            0..0,
            // A failure that still counts has a line already.
            down.iter()
                .filter(|one| one.failure.is_none())
                .find_map(|one| last_failure(one, status_report)),
        );
        let why = match down[..] {
            [one] => why_down(one, status),
            _ => several(down.iter().map(|one| one.label())),
        };
        PageView {
            headline: say(&down, "is down", "are down"),
            why,
            since: latest(&down),
            ..view
        }
    } else if !twice.is_empty() {
        let why =
            "Repair the links between the nodes. One node then stops its services automatically."
                .to_owned();
        PageView {
            tone: ViewSeverity::Down,
            word: "split brain",
            headline: say(&twice, "is", "are") + " active on two nodes",
            why,
            ..view
        }
    } else if !unseen.is_empty() && unseen.iter().all(|one| is_being_inspected(one)) {
        PageView {
            headline: say(&unseen, "is", "are") + " being inspected",
            ..view
        }
    } else if !unseen.is_empty() {
        PageView {
            headline: say(&unseen, "is", "are") + " on an unreachable node",
            ..view
        }
    } else if status.groups.is_empty() {
        PageView {
            headline: "No group is configured".to_owned(),
            ..view
        }
    } else {
        let all = those(&|_| true);
        let active_nodes = joined(
            all.iter()
                .flat_map(|one| one.serving(me))
                .collect::<BTreeSet<_>>(),
        );
        PageView {
            headline: say(&all, "runs on ", "run on ") + &active_nodes,
            why: status_report
                .incidents
                .as_ref()
                .and_then(|log| uptime::recent_outage(log, now_ms))
                .unwrap_or_default(),
            since: latest(&all),
            ..view
        }
    }
}

/// Returns whether a restart or a change of the configuration briefly hides where the group runs.
fn is_being_inspected(group: &GroupStatus) -> bool {
    matches!(
        group.clients,
        Some(ClientService::Adopting | ClientService::Changing)
    )
}

/// Returns the error of the group's last operation on this node, if it failed.
fn last_failure(group: &GroupStatus, status_report: &StatusReport) -> Option<ViewMessage> {
    let records = &status_report
        .decisions
        .iter()
        .find(|of| of.group == group.group)?
        .records;
    let last = records
        .iter()
        .filter(|record| record.outcome.is_some())
        .max_by_key(|record| record.at_ms)?;
    let Some(DecisionOutcome::Failed { why }) = &last.outcome else {
        return None;
    };
    let at = LocalTimestamp::at(last.at_ms).time();
    Some(ViewMessage {
        tone: ViewSeverity::Down,
        text: format!("{} at {at}: {}", group.label(), clean(why, 1000)),
    })
}

fn group(group: &GroupStatus, status: &ClusterStatus, now_ms: u64) -> ViewRow {
    let (tone, state) = match (
        availability(group, &status.node),
        joined(group.serving(&status.node)),
    ) {
        _ if group.stopped => (ViewSeverity::Degraded, "stopped".to_owned()),
        _ if group.clients == Some(ClientService::Unknown) => {
            (ViewSeverity::Degraded, "unknown".to_owned())
        }
        _ if is_being_inspected(group) => (ViewSeverity::Degraded, "being inspected".to_owned()),
        (GroupAvailability::InTransition | GroupAvailability::Down, _) => {
            (ViewSeverity::Down, "down".to_owned())
        }
        (GroupAvailability::Served, nobody) if nobody.is_empty() => {
            (ViewSeverity::Degraded, "on another machine".to_owned())
        }
        (GroupAvailability::Served, on) => (
            if health::worst(&health::group_problems(group, &status.node, now_ms)) == 0
                && !group
                    .readiness
                    .iter()
                    .any(|entry| is_unready(group, &entry.node))
            {
                ViewSeverity::Fine
            } else {
                ViewSeverity::Degraded
            },
            format!("on {on}"),
        ),
    };
    ViewRow {
        name: group.label().to_owned(),
        tone,
        state,
        note: since(group, now_ms),
        ..ViewRow::default()
    }
}

fn node(node: &NodeStatus, status: &ClusterStatus) -> ViewRow {
    let refused = |named: &PeerProblem| {
        matches!(
            named,
            PeerProblem::WrongKey { .. } | PeerProblem::WrongVersion { .. }
        )
    };
    let served: Vec<_> = status
        .groups
        .iter()
        .filter(|one| one.serving(&status.node).any(|by| *by == node.name))
        .collect();
    let role = if served.is_empty() {
        "standby"
    } else {
        "active"
    };
    let (tone, state) = match node.state {
        _ if node.problems.iter().any(refused) => (ViewSeverity::Down, "heartbeats rejected"),
        NodeState::Dead if node.stopped => (ViewSeverity::Down, "shut down"),
        NodeState::Dead => (ViewSeverity::Down, "unreachable"),
        NodeState::Init if !node.me => (ViewSeverity::Down, "never seen"),
        NodeState::Init | NodeState::Up => (ViewSeverity::Degraded, "starting"),
        NodeState::Active
            if status
                .groups
                .iter()
                .any(|group| is_unready(group, &node.name) || has_failed(group, node)) =>
        {
            (ViewSeverity::Degraded, role)
        }
        NodeState::Active | NodeState::Ping => (ViewSeverity::Fine, role),
    };
    let note = match served[..] {
        _ if tone == ViewSeverity::Down => node.last_beat_ms.map(|ms| format!("for {}", span(ms))),
        [] if tone == ViewSeverity::Degraded => Some("not ready".to_owned()),
        [] if node.drained => Some("drained".to_owned()),
        [] => Some("online".to_owned()),
        [one] => Some(format!("runs {}", one.label())),
        ref many => Some(format!("runs {} groups", many.len())),
    };
    let link = |one: &LinkStatus| {
        let (tone, state) = match (node.state, one.up) {
            // The link itself may well work.
            (NodeState::Dead, _) => (ViewSeverity::Unknown, "silent"),
            (_, true) => (ViewSeverity::Fine, "up"),
            (_, false) => (ViewSeverity::Down, "down"),
        };
        ViewMessage {
            tone,
            text: format!("{} {state}", one.link.0.trim_start_matches("/dev/")),
        }
    };
    ViewRow {
        name: node.name.to_string(),
        tone,
        state: state.to_owned(),
        note,
        links: node.links.iter().map(link).collect(),
        ..ViewRow::default()
    }
}

fn safeguard(check: &SafeguardCheck, status: &ClusterStatus) -> ViewRow {
    let tone = match check.result {
        SafeguardHealth::Healthy => ViewSeverity::Fine,
        SafeguardHealth::Failed => ViewSeverity::Degraded,
        SafeguardHealth::Unknown => ViewSeverity::Unknown,
    };
    let age = safeguards::age(check);
    let note = check
        .reason
        .as_ref()
        .map(|reason| format!("{age}; {reason}"))
        .or(Some(age));
    ViewRow {
        name: safeguards::title(check, status),
        tone,
        state: check.result.as_str().to_owned(),
        note,
        ..ViewRow::default()
    }
}

fn witness(all: &QuorumStatus) -> Option<ViewRow> {
    let voter = all.voters.iter().find(|voter| voter.witness)?;
    let (tone, state) = match (&voter.trouble, all.rule) {
        (None, QuorumRule::Majority) => (ViewSeverity::Fine, "witness"),
        (None, _) => (ViewSeverity::Unknown, "witness, not active yet"),
        (Some(_), _) => (ViewSeverity::Degraded, "witness, not usable"),
    };
    Some(ViewRow {
        name: voter.name.clone(),
        tone,
        state: state.to_owned(),
        note: Some(quorum::describe_vote(voter)),
        witness: true,
        ..ViewRow::default()
    })
}

/// Groups the history of all nodes by day, newest first.
fn days(histories: &NodeHistories, now_ms: u64) -> Vec<Value> {
    let mut lines = history::newest(histories, None);
    lines.dedup_by(|next, one| next.node != one.node && next.entry.text == one.entry.text);
    let lines = lines.into_iter().rev().map(|line| {
        let at = LocalTimestamp::at(line.entry.at_ms);
        (
            at.date(),
            json!({ "time": at.time(), "node": line.node, "text": clean(&line.entry.text, 1000) }),
        )
    });
    let day = |lines: &[(String, Value)]| {
        let when = if lines[0].0 == LocalTimestamp::at(now_ms).date() {
            "today".to_owned()
        } else {
            format!("on {}", lines[0].0)
        };
        json!({ "title": format!("What happened {when}"), "events": lines.iter().map(|(_, line)| line).collect::<Vec<_>>() })
    };
    lines
        .collect::<Vec<_>>()
        .chunk_by(|one, next| one.0 == next.0)
        .map(day)
        .collect()
}
