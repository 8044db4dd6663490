//! The text output of `systole why`.

use super::{between, ms};
use crate::ctl::status::limit_words;
use crate::protocol::Finding;
use crate::protocol::decision::{Mark, OfGroup, Outcome, Record, Refusal, Stage, What};
use crate::text::clean;
use crate::time::{Local, span};
use crate::verdict::safeguards::is_unready_standby;
use crate::verdict::{about, detection};
use std::fmt::Write as _;
use systole_core::status::{GroupStatus, Verdict};
use systole_core::{ClaimState, Status};

/// The length limit for text received from the daemon.
const LONG: usize = 1000;

/// Returns a warning if the status is stale, and otherwise an empty string.
pub fn old(age_ms: u64) -> String {
    if age_ms < 2000 {
        return String::new();
    }
    format!("The daemon's heart process is not responding; this information is {} old.\n\n", span(age_ms))
}

/// Explains the state and the latest decisions of one group.
pub fn group(group: &GroupStatus, known: Option<&OfGroup>, findings: &[Finding], status: &Status) -> String {
    let mut out = String::new();
    let me = &status.node;
    let name = group.name.as_ref().filter(|name| !group.key.contains(*name));
    let key = clean(&name.map_or_else(|| group.key.clone(), |name| format!("{} ({name})", group.key)), 400);
    // `since_ms` is reset when the daemon restarts, so the period may be longer.
    let period = group.period.as_ref().filter(|period| period.on.as_ref() == Some(me) || !group.here.is_held());
    let why =
        if is_unready_standby(group, findings) { "this node is the standby, but is not ready" } else { &group.why };
    let (why, since) = (clean(why, LONG), span(period.map_or(0, |period| period.for_ms).max(group.since_ms)));
    let others: Vec<&str> = group.owners.iter().filter(|owner| *owner != me).map(|owner| owner.as_str()).collect();
    let _ = match (group.here, others.as_slice()) {
        (ClaimState::Running, _) => writeln!(out, "{key} runs here, on {me} (for {since}): {why}."),
        (ClaimState::Starting, _) => writeln!(out, "{key} is starting here, on {me} (for {since}): {why}."),
        (ClaimState::Stopping, _) => writeln!(out, "{key} is stopping here, on {me} (for {since}): {why}."),
        (ClaimState::Blocked, _) => {
            writeln!(out, "{key} could not be stopped here, on {me}, and may still run (for {since}): {why}.")
        }
        (_, []) => writeln!(out, "{key} is not running on any reachable node. Inactive on {me} for {since}: {why}."),
        (_, others) => writeln!(out, "{key} runs on {}. Inactive on {me} for {since}: {why}.", others.join(" and ")),
    };
    for trouble in about(group) {
        let _ = writeln!(out, "  ! {}", clean(&trouble.text, LONG));
    }
    let concerns_group = |finding: &&Finding| {
        finding.service().is_some_and(|of| of.group == group.group)
            || finding.group.as_ref() == Some(&group.key)
            || finding.makes_unready(&group.key)
    };
    for finding in findings.iter().filter(concerns_group) {
        let _ = writeln!(out, "  ! {}", clean(&finding.text, LONG));
    }
    let Some(known) = known else {
        return out + "  This node has made no decision about the group since the daemon started.\n";
    };
    refusals(&mut out, "Refused since the last change", &known.refused);
    // Show the latest start and the latest stop.
    let last = |start: bool| known.records.iter().rposition(|record| record.is_start() == start);
    let mut places: Vec<usize> = [last(true), last(false)].into_iter().flatten().collect();
    places.sort_unstable_by(|one, other| other.cmp(one));
    for record in places.into_iter().filter_map(|place| known.records.get(place)) {
        tell(&mut out, record, group);
    }
    out
}

/// Explains why the failure was not detected sooner. A permanent reason of the group takes precedence over a temporary
/// one.
fn timeout_reason(limit: Verdict, group: &GroupStatus) -> String {
    let passes = matches!(limit, Verdict::Learning | Verdict::NotEarlier | Verdict::OneLink | Verdict::Unwitnessed);
    let of_group = group.network.as_ref().and_then(|network| detection::reason(network.detection?.limit));
    match of_group {
        Some(why) if passes => format!("deadtime, because {why}"),
        _ => limit_words(limit).to_owned(),
    }
}

