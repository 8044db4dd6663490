//! What the daemon says of this moment, asked by this process, and the last events in it.
//! Not here: its forms (answer, metrics), who asks.

use crate::ctl::client::{Client, ClientError, Explain};
use crate::ctl::status::Seen;
use crate::paths::Paths;
use crate::protocol::decision::{OfGroup, Record};
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;
use systole_core::GroupId;

/// After this the client is told that the daemon does not answer. The mock daemon of the unit tests may be starved for longer.
const WITHIN: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 1 });
/// Decisions in one picture.
const EVENTS: usize = 10;

/// Something that was decided about a group on this node.
#[derive(Debug, Serialize)]
struct Event<'a> {
    at_ms: u64,
    group: &'a str,
    #[serde(flatten)]
    what: &'a Record,
}

/// Asks the daemon.
///
/// # Errors
/// Why there is no answer, or none that is of this moment.
pub fn ask(paths: &Paths) -> Result<Seen, String> {
    match Client::of(paths).within(WITHIN).ask(Explain { level: true }) {
        Ok(seen) if seen.age_ms == 0 => Ok(seen),
        Ok(_) => Err("heart, the part of systoled that decides, does not answer".into()),
        Err(ClientError::Late { .. }) => Err("the daemon does not answer".into()),
        Err(error) => Err(error.to_string()),
    }
}

/// The object of `systole status --json`, and the last events beside it.
pub fn object(seen: &Seen) -> Value {
    let troubles = seen.troubles();
    let mut object = json!(seen.object(&troubles, None));
    object["events"] = json!(events(&seen.decisions, |id| {
        seen.status.groups.iter().find(|group| group.group == id).map(|group| group.key.as_str())
    }));
    object["names"] = json!(seen.names);
    if let Some(level) = &seen.level {
        object["level"] = json!(level.number);
        object["level_text"] = json!(level.text);
    }
    object
}

/// The newest first.
fn events<'a>(decisions: &'a [OfGroup], key: impl Fn(GroupId) -> Option<&'a str>) -> Vec<Event<'a>> {
    let of = |of: &'a OfGroup| {
        let group = key(of.group)?;
        Some(of.records.iter().map(move |what| Event { at_ms: what.at_ms, group, what }))
    };
    let mut all: Vec<Event> = decisions.iter().filter_map(of).flatten().collect();
    all.sort_by_key(|event| std::cmp::Reverse(event.at_ms));
    all.truncate(EVENTS);
    all
}

/// A picture without what changes from moment to moment.
pub fn lasting(picture: &Value) -> Value {
    match picture {
        Value::Object(fields) => {
            let moving = |key: &str| (key.ends_with("_ms") && key != "at_ms") || matches!(key, "watched_s" | "silence");
            // Their sentences say how long something lasts.
            let still = |(key, value): (&String, &Value)| match &**key {
                "troubles" => (key.clone(), Value::from(value.to_string().replace(|c: char| c.is_ascii_digit(), ""))),
                _ => (key.clone(), lasting(value)),
            };
            fields.iter().filter(|(key, _)| !moving(key)).map(still).collect()
        }
        Value::Array(all) => all.iter().map(lasting).collect(),
        other => other.clone(),
    }
}
