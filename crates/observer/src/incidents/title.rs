//! Describes an incident in one line, which is all that many people read.

use super::incident::{Incident, Symptom};
use super::outage::PastOutage;
use crate::incidents::incident::is_failed_probe;
use systole_protocol::health::ProblemCause;
use systole_protocol::text::{clean, first_clause};
use systole_protocol::time::span;
use systole_types::NodeName;

/// The length limit of a title, in bytes.
const TITLE_MAX: usize = 80;
/// The title of an ongoing outage gives its length from this length on.
const LONG_MS: u64 = 600_000;

/// What is known about all groups when a notification is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientEvidence {
    /// Each has just answered a request.
    Answered,
    Unknown,
    /// Some group is down, for any cause.
    GroupDown,
}

/// Builds the title of a notification.
pub fn title(incident: &Incident, me: &NodeName, now_ms: u64, evidence: ClientEvidence) -> String {
    let state = match incident.is_closed && !incident.is_warning {
        // A start of the cluster may follow a power failure.
        true if incident
            .interrupted
            .values()
            .any(|outage| outage.from.is_none()) =>
        {
            ""
        }
        true if incident.is_planned() => "Planned: ",
        true if incident.repeats > 0 => &format!("{} times: ", u64::from(incident.repeats) + 1),
        true => "Resolved: ",
        false if incident.is_quiet() && !incident.is_warning => "Recurring: ",
        false => "",
    };
    let (essential, mut optional) = clauses(incident, me, now_ms);
    if evidence == ClientEvidence::Answered && is_harmless(incident) {
        optional.push_str("; no outage");
    }
    let whole = format!("{state}{essential}{optional}");
    fitted(
        &if whole.len() <= TITLE_MAX && evidence != ClientEvidence::GroupDown {
            whole
        } else {
            format!("{state}{essential}")
        },
    )
}

/// Describes the cause and the effect, for the record.
pub fn summary(incident: &Incident, me: &NodeName, now_ms: u64) -> String {
    let (essential, optional) = clauses(incident, me, now_ms);
    clean(&(essential + &optional), 2 * TITLE_MAX)
}

/// Makes any text a valid title. A long one is cut after a word.
pub fn fitted(text: &str) -> String {
    let short = clean(text, TITLE_MAX);
    match short.rsplit_once(' ') {
        Some((words, _)) if text.len() > TITLE_MAX && words.len() > TITLE_MAX / 2 => {
            format!("{}...", words.trim_end_matches([',', ';', ':']))
        }
        _ => short,
    }
}

/// Names a symptom's cause in a few words.
pub fn cause(symptom: &Symptom, me: &NodeName) -> String {
    symptom
        .cause
        .summary(!symptom.is_active)
        .unwrap_or_else(|| {
            let clause = first_clause(&symptom.text).replace("this node", me.as_str());
            if clause.contains(me.as_str()) {
                clause
            } else {
                format!("on {me}, {clause}")
            }
        })
}

