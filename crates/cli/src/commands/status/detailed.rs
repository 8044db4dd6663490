//! The detailed status of `systole status --verbose` and `systole top`. See summary.rs for the
//! default output.

use super::groups::groups;
use super::keys;
use super::report::StatusReport;
use super::table::{BOLD, DIM, GREEN, RED, TableCell, YELLOW, paint, plain, table};
use crate::commands::terminal;
use std::fmt::Write as _;
use systole_config::KeySummary;
use systole_protocol::exit;
use systole_protocol::health::{
    FRESH_MS, StatusProblem, headline, quorum, safeguards, switchover, worst,
};
use systole_protocol::text::clean;
use systole_protocol::time::span;
use systole_sys::wait::wall_ms;
use systole_types::readiness::{SafeguardCheck, SafeguardHealth};
use systole_types::status::{
    HostProbeStatus, NodeStatus, PeerProblem, PingStatus, TimeoutReason, VoterStatus,
};
use systole_types::{ClusterStatus, HostProbeProtocol, NodeState, PowerSignal};

/// Display options.
#[derive(Debug, Clone, Copy)]
pub struct StatusStyle {
    pub colour: bool,
    /// Include the key in use and the heartbeat statistics.
    pub verbose: bool,
}

/// Renders the cluster's overall health, its problems, and all sections except the fence devices.
pub fn page(
    status_report: &StatusReport,
    problems: &[StatusProblem],
    style: StatusStyle,
) -> String {
    let status = &*status_report.status;
    let age_ms = status_report.age_ms;
    let colour = style.colour;
    let mut out = String::new();
    let age = if age_ms < FRESH_MS {
        "(updated just now)".to_owned()
    } else {
        format!("(updated {} ago)", span(age_ms))
    };
    let _ = writeln!(
        out,
        "{}   {}",
        verdict_line(status, problems, colour),
        paint(&age, DIM, colour)
    );
    warnings(&mut out, status_report, problems, style);
    groups(
        &mut out,
        status,
        &status_report.services,
        &status_report.node_findings.findings,
        wall_ms().saturating_sub(age_ms),
        colour,
    );
    table(
        &mut out,
        "Nodes",
        status.nodes.iter().map(|n| node(n, status)).collect(),
        colour,
    );
    for node in &status.nodes {
        failure_detection(&mut out, node, style);
    }
    if let Some(all) = &status.quorum {
        table(
            &mut out,
            &format!("Quorum: {}", quorum::quorum(status)),
            all.voters.iter().map(voter_row).collect(),
            colour,
        );
    }
    table(
        &mut out,
        "Safeguards",
        status
            .safeguards
            .iter()
            .map(|check| safeguard(check, status))
            .collect(),
        colour,
    );
    table(
        &mut out,
        "Links",
        status.nodes.iter().flat_map(links).collect(),
        colour,
    );
    let media = status.media.iter().map(|local_link| {
        let state = if local_link.open {
            plain("open", GREEN)
        } else {
            plain("not open", RED)
        };
        let power = local_link
            .power
            .map(|power| describe_power(power, local_link.proven))
            .unwrap_or_default();
        vec![
            plain(&local_link.link.0, ""),
            state,
            plain(&[&local_link.detail, power].concat(), DIM),
        ]
    });
    table(&mut out, "Links of this node", media.collect(), colour);
    table(
        &mut out,
        "Ping nodes",
        status.pings.iter().map(ping).collect(),
        colour,
    );
    out
}

/// Returns a line that begins with a bold label.
pub fn labelled(label: &str, text: &str, tone: &str, colour: bool) -> String {
    format!(
        "{} {}\n",
        paint(&format!("{label:<10}"), BOLD, colour),
        paint(&clean(text, 20_000), tone, colour)
    )
}

