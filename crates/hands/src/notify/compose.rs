//! Composes a notification: title, cause, effect, timeline, current status and troubleshooting links.

use super::troubleshooting::{self, HelpSection};
use crate::events::EventFormatter;
use serde::Serialize;
use std::fmt::Write as _;
use systole_observer::incidents::incident::Incident;
use systole_observer::incidents::title::ClientEvidence;
use systole_observer::incidents::{sender, title};
use systole_protocol::health::{ProblemCause, StatusProblem, worst};
use systole_protocol::text::clean;
use systole_protocol::time::{LocalTimestamp, span};
use systole_protocol::{HistoryEntry, exit};
use systole_types::NodeName;

/// Limits on the number of problems and on text lengths in bytes. They keep a notification
/// readable, and within one environment variable (128 KiB).
const PROBLEMS_MAX: usize = 30;
const PROBLEM_BYTES_MAX: usize = 1000;
const EVENTS_MAX: usize = 40;
const TEXT: usize = 8000;
/// The timeline begins this long before the incident was noticed.
const LEAD_IN_MS: u64 = 2000;

/// A notification, in the JSON form that webhooks receive. Keys may be added but never changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Notification {
    /// The full text, with the title as its first line.
    pub text: String,
    pub title: String,
    /// The sending node.
    pub node: NodeName,
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// The exit status of `systole status`, or `None` if the heart process did not respond.
    pub exit: Option<u8>,
    pub troubles: Vec<String>,
    pub events: Vec<NotifiedEvent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incident: Option<NotifiedIncident>,
    /// Sent to the peers after delivery, so that they skip their own notifications.
    #[serde(skip)]
    pub receipts: Vec<u32>,
    /// True if a service is down or has an address conflict, which is worth waking an operator.
    #[serde(skip)]
    pub urgent: bool,
}

/// The facts of the incident, for programs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NotifiedIncident {
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
    pub planned: bool,
    pub clients: ClientEffect,
    /// The longest finished outage of a group.
    pub outage_ms: u64,
}

/// What the incident means for clients when the notification is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientEffect {
    Served,
    Impaired,
    Down,
    Unknown,
}

/// The state of the cluster at the moment of delivery.
#[derive(Debug)]
pub struct Situation<'a> {
    pub me: &'a NodeName,
    pub now_ms: u64,
    /// The problems of the verdict, or `None` if there is no status.
    pub problems: Option<&'a [StatusProblem]>,
    /// Whether every group has just answered a request.
    pub do_groups_answer: bool,
    pub history: &'a [HistoryEntry],
}

/// One entry in the timeline of a notification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NotifiedEvent {
    pub at_ms: u64,
    pub text: String,
}

impl Notification {
    /// The text below the title.
    pub fn details(&self) -> &str {
        self.text
            .split_once('\n')
            .map_or("", |(_, rest)| rest.trim_matches('\n'))
    }
}

/// Shortens a notification to a limit in bytes. Its longest lists lose lines from the middle, so
/// cause and outcome stay.
pub fn shortened(text: &str, most: usize) -> String {
    let written = |(lines, cut): &(Vec<&str>, usize)| {
        let gap = format!("  ({cut} lines left out)");
        let mut lines = lines.clone();
        if *cut > 0 {
            lines.insert(lines.len() / 2 + 1, &gap);
        }
        lines.join("\n")
    };
    let mut paragraphs: Vec<(Vec<&str>, usize)> = text
        .split("\n\n")
        .map(|one| (one.split('\n').collect(), 0))
        .collect();
    loop {
        let text = paragraphs
            .iter()
            .map(written)
            .collect::<Vec<_>>()
            .join("\n\n");
        let lists = paragraphs
            .iter_mut()
            .filter(|(lines, _)| text.len() > most && lines.len() > 1);
        let Some((lines, cut)) = lists.max_by_key(|list| written(list).len()) else {
            return text;
        };
        lines.remove(lines.len().div_ceil(2));
        *cut += 1;
    }
}