/// Returns the essential part of the description, and an ending to add if there is room.
fn clauses(incident: &Incident, me: &NodeName, now_ms: u64) -> (String, String) {
    let lead = incident.lead();
    let cause = lead.map(|lead| cause(lead, me)).unwrap_or_default();
    if let Some(outage) = incident.down.values().min_by_key(|outage| outage.began_ms) {
        let groups = names(incident.down.values().map(|outage| &outage.label));
        if outage.is_uncertain {
            let why = if incident.has_cause(|cause| matches!(cause, ProblemCause::CutOff(_))) {
                "is cut off"
            } else {
                "has not found its peer"
            };
            return (
                format!("{me} {why}, and cannot tell whether {groups} is up"),
                String::new(),
            );
        }
        let is = if incident.down.len() > 1 { "are" } else { "is" };
        let length_ms = now_ms.saturating_sub(outage.began_ms);
        let lasting = if length_ms >= LONG_MS {
            format!(" for {}", span(length_ms))
        } else {
            String::new()
        };
        // While a failed service is restarted, the state of the other nodes explains nothing.
        let is_restart = outage.is_first_attempt()
            && lead.is_some_and(|it| matches!(it.cause, ProblemCause::ServiceFailed(_)));
        let why = if outage.why.is_empty() || is_restart {
            &cause
        } else {
            &outage.why
        };
        return (
            explained(format!("{groups} {is} down{lasting}"), why),
            String::new(),
        );
    }

    // The length of a past outage would suggest that clients are served again.
    if let Some(unreached) = incident.active().find(|it| is_failed_probe(&it.cause))
        && !incident.interrupted.is_empty()
    {
        return (self::cause(unreached, me), String::new());
    }

    let longest = incident
        .interrupted
        .values()
        .max_by_key(|outage| outage.length_ms);
    match (lead.map(|lead| &lead.cause), longest) {
        (Some(ProblemCause::SplitBrain), _) if !incident.is_closed => (
            "Split brain: both nodes were active; compare their data".to_owned(),
            String::new(),
        ),
        (Some(ProblemCause::GroupStopped(_)), _) if incident.is_closed => {
            (cause + " and runs again", String::new())
        }
        (Some(ProblemCause::AddressConflict | ProblemCause::GroupStopped(_)), _) => {
            (cause, String::new())
        }
        (_, Some(outage)) => interruption(incident, outage, &cause),
        _ if incident.is_warning || incident.has_cause(ProblemCause::affects_clients) => {
            (cause, String::new())
        }
        (Some(ProblemCause::NodeStopped(_)), _) if incident.is_closed => {
            (cause + " and is back", String::new())
        }
        _ => (cause, String::new()),
    }
}

/// Returns whether nothing in the incident suggests that clients have noticed it.
pub fn is_harmless(incident: &Incident) -> bool {
    let has_outage = !incident.down.is_empty()
        || !incident.interrupted.is_empty()
        || !incident.announced_down.is_empty();
    if has_outage || incident.is_warning || incident.has_cause(ProblemCause::affects_clients) {
        return false;
    }
    // During maintenance, nothing notices an outage that is shorter than the probes take.
    if incident.has_cause(|cause| *cause == ProblemCause::Maintenance) {
        return false;
    }
    // After these, one node cannot tell what all clients have seen.
    !matches!(
        incident.lead().map(|lead| &lead.cause),
        Some(
            ProblemCause::AddressConflict
                | ProblemCause::CutOff(_)
                | ProblemCause::GroupStopped(_)
                | ProblemCause::SplitBrain
        )
    )
}

fn interruption(incident: &Incident, outage: &PastOutage, cause: &str) -> (String, String) {
    let groups = names(incident.interrupted.values().map(|outage| &outage.label));
    let PastOutage { from, to, .. } = outage;
    let mut length = outage_length(outage.length_ms);
    if outage.ttl_ms > 0 {
        length += " plus TTL";
    }
    let effect = match from {
        None if incident.has_fault() => format!("{groups} started on {to}"),
        None => {
            return (
                format!("{groups} started on {to}"),
                ", after a start of the cluster".to_owned(),
            );
        }
        Some(from) if from == to => format!("{groups} came back on {to} (outage {length})"),
        Some(_) => format!("{groups} moved to {to} (outage {length})"),
    };
    match incident.lead().map(|lead| &lead.cause) {
        None | Some(ProblemCause::Switchover) => (effect, String::new()),
        Some(ProblemCause::ServiceFailed(_)) => (effect, "; a service failed".to_owned()),
        Some(_) => (effect, format!("; {cause}")),
    }
}

/// Formats the length of an outage, which is never zero.
pub fn outage_length(length_ms: u64) -> String {
    span(length_ms.max(100))
}

fn explained(effect: String, why: &str) -> String {
    if why.is_empty() {
        effect
    } else {
        format!("{effect}: {why}")
    }
}

/// Names one group, and counts the others.
pub fn names<'a>(mut labels: impl ExactSizeIterator<Item = &'a String>) -> String {
    let first = clean(labels.next().map_or("", String::as_str), TITLE_MAX / 2);
    match labels.len() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