/// Returns the lines on moves in progress, the next failover, and what is not verified or accepted.
pub fn failover_lines(status_report: &StatusReport, colour: bool) -> String {
    let verdict = status_report.verdict();
    let moves = status_report
        .status
        .groups
        .iter()
        .filter_map(switchover::progress);
    let mut out: String = moves
        .map(|text| labelled("Moving:", &text, YELLOW, colour))
        .collect();

    for route in &verdict.notes.routes {
        out += &labelled("Route:", &route.to_string(), "", colour);
    }

    let tone = if verdict.failover.is_ready() {
        GREEN
    } else {
        YELLOW
    };
    out += &labelled("Failover:", &verdict.failover.to_string(), tone, colour);
    out.extend(
        verdict
            .notes
            .not_verified_text()
            .map(|text| labelled("Not verified:", &text, "", colour)),
    );
    out.extend(
        verdict
            .notes
            .accepted_text()
            .map(|text| labelled("Accepted:", &text, "", colour)),
    );
    out
}

/// Returns the first line of the status, without a newline.
pub fn verdict_line(status: &ClusterStatus, problems: &[StatusProblem], colour: bool) -> String {
    let tone = match worst(problems) {
        0 if !problems.iter().any(StatusProblem::is_unmonitored) => GREEN,
        0 | exit::DEGRADED => YELLOW,
        _ => RED,
    };
    format!(
        "{} {}: {}",
        paint(if terminal::is_utf8() { "●" } else { "*" }, tone, colour),
        paint(status.node.as_str(), BOLD, colour),
        paint(headline(problems), tone, colour),
    )
}

/// Appends one line for each problem, including an insecure key and an unfinished key rotation.
pub fn warnings(
    out: &mut String,
    status_report: &StatusReport,
    problems: &[StatusProblem],
    StatusStyle { colour, verbose }: StatusStyle,
) {
    for problem in problems {
        let tone = if problem.code >= exit::DOWN {
            RED
        } else {
            YELLOW
        };
        let _ = writeln!(
            out,
            "  {} {}",
            paint("!", tone, colour),
            problem.text_with_key()
        );
    }
    for finding in status_report
        .node_findings
        .findings
        .iter()
        .filter(|finding| verbose && finding.accepted)
    {
        let _ = writeln!(
            out,
            "    {}",
            paint(
                &format!("accepted: {}", clean(&finding.text, 1000)),
                DIM,
                colour
            )
        );
    }
    if let Some(protection) = status_report
        .protection
        .as_ref()
        .filter(|keys| verbose || keys.crc_warning().is_some())
    {
        key_protection(out, protection, colour);
    }
    if keys::next(&status_report.status).is_some() {
        let nodes = keys::nodes(&status_report.status).join("; ");
        let text =
            format!("the key is being changed ({nodes}); to continue, run: systole keys rotate");
        let _ = writeln!(out, "  {} {text}", paint("!", YELLOW, colour));
    }
}

/// Appends how heartbeats are protected, as a warning if they can be forged. This is a matter of
/// configuration, so it does not affect the verdict.
fn key_protection(out: &mut String, protection: &KeySummary, colour: bool) {
    let (sign, text, tone) = match protection.crc_warning() {
        Some(open) => ("!", open, YELLOW),
        None => (" ", protection.describe(), DIM),
    };
    let text = if tone == DIM {
        paint(&text, DIM, colour)
    } else {
        text
    };
    let _ = writeln!(out, "  {} {text}", paint(sign, tone, colour));
}

