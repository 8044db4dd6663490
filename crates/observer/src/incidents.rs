//! Turns the verdict and the events into incidents, and decides when each needs a notification
//! (decision 53).  Times are in milliseconds since 1970.

mod event_causes;
pub mod incident;

pub mod outage;
mod repeats;
pub mod sender;
pub mod title;
pub mod tracker;

use std::collections::BTreeMap;
use std::time::Duration;
use systole_protocol::Finding;
use systole_types::{Event, NodeName};

/// Anything that can appear in the history or a notification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReportedEvent {
    Event(Event),
    /// The heart process of this peer crashed, and its hands process stopped all resources.
    Died(NodeName),
    Found(Finding),
    Resolved(Finding),
}

impl From<Event> for ReportedEvent {
    fn from(event: Event) -> ReportedEvent {
        ReportedEvent::Event(event)
    }
}

/// The cause of an interruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InterruptionKind {
    /// Somebody meant the service to stop.
    Stop,
    Crash,
    /// No port of a service address answered the probes.
    Unreachable,
    /// The group has failed, after it had left probes unanswered for this long.
    Unanswered,
}

/// An interruption of a service that Systole did not request. It may be over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceInterruption {
    /// The key of the group.
    pub key: String,
    pub service: String,
    pub length: Duration,
    pub kind: InterruptionKind,
}

/// The names under which incidents mention this node and the groups.
#[derive(Debug, Clone)]
pub struct IncidentNames {
    pub me: NodeName,
    /// The display name of each group, by key.
    pub labels: BTreeMap<String, String>,
}

impl IncidentNames {
    fn group<'a>(&'a self, key: &'a str) -> &'a str {
        self.labels.get(key).map_or(key, String::as_str)
    }
}