/// Builds the notification of an incident.
pub fn notification(incident: &Incident, situation: &Situation<'_>) -> Notification {
    let Situation {
        me,
        now_ms,
        problems,
        ..
    } = *situation;
    let evidence = if problems.map(worst) == Some(exit::DOWN) {
        ClientEvidence::GroupDown
    } else if situation.do_groups_answer {
        ClientEvidence::Answered
    } else {
        ClientEvidence::Unknown
    };
    let title = title::title(incident, me, now_ms, evidence);
    let clients = client_effect(incident);
    let troubles = troubles(problems.unwrap_or_default());
    let events = timeline(incident, situation.history);

    let mut text = format!("{title}\n\n");
    text.extend(cause(incident, me).map(|cause| format!("Cause: {cause}\n")));
    if !incident.is_warning {
        let _ = writeln!(
            text,
            "Clients: {}",
            describe_effect(incident, clients, situation)
        );
        let _ = writeln!(text, "Time: {}", describe_time(incident, now_ms));
    }
    if problems.is_some() {
        let _ = writeln!(text, "\nCurrent status, as seen from {me}:");
        text.extend(troubles.iter().map(|line| format!("  - {line}\n")));
        if troubles.is_empty() && incident.down.is_empty() {
            text.push_str("  - everything is fine\n");
        } else if troubles.is_empty() {
            text.push_str("  - the services run, but do not answer as before; check their logs and backends\n");
        }
    }
    if !events.is_empty() {
        let _ = writeln!(text, "\nWhat happened (local time on {me}):");
    }
    for event in &events {
        let _ = writeln!(
            text,
            "  {}  {}",
            LocalTimestamp::at(event.at_ms).time(),
            event.text
        );
    }
    text.push_str(&troubleshooting::paragraph(&troubleshooting::sections(
        incident,
    )));
    let _ = writeln!(
        text,
        "\nFor details, run on {me}: systole status, systole why, systole history"
    );

    let exit = if clients == ClientEffect::Down {
        Some(exit::DOWN)
    } else {
        problems.map(worst)
    };
    // Another incident, or this node's shutdown, may be interrupting the clients meanwhile.
    let clients_now = match (clients, exit) {
        (ClientEffect::Served, None | Some(exit::DOWN)) => ClientEffect::Unknown,
        _ => clients,
    };
    Notification {
        text: shortened(&text, TEXT),
        title,
        node: me.clone(),
        at_ms: now_ms,
        exit,
        troubles,
        events,
        incident: Some(NotifiedIncident {
            began_ms: incident.began_ms,
            ended_ms: incident.is_closed.then_some(incident.changed_ms),
            planned: incident.is_planned(),
            clients: clients_now,
            outage_ms: incident
                .interrupted
                .values()
                .map(|outage| outage.length_ms)
                .max()
                .unwrap_or(0),
        }),
        receipts: sender::receipts(incident),
        urgent: clients != ClientEffect::Served,
    }
}

fn cause(incident: &Incident, me: &NodeName) -> Option<String> {
    let lead = incident.lead()?;
    Some(match lead.cause {
        // Only these messages have an error to quote. The others would repeat their advice.
        ProblemCause::ServiceFailed(_)
        | ProblemCause::MoveFailed(_)
        | ProblemCause::Finding(_)
        | ProblemCause::Other
        | ProblemCause::ReplicaNotReady { .. }
        | ProblemCause::ReplicaRisk { .. } => lead.text.clone(),
        ProblemCause::SplitBrain if lead.is_active => {
            let apart = incident
                .symptoms
                .iter()
                .filter(|symptom| symptom.cause.is_lost_contact());
            let length = apart
                .map(|symptom| symptom.active_ms)
                .max()
                .map(|ms| format!(" for about {}", span(ms)));
            format!(
                "the nodes were out of contact{}, and clients may have reached either: compare what was written on \
                 both (orders, uploads, databases)",
                length.unwrap_or_default()
            )
        }
        _ => title::cause(lead, me),
    })
}