fn node(node: &NodeStatus, status: &ClusterStatus) -> Vec<TableCell> {
    let tone = match node.state {
        NodeState::Active | NodeState::Ping => GREEN,
        NodeState::Up | NodeState::Init => YELLOW,
        NodeState::Dead => RED,
    };
    let speaks = match (node.systole, &node.version) {
        (Some(true), Some(version)) => &format!("Systole {version}"),
        (Some(true), None) => "Systole",
        (Some(false), _) => "Heartbeat",
        (None, _) => "not seen yet",
    };
    let mut message = Vec::new();
    if node.me {
        message.push(format!("this node, up for {}", span(status.uptime_ms)));
    } else if let Some(age) = node.last_beat_ms {
        message.push(format!("last heartbeat {} ago", span(age)));
    }
    match node.hears_us {
        Some(true) => message.push("receives our heartbeats".into()),
        Some(false) => message.push("does NOT receive our heartbeats".into()),
        None => {}
    }
    match node.problems.first() {
        Some(PeerProblem::WrongKey { last_ms, .. }) => {
            message.push(format!("used a different KEY {} ago", span(*last_ms)))
        }
        Some(PeerProblem::Restarting { left_ms }) => {
            message.push(format!("restarting, back within {}", span(*left_ms)))
        }
        Some(PeerProblem::NoDaemon) => {
            message.push("host is up, but systoled is not running".into())
        }
        Some(PeerProblem::WrongVersion { last_ms, .. }) => message.push(format!(
            "used an incompatible VERSION {} ago",
            span(*last_ms)
        )),
        _ => {}
    }
    if node.same_configuration == Some(false) {
        message.push("configuration differs".into());
    }
    vec![
        plain(node.name.as_str(), BOLD),
        plain(super::summary::node_state(node), tone),
        plain(speaks, ""),
        plain(&message.join(", "), ""),
    ]
}

/// Returns a suffix that describes what a serial link reveals about the peer's power.
fn describe_power(power: PowerSignal, proven: bool) -> &'static str {
    match power {
        PowerSignal::On if proven => "; monitors the peer's power",
        PowerSignal::On => {
            "; appears to monitor the peer's power (not yet confirmed by a power-off)"
        }
        PowerSignal::Lost => "; the peer has no power, or the cable is unplugged",
        PowerSignal::Unreported => "; cannot monitor the peer's power",
    }
}

/// Explains whether a peer is declared dead before `deadtime` and, if not, why.
pub fn describe_timeout(verdict: TimeoutReason) -> &'static str {
    match verdict {
        TimeoutReason::Early => "fast failure detection",
        TimeoutReason::Powerless => {
            "fast failure detection: a direct cable lost its signal, and the host does not respond"
        }
        TimeoutReason::HostProbeFailed => {
            "fast failure detection: the host stopped answering probes"
        }
        TimeoutReason::Off => {
            "failover waits for deadtime, because fast failure detection (`fastdead`) is off"
        }
        TimeoutReason::NoUse => "deadtime",
        TimeoutReason::Deaf => {
            "failover waits for deadtime, because the peer does not receive our heartbeats"
        }
        TimeoutReason::Restarting => "the peer announced a daemon restart",
        TimeoutReason::Unread => {
            "failover waits for deadtime, because heartbeats from the peer are being rejected"
        }
        TimeoutReason::Learning => {
            "failover waits for deadtime; a shorter timeout needs a day of heartbeat measurements first"
        }
        TimeoutReason::NotEarlier => {
            "failover waits for deadtime, because a shorter timeout is safe only with very regular heartbeats and no quorum"
        }
        TimeoutReason::OneLink => {
            "failover waits for deadtime, because a shorter timeout needs two stable links"
        }
        TimeoutReason::Unwitnessed => {
            "failover waits for deadtime: all links may share one switch, and no `ping` host from ha.cf answers \
             to rule out a switch failure"
        }
    }
}

/// Describes how this node pings a peer's host for fast failure detection (the host probe).
fn describe_host_probe(host_probe: HostProbeStatus, verbose: bool) -> String {
    let by = match host_probe.answers {
        Some(HostProbeProtocol::Icmp) => "ICMP",
        Some(HostProbeProtocol::Arp) => "ARP (ping gets no answer)",
        None => {
            return "answers neither ping nor ARP on a shared network, so these cannot speed up failure detection"
                .to_owned();
        }
    };
    let gap = if verbose && host_probe.worst_gap_ms > 0 {
        format!("; worst gap this week {}", exact(host_probe.worst_gap_ms))
    } else {
        String::new()
    };
    match host_probe.verdict_ms {
        Some(ms) => format!(
            "also monitored by {by}, and declared dead after {} without a reply if another host on the network \
             still answers{gap}",
            exact(ms)
        ),
        None => {
            format!(
                "also monitored by {by}, but that would detect a failure no sooner than the heartbeat timeout{gap}"
            )
        }
    }
}