fn tell(out: &mut String, record: &Record, group: &GroupStatus) {
    let what = match record.what {
        What::Taken => {
            record.from.as_ref().map_or_else(|| "Started here".to_owned(), |node| format!("Taken over from {node}"))
        }
        What::Restarted => "Restarted here".to_owned(),
        What::Kept => "Kept running here".to_owned(),
        What::Released => "Stopped here".to_owned(),
    };
    let _ = writeln!(out, "\n  {what} {}: {}.", moment(record.at_ms), clean(&record.why, LONG));
    let silence = record.limit.and_then(|limit| Some((limit, until_verdict(record)?, record.from.as_ref()?)));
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
        Some(Outcome::Failed { why }) => writeln!(out, "  It failed: {}.", clean(why, LONG)),
        Some(Outcome::Done) => Ok(()),
        None => writeln!(out, "  This is still in progress."),
    };
    let stages = record.in_order();
    let (first, mut before) = (stages.first().map_or(0, |stage| stage.at_ns), None);
    for stage in stages {
        let step = before.replace(stage.at_ns).map_or_else(String::new, |at| format!("+{:.1}", ms(stage.at_ns - at)));
        let _ = writeln!(out, "  {:>10.1} ms {step:>10}  {}", ms(stage.at_ns - first), words(stage, record));
    }
    let spans = [(Mark::Verdict, "failure detection"), (Mark::LettingGo, "the start of the switchover")];
    for (mark, name) in spans {
        if let Some(took_ns) = between(record, mark) {
            let _ = writeln!(out, "  From {name} to the first successful health check: {:.1} ms.", ms(took_ns));
        }
    }
}

fn until_verdict(record: &Record) -> Option<u64> {
    let at = |mark| record.stages.iter().find(|stage| stage.mark == mark).map(|stage| stage.at_ns);
    Some(at(Mark::Verdict)?.saturating_sub(at(Mark::LastBeat)?))
}

fn refusals(out: &mut String, when: &str, refused: &[Refusal]) {
    for Refusal { at_ms, why } in refused {
        let _ = writeln!(out, "  {when}, {}: {}.", moment(*at_ms), clean(why, LONG));
    }
}

fn words(stage: &Stage, record: &Record) -> String {
    let from = record.from.as_ref().map_or("the peer", |node| node.as_str());
    let of = clean(stage.of.as_deref().unwrap_or("resource"), 200);
    let took = stage.took_ns.map_or_else(String::new, |took| format!(", in {:.1} ms", ms(took)));
    match stage.mark {
        Mark::LastBeat => format!("last heartbeat received from {from}"),
        Mark::Asked => "requested by an operator".to_owned(),
        Mark::Questioned => format!("first unanswered probe to {from}"),
        Mark::WireAsked => "ARP probe sent for the service address".to_owned(),
        Mark::WireAnswered => "ARP probe finished".to_owned(),
        Mark::Verdict => format!("{from} declared dead"),
        Mark::LettingGo => format!("{from} began to stop the group"),
        Mark::Decided if record.what == What::Released => "decided to stop the group".to_owned(),
        Mark::Decided if record.what == What::Restarted => "decided to restart the group".to_owned(),
        Mark::Decided => "decided to run the group here; peers informed".to_owned(),
        Mark::Stopped => format!("{of} stopped{took}"),
        Mark::Released => "group fully stopped".to_owned(),
        Mark::AddressUp => format!("{of} up"),
        Mark::Announced => format!("{of} announced"),
        Mark::Started => format!("{of} started{took}"),
        Mark::Answered => format!("{of} passed its first health check"),
    }
}

/// `on 2026-12-17 at 16:40:01`, local time.
fn moment(at_ms: u64) -> String {
    let at = Local::at(at_ms);
    format!("on {} at {}", at.date(), at.time())
}
