//! The detailed status of `systole status --verbose` and `systole top`. See summary.rs for the default output.

use super::groups::groups;
use super::keys;
use super::seen::Seen;
use super::table::{BOLD, Cell, DIM, GREEN, RED, YELLOW, paint, plain, table};
use crate::ctl::terminal;
use crate::exit;
use crate::text::clean;
use crate::time::span;
use crate::verdict::{FRESH_MS, Trouble, headline, safeguards, voices, worst};
use std::fmt::Write as _;
use systole_config::Protection;
use systole_core::readiness::{Check, Health};
use systole_core::status::{Named, NodeStatus, PingStatus, PulseStatus, Verdict, VoiceStatus};
use systole_core::{NodeState, Power, Protocol, Status};
use systole_sys::wait::wall_ms;

/// Display options.
#[derive(Debug, Clone, Copy)]
pub struct Style {
    pub colour: bool,
    /// Include the key in use and the heartbeat statistics.
    pub verbose: bool,
}

/// Renders the verdict, the problems and all sections except the fence devices.
pub fn page(seen: &Seen, troubles: &[Trouble], style: Style) -> String {
    let (status, age_ms, colour) = (&*seen.status, seen.age_ms, style.colour);
    let mut out = String::new();
    let age =
        if age_ms < FRESH_MS { "(updated just now)".to_owned() } else { format!("(updated {} ago)", span(age_ms)) };
    let _ = writeln!(out, "{}   {}", verdict_line(status, troubles, colour), paint(&age, DIM, colour));
    warnings(&mut out, seen, troubles, style);
    groups(&mut out, status, &seen.services, &seen.found.findings, wall_ms().saturating_sub(age_ms), colour);
    table(&mut out, "Nodes", status.nodes.iter().map(|n| node(n, status)).collect(), colour);
    for node in &status.nodes {
        silence(&mut out, node, style);
    }
    if let Some(all) = &status.voices {
        table(&mut out, &format!("Quorum: {}", voices::quorum(status)), all.voices.iter().map(voice).collect(), colour);
    }
    table(&mut out, "Safeguards", status.safeguards.iter().map(|check| safeguard(check, status)).collect(), colour);
    table(&mut out, "Links", status.nodes.iter().flat_map(links).collect(), colour);
    let media = status.media.iter().map(|medium| {
        let state = if medium.open { plain("open", GREEN) } else { plain("not open", RED) };
        let power = medium.power.map(|power| power_words(power, medium.proven)).unwrap_or_default();
        vec![plain(&medium.link.0, ""), state, plain(&[&medium.detail, power].concat(), DIM)]
    });
    table(&mut out, "Links of this node", media.collect(), colour);
    table(&mut out, "Ping nodes", status.pings.iter().map(ping).collect(), colour);
    out
}

/// Returns the first line of the status, without a newline.
pub fn verdict_line(status: &Status, troubles: &[Trouble], colour: bool) -> String {
    let tone = match worst(troubles) {
        0 if !troubles.iter().any(Trouble::is_doubt) => GREEN,
        0 | exit::DEGRADED => YELLOW,
        _ => RED,
    };
    format!(
        "{} {}: {}",
        paint(if terminal::is_utf8() { "●" } else { "*" }, tone, colour),
        paint(status.node.as_str(), BOLD, colour),
        paint(headline(troubles), tone, colour),
    )
}

/// Appends one line for each problem, including an insecure key and an unfinished key rotation.
pub fn warnings(out: &mut String, seen: &Seen, troubles: &[Trouble], Style { colour, verbose }: Style) {
    for trouble in troubles {
        let tone = if trouble.code >= exit::DOWN { RED } else { YELLOW };
        let _ = writeln!(out, "  {} {}", paint("!", tone, colour), clean(&trouble.text, 1000));
    }
    if let Some(protection) = seen.protection.as_ref().filter(|keys| verbose || keys.open().is_some()) {
        guard(out, protection, colour);
    }
    if keys::next(&seen.status).is_some() {
        let nodes = keys::nodes(&seen.status).join("; ");
        let text = format!("the key is being changed ({nodes}); to continue, run: systole keys rotate");
        let _ = writeln!(out, "  {} {text}", paint("!", YELLOW, colour));
    }
}

