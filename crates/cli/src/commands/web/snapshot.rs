//! Fetches a snapshot of the daemon's status and renders it as JSON, with the latest events.

use crate::commands::client::{ClientError, ControlClient, ExplainQuery};
use crate::commands::status::StatusReport;
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;
use systole_host::paths::Paths;
use systole_protocol::decision::{DecisionRecord, GroupDecisions};
use systole_types::GroupId;

/// The timeout for the daemon. It is longer in unit tests, whose mock daemon may be starved of CPU
/// time.
pub const WITHIN: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 1 });
/// The number of the daemon's latest decisions about groups that a status snapshot includes.
const EVENTS: usize = 10;

/// A decision about a group on this node.
#[derive(Debug, Serialize)]
struct DecisionEvent<'a> {
    at_ms: u64,
    group: &'a str,
    #[serde(flatten)]
    what: &'a DecisionRecord,
}

/// The reason why no current status is available.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    #[error(
        "the daemon's main process is not responding. It sends the heartbeats; check the log of systoled"
    )]
    Stale,
    #[error("the daemon does not answer; check the log of systoled")]
    Timeout,
    #[error("the status request was aborted; try again")]
    Aborted,
    #[error(transparent)]
    Client(ClientError),
}

/// Fetches the current status.
///
/// # Errors
/// Fails if the daemon does not respond, or only has a stale status.
pub fn fetch(paths: &Paths) -> Result<StatusReport, StatusError> {
    match ControlClient::of(paths)
        .within(WITHIN)
        .request(ExplainQuery { level: true })
    {
        Ok(status_report) if status_report.age_ms == 0 => Ok(status_report),
        Ok(_) => Err(StatusError::Stale),
        Err(ClientError::Timeout { .. }) => Err(StatusError::Timeout),
        Err(error) => Err(StatusError::Client(error)),
    }
}

/// Returns the output of `systole status --json`, extended with the latest events.
pub fn object(status_report: &StatusReport) -> Value {
    let problems = status_report.problems();
    let mut object = json!(status_report.object(&problems, None));
    object["events"] = json!(events(&status_report.decisions, |id| {
        status_report
            .status
            .groups
            .iter()
            .find(|group| group.group == id)
            .map(|group| group.key.as_str())
    }));
    object["names"] = json!(status_report.names);
    if let Some(level) = &status_report.level {
        object["level"] = json!(level.number);
        object["level_text"] = json!(level.text);
    }
    object
}

/// Returns the latest decisions, newest first.
fn events<'a>(
    decisions: &'a [GroupDecisions],
    key: impl Fn(GroupId) -> Option<&'a str>,
) -> Vec<DecisionEvent<'a>> {
    let of = |of: &'a GroupDecisions| {
        let group = key(of.group)?;
        Some(of.records.iter().map(move |what| DecisionEvent {
            at_ms: what.at_ms,
            group,
            what,
        }))
    };
    let mut all: Vec<DecisionEvent> = decisions.iter().filter_map(of).flatten().collect();
    all.sort_by_key(|event| std::cmp::Reverse(event.at_ms));
    all.truncate(EVENTS);
    all
}

/// Strips ages and other constantly changing values, so that snapshots can be compared.
pub fn without_ages(snapshot: &Value) -> Value {
    match snapshot {
        Value::Object(fields) => {
            let moving = |key: &str| {
                (key.ends_with("_ms") && key != "at_ms") || matches!(key, "watched_s" | "silence")
            };
            // Remove the digits from problem messages, because they contain durations that keep
            // changing.
            let still = |(key, value): (&String, &Value)| match &**key {
                "troubles" => (
                    key.clone(),
                    Value::from(value.to_string().replace(|c: char| c.is_ascii_digit(), "")),
                ),
                _ => (key.clone(), without_ages(value)),
            };
            fields
                .iter()
                .filter(|(key, _)| !moving(key))
                .map(still)
                .collect()
        }
        Value::Array(all) => all.iter().map(without_ages).collect(),
        other => other.clone(),
    }
}