/// Appends a peer's failure timeout, its heartbeat statistics and any tuning advice.
fn failure_detection(
    out: &mut String,
    node: &NodeStatus,
    StatusStyle { colour, verbose }: StatusStyle,
) {
    // Before the first heartbeat, `initdead` applies and there are no statistics.
    let (Some(silence), Some(_)) = (&node.silence, node.last_beat_ms) else {
        return;
    };
    let why = describe_timeout(silence.verdict);
    let mut message = format!(
        "{}: failure timeout {} ({why})",
        node.name,
        exact(silence.verdict_ms)
    );
    if verbose {
        let _ = write!(
            message,
            "; worst gap {} in {}",
            exact(silence.worst_gap_ms),
            span(silence.watched_s * 1000)
        );
        let _ = write!(
            message,
            ", {} heartbeats lost, {} near timeouts",
            silence.lost, silence.near_misses
        );
    }
    if verbose && silence.own_stalls > 0 {
        let _ = write!(
            message,
            ", {} stalls of this node (longest {})",
            silence.own_stalls,
            exact(silence.worst_stall_ms)
        );
    }
    let _ = writeln!(out, "    {}", paint(&message, DIM, colour));
    if let Some(host_probe) = silence.host_probe {
        let _ = writeln!(
            out,
            "    {}",
            paint(
                &format!(
                    "{}: {}",
                    node.name,
                    describe_host_probe(host_probe, verbose)
                ),
                DIM,
                colour
            )
        );
    }
    if let Some(advice) = deadtime_advice(node) {
        let _ = writeln!(out, "    {} {advice}", paint("!", YELLOW, colour));
    }
}

/// Recommends another `deadtime` if the measured heartbeat gaps of this peer call for it.
pub fn deadtime_advice(node: &NodeStatus) -> Option<String> {
    node.last_beat_ms?;
    let better = exact(node.silence.as_ref()?.better_deadtime_ms?);
    Some(format!(
        "the measured heartbeat gaps of {} suggest a different heartbeat timeout; set `deadtime {better}` in \
         ha.cf on all nodes",
        node.name
    ))
}

/// Formats a duration in the syntax of ha.cf.
fn exact(ms: u64) -> String {
    if ms.is_multiple_of(1000) {
        format!("{}s", ms / 1000)
    } else {
        format!("{ms}ms")
    }
}

fn links(node: &NodeStatus) -> Vec<Vec<TableCell>> {
    let row = |link: &systole_types::status::LinkStatus| {
        let state = if link.up {
            plain("up", GREEN)
        } else {
            plain("down", RED)
        };
        let age = link.last_beat_ms.map_or_else(
            || "no heartbeat yet".into(),
            |ms| format!("last heartbeat {} ago", span(ms)),
        );
        vec![
            plain(&format!("{}:{}", node.name, link.link), ""),
            state,
            plain(&age, ""),
        ]
    };
    node.links.iter().map(row).collect()
}

fn voter_row(voter: &VoterStatus) -> Vec<TableCell> {
    let kind = plain(
        if voter.witness { "witness" } else { "node" },
        if voter.trouble.is_some() { RED } else { "" },
    );
    vec![
        plain(&voter.name, BOLD),
        kind,
        plain(&quorum::describe_vote(voter), ""),
    ]
}

fn safeguard(check: &SafeguardCheck, status: &ClusterStatus) -> Vec<TableCell> {
    let tone = match check.result {
        SafeguardHealth::Healthy => GREEN,
        SafeguardHealth::Failed => RED,
        SafeguardHealth::Unknown => YELLOW,
    };
    vec![
        plain(&safeguards::title(check, status), BOLD),
        plain(check.result.as_str(), tone),
        plain(&safeguards::age(check), DIM),
    ]
}

fn ping(ping: &PingStatus) -> Vec<TableCell> {
    let state = if ping.alive {
        plain("answers", GREEN)
    } else {
        plain("dead", RED)
    };
    let age = ping.last_answer_ms.map_or_else(
        || "never answered".into(),
        |ms| format!("last answer {} ago", span(ms)),
    );
    vec![plain(ping.name.as_str(), BOLD), state, plain(&age, "")]
}