/// Appends how heartbeats are protected, as a warning if they can be forged. This is a matter of configuration, so it
/// does not affect the verdict.
fn guard(out: &mut String, protection: &Protection, colour: bool) {
    let (sign, text, tone) = match protection.open() {
        Some(open) => ("!", open, YELLOW),
        None => (" ", protection.describe(), DIM),
    };
    let text = if tone == DIM { paint(&text, DIM, colour) } else { text };
    let _ = writeln!(out, "  {} {text}", paint(sign, tone, colour));
}

fn node(node: &NodeStatus, status: &Status) -> Vec<Cell> {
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
    let mut said = Vec::new();
    if node.me {
        said.push(format!("this node, up for {}", span(status.uptime_ms)));
    } else if let Some(age) = node.last_beat_ms {
        said.push(format!("last heartbeat {} ago", span(age)));
    }
    match node.hears_us {
        Some(true) => said.push("receives our heartbeats".into()),
        Some(false) => said.push("does NOT receive our heartbeats".into()),
        None => {}
    }
    match node.named.first() {
        Some(Named::WrongKey { last_ms, .. }) => said.push(format!("used a different KEY {} ago", span(*last_ms))),
        Some(Named::Restarting { left_ms }) => said.push(format!("restarting, back within {}", span(*left_ms))),
        Some(Named::NoDaemon) => said.push("host is up, but systoled is not running".into()),
        Some(Named::WrongVersion { last_ms, .. }) => {
            said.push(format!("used an incompatible VERSION {} ago", span(*last_ms)))
        }
        _ => {}
    }
    if node.same_configuration == Some(false) {
        said.push("configuration differs".into());
    }
    vec![
        plain(node.name.as_str(), BOLD),
        plain(node.state.as_str(), tone),
        plain(speaks, ""),
        plain(&said.join(", "), ""),
    ]
}

/// Returns a suffix that describes what a serial link reveals about the peer's power.
fn power_words(power: Power, proven: bool) -> &'static str {
    match power {
        Power::On if proven => "; monitors the peer's power",
        Power::On => "; appears to monitor the peer's power (not yet confirmed by a power-off)",
        Power::Lost => "; the peer has no power, or the cable is unplugged",
        Power::Unreported => "; cannot monitor the peer's power",
    }
}

/// Explains whether a peer is declared dead before `deadtime` and, if not, why.
pub fn limit_words(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Early => "fast failure detection",
        Verdict::Powerless => "fast failure detection: a direct cable lost its signal, and the host does not respond",
        Verdict::Pulseless => "fast failure detection: the host stopped answering probes",
        Verdict::Off => "failover waits for deadtime, because fastdead is off",
        Verdict::NoUse => "deadtime",
        Verdict::Deaf => "failover waits for deadtime, because the peer does not receive our heartbeats",
        Verdict::Restarting => "the peer announced a daemon restart",
        Verdict::Unread => "failover waits for deadtime, because heartbeats from the peer are being rejected",
        Verdict::Learning => "failover waits for deadtime, until heartbeats have been measured for a day",
        Verdict::NotEarlier => {
            "failover waits for deadtime, because the measured heartbeat gaps allow no shorter timeout"
        }
        Verdict::OneLink => "failover waits for deadtime, because fewer than two links are stable",
        Verdict::Unwitnessed => {
            "failover waits for deadtime, because all links may share one switch and no ping node answers"
        }
    }
}