fn client_effect(incident: &Incident) -> ClientEffect {
    let mut causes = incident.active().map(|symptom| &symptom.cause);
    if incident.down.values().any(|outage| !outage.is_uncertain) {
        ClientEffect::Down
    } else if !incident.down.is_empty()
        || incident
            .active()
            .any(|symptom| matches!(symptom.cause, ProblemCause::CutOff(_)))
    {
        ClientEffect::Unknown
    } else if causes.any(ProblemCause::affects_clients) {
        ClientEffect::Impaired
    } else {
        ClientEffect::Served
    }
}

fn describe_effect(incident: &Incident, effect: ClientEffect, situation: &Situation<'_>) -> String {
    let mut parts = Vec::new();
    if effect == ClientEffect::Unknown {
        parts.push(format!(
            "{} cannot tell whether they are served; test that from outside before you act",
            situation.me
        ));
    } else if let Some(outage) = incident.down.values().min_by_key(|outage| outage.began_ms) {
        let groups = title::names(incident.down.values().map(|outage| &outage.label));
        let why = if outage.why.is_empty() {
            String::new()
        } else {
            format!(" ({})", outage.why)
        };
        parts.push(format!(
            "not served by {groups} for {} so far{why}",
            span(situation.now_ms.saturating_sub(outage.began_ms))
        ));
    }

    let recovered = incident
        .interrupted
        .iter()
        .filter(|(key, _)| !incident.down.contains_key(*key));
    let recovered: Vec<_> = recovered.map(|(_, outage)| outage).collect();
    if let Some(outage) = recovered.iter().max_by_key(|outage| outage.length_ms) {
        parts.push(format!(
            "an outage of {} lasted {}{}, until {} on {}",
            title::names(recovered.iter().map(|outage| &outage.label)),
            if outage.from.is_none() {
                "at least "
            } else {
                ""
            },
            title::outage_length(outage.length_ms),
            if outage.is_measured {
                "a request succeeded"
            } else {
                "the services had started"
            },
            outage.to
        ));
        if outage.ttl_ms > 0 {
            parts.push(format!(
                "those with the old DNS answer wait up to {} longer",
                span(outage.ttl_ms)
            ));
        }
    }
    if let Some(symptom) = incident
        .symptoms
        .iter()
        .find(|symptom| symptom.cause.affects_clients())
    {
        let verb = if symptom.is_active {
            "may fail or wait"
        } else {
            "may have failed or waited"
        };
        parts.push(format!(
            "requests {verb} ({})",
            title::cause(symptom, situation.me)
        ));
    }
    if parts.is_empty() {
        return "no outage was observed from this cause".to_owned();
    }
    clean(&parts.join("; "), PROBLEM_BYTES_MAX)
}

fn describe_time(incident: &Incident, now_ms: u64) -> String {
    let began = LocalTimestamp::at(incident.began_ms);
    let (state, until_ms) = if incident.is_closed {
        ("over after", incident.changed_ms)
    } else {
        ("ongoing for", now_ms)
    };
    format!(
        "began {} {}, {state} {}",
        began.date(),
        began.time(),
        span(until_ms.saturating_sub(incident.began_ms))
    )
}

/// Lists the problems without the mere remarks, which only `systole status` shows.
fn troubles(problems: &[StatusProblem]) -> Vec<String> {
    let mut all = problems.iter().filter(|problem| problem.code > 0);
    let mut lines: Vec<_> = all
        .by_ref()
        .take(PROBLEMS_MAX)
        .map(|problem| clean(&problem.text, PROBLEM_BYTES_MAX))
        .collect();
    if let more @ 1.. = all.count() {
        lines.push(format!("and {more} more"));
    }
    lines
}