/// Describes the host probe of a peer.
fn pulse_words(pulse: PulseStatus, verbose: bool) -> String {
    let by = match pulse.answers {
        Some(Protocol::Icmp) => "ICMP",
        Some(Protocol::Arp) => "ARP (ping gets no answer)",
        None => return "no host probe: the node answers neither ping nor ARP on a shared network".to_owned(),
    };
    let gap = if verbose && pulse.worst_gap_ms > 0 {
        format!("; worst gap this week {}", exact(pulse.worst_gap_ms))
    } else {
        String::new()
    };
    match pulse.verdict_ms {
        Some(ms) => format!(
            "host probe by {by}: declared dead after {} without a reply, if a neighbour still answers{gap}",
            exact(ms)
        ),
        None => format!("host probe by {by}: no faster than deadtime{gap}"),
    }
}

/// Appends a peer's failure timeout, its heartbeat statistics and any tuning advice.
fn silence(out: &mut String, node: &NodeStatus, Style { colour, verbose }: Style) {
    // Before the first heartbeat, `initdead` applies and there are no statistics.
    let (Some(silence), Some(_)) = (&node.silence, node.last_beat_ms) else { return };
    let why = limit_words(silence.verdict);
    let mut said = format!("{}: failure timeout {} ({why})", node.name, exact(silence.verdict_ms));
    if verbose {
        let _ = write!(said, "; worst gap {} in {}", exact(silence.worst_gap_ms), span(silence.watched_s * 1000));
        let _ = write!(said, ", {} heartbeats lost, {} near timeouts", silence.lost, silence.near_misses);
    }
    if verbose && silence.own_stalls > 0 {
        let _ =
            write!(said, ", {} stalls of this node (longest {})", silence.own_stalls, exact(silence.worst_stall_ms));
    }
    let _ = writeln!(out, "    {}", paint(&said, DIM, colour));
    if let Some(pulse) = silence.pulse {
        let _ = writeln!(out, "    {}", paint(&format!("{}: {}", node.name, pulse_words(pulse, verbose)), DIM, colour));
    }
    if let Some(advice) = deadtime_advice(node) {
        let _ = writeln!(out, "    {} {advice}", paint("!", YELLOW, colour));
    }
}

/// Recommends another `deadtime` if the measured heartbeat gaps of this peer call for it.
pub fn deadtime_advice(node: &NodeStatus) -> Option<String> {
    node.last_beat_ms?;
    let better = exact(node.silence.as_ref()?.better_deadtime_ms?);
    Some(format!("the measured heartbeat gaps of {} suggest `deadtime {better}` in ha.cf", node.name))
}

/// Formats a duration in the syntax of ha.cf.
fn exact(ms: u64) -> String {
    if ms.is_multiple_of(1000) { format!("{}s", ms / 1000) } else { format!("{ms}ms") }
}

fn links(node: &NodeStatus) -> Vec<Vec<Cell>> {
    let row = |link: &systole_core::status::LinkStatus| {
        let state = if link.up { plain("up", GREEN) } else { plain("down", RED) };
        let age = link
            .last_beat_ms
            .map_or_else(|| "no heartbeat yet".into(), |ms| format!("last heartbeat {} ago", span(ms)));
        vec![plain(&format!("{}:{}", node.name, link.link), ""), state, plain(&age, "")]
    };
    node.links.iter().map(row).collect()
}

fn voice(voice: &VoiceStatus) -> Vec<Cell> {
    let kind = plain(if voice.witness { "witness" } else { "node" }, if voice.trouble.is_some() { RED } else { "" });
    vec![plain(&voice.name, BOLD), kind, plain(&voices::word(voice), "")]
}

fn safeguard(check: &Check, status: &Status) -> Vec<Cell> {
    let tone = match check.result {
        Health::Healthy => GREEN,
        Health::Failed => RED,
        Health::Unknown => YELLOW,
    };
    vec![
        plain(&safeguards::title(check, status), BOLD),
        plain(check.result.as_str(), tone),
        plain(&safeguards::age(check), DIM),
    ]
}

fn ping(ping: &PingStatus) -> Vec<Cell> {
    let state = if ping.alive { plain("answers", GREEN) } else { plain("dead", RED) };
    let age = ping.last_answer_ms.map_or_else(|| "never answered".into(), |ms| format!("last answer {} ago", span(ms)));
    vec![plain(ping.name.as_str(), BOLD), state, plain(&age, "")]
}