/// Returns the incident's part of the history. A long one loses its middle.
fn timeline(incident: &Incident, history: &[HistoryEntry]) -> Vec<NotifiedEvent> {
    let until_ms = if incident.is_closed {
        incident.changed_ms.saturating_add(LEAD_IN_MS)
    } else {
        u64::MAX
    };
    let period = incident.began_ms.saturating_sub(LEAD_IN_MS)..=until_ms;
    let mut events: Vec<_> = history
        .iter()
        .filter(|entry| period.contains(&entry.at_ms) && !entry.routine)
        .map(|entry| NotifiedEvent {
            at_ms: entry.at_ms,
            text: entry.text.clone(),
        })
        .collect();
    if events.len() > EVENTS_MAX {
        let middle = EVENTS_MAX / 2..events.len() - EVENTS_MAX / 2;
        let gap = NotifiedEvent {
            at_ms: events[middle.start].at_ms,
            text: format!("({} events left out)", middle.len()),
        };
        events.splice(middle, [gap]);
    }
    events
}

/// Builds the test notification of `systole drill`.
pub fn test_notification(formatter: &EventFormatter, at_ms: u64) -> Notification {
    let title = format!("{}: test notification; no action is needed", formatter.me);
    let text = format!("{title}\n\nNotifications from this cluster will arrive here.\n");
    bare(title, text, formatter, at_ms)
}

/// The limit on remembered titles of undelivered notifications, because a recipient may be
/// unreachable for months.
const MISSED_TITLES_MAX: usize = 20;

/// The notifications that could not be delivered to one recipient: their number, and the latest
/// titles.
#[derive(Debug, Default)]
pub struct MissedNotifications {
    count: usize,
    titles: Vec<String>,
}

impl MissedNotifications {
    /// Records a notification, and forgets the oldest title if the list is full.
    pub fn push(&mut self, title: String) {
        if self.titles.len() == MISSED_TITLES_MAX {
            self.titles.remove(0);
        }
        self.titles.push(title);
        self.count = self.count.saturating_add(1);
    }

    /// Returns true if the recipient has missed no notification.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// Builds the summary of notifications that could not be delivered.
pub fn missed(
    missed: &MissedNotifications,
    formatter: &EventFormatter,
    at_ms: u64,
) -> Notification {
    let noun = if missed.count == 1 {
        "notification"
    } else {
        "notifications"
    };
    let title = format!(
        "{}: {} earlier {noun} could not be delivered",
        formatter.me, missed.count
    );
    let mut text = format!("{title}\n\n");
    if missed.count > missed.titles.len() {
        let _ = writeln!(text, "The latest {}:", missed.titles.len());
    }
    text.extend(missed.titles.iter().map(|title| format!("  - {title}\n")));
    text.push_str(&troubleshooting::paragraph(&[HelpSection::Notifications]));
    let _ = writeln!(
        text,
        "\nFor details, run on {}: systole status, systole history",
        formatter.me
    );
    bare(title, shortened(&text, TEXT), formatter, at_ms)
}

fn bare(title: String, text: String, formatter: &EventFormatter, at_ms: u64) -> Notification {
    let (problems, events, receipts) = Default::default();
    Notification {
        text,
        title: title::fitted(&title),
        node: formatter.me.clone(),
        at_ms,
        exit: None,
        troubles: problems,
        events,
        incident: None,
        receipts,
        urgent: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_notifications_are_all_counted_but_only_the_latest_are_kept() {
        let mut undelivered = MissedNotifications::default();
        for number in 1..=1000 {
            undelivered.push(format!("title {number}"));
        }
        assert_eq!(undelivered.titles.len(), MISSED_TITLES_MAX);
        let startup = crate::tests::startup_message(std::path::Path::new("/nonexistent"));
        let text = missed(
            &undelivered,
            &EventFormatter::new(&startup.configuration),
            0,
        )
        .text;
        for part in [
            "1000 earlier notifications",
            "The latest 20:\n  - title 981\n",
            "  - title 1000\n",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }
}
