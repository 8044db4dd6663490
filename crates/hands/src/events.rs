//! Formats events as log lines, and as messages for the history and notifications. See table.rs for
//! the wording.

mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::slice::from_ref;
use std::sync::Arc;
use systole_config::{Configuration, redact_line};
use systole_observer::incidents::{IncidentNames, ReportedEvent};
use systole_protocol::Finding;
use systole_protocol::bridge::LogLevel;
use systole_protocol::text::first_clause;
use systole_types::{Event, NodeName};

/// Formats events with the node and group names of the configuration.
#[derive(Debug, Clone)]
pub struct EventFormatter {
    pub me: NodeName,
    /// The display name of each group, by key.
    labels: BTreeMap<String, String>,
    /// The haresources line, with its passwords hidden, and the home node of each group, by key.
    lines: Arc<BTreeMap<String, (String, NodeName)>>,
}

/// The log lines and the user message for one event.
struct EventTexts {
    log: Vec<(LogLevel, String)>,
    people: Option<String>,
}

/// The values that the templates can use besides the fields of their event.
struct TemplateValues<'a> {
    me: &'a NodeName,
    /// The pid of the heart process.
    pid: u32,
    /// The groups of the event: `key` for the log, `name` for user messages.
    key: &'a str,
    name: &'a str,
    /// The group's line in haresources, and whether its home is another node.
    line: &'a str,
    foreign: bool,
    /// The event's reason in two formats, ` (why)` and `: why`. Both are empty if there is no
    /// reason.
    because: &'a str,
    cause: &'a str,
}

impl EventFormatter {
    /// Collects the names from the configuration.
    pub fn new(configuration: &Configuration) -> EventFormatter {
        let called = systole_config::labels(&configuration.groups);
        let lines = configuration.groups.iter().map(|group| {
            (
                group.key.clone(),
                (redact_line(&group.line), group.home.clone()),
            )
        });
        EventFormatter {
            lines: Arc::new(lines.collect()),
            me: configuration.core.me.clone(),
            labels: called,
        }
    }

    /// Returns the names that incidents use.
    pub fn names(&self) -> IncidentNames {
        IncidentNames {
            me: self.me.clone(),
            labels: self.labels.clone(),
        }
    }

    /// Returns a group's display name: its name, else its first address, else its key.
    pub fn group<'a>(&'a self, key: &'a str) -> &'a str {
        self.labels.get(key).map_or(key, String::as_str)
    }

    /// Returns the message that announces that a problem is resolved.
    pub fn resolved(&self, finding: &Finding) -> String {
        match &finding.group {
            Some(key) => format!("Resolved: {} ({})", finding.about, self.group(key)),
            None => format!("Resolved: {}", finding.about),
        }
    }

    /// Returns the message for the history, or `None` if the event is only logged.
    pub fn of(&self, fact: &ReportedEvent) -> Option<String> {
        Some(match fact {
            ReportedEvent::Event(event) => self.texts(event, 0).people?,
            ReportedEvent::Died(node) => format!(
                "the daemon of {node} died; all its services are stopped. Check its log for the cause"
            ),
            ReportedEvent::Found(finding) => finding.text.clone(),
            // A change that ends in order is no problem that was resolved.
            ReportedEvent::Resolved(finding) if finding.is_change_in_progress() => {
                return None;
            }
            ReportedEvent::Resolved(finding) => {
                format!("Resolved: {}", first_clause(&finding.text))
            }
        })
    }

    /// Returns the log lines for an event. `pid` is that of the heart process.
    pub fn log(&self, event: &Event, pid: u32) -> Vec<(LogLevel, String)> {
        self.texts(event, pid).log
    }

    fn texts(&self, event: &Event, pid: u32) -> EventTexts {
        let (keys, why) = match event {
            Event::Group { key, why, .. } => (from_ref(key), why.as_str()),
            Event::Replication { key, .. }
            | Event::SplitBrain { key, .. }
            | Event::HeldDown { key, .. }
            | Event::MoveRefused { key, .. }
            | Event::MoveFailed { key, .. }
            | Event::Role { key, .. }
            | Event::GroupStop { key, .. }
            | Event::Suspended { key, .. }
            | Event::KeptWithoutQuorum { key, .. }
            | Event::ArpProbe { key, .. } => (from_ref(key), ""),
            Event::Maintenance { groups, why, .. } => (&groups[..], why.as_str()),
            Event::ShutdownIncomplete { left } => (&left[..], ""),
            _ => (&[][..], ""),
        };
        let (key, name) = &match event {
            Event::Standby { hold, .. } => (hold.as_str().to_owned(), String::new()),
            _ if keys.is_empty() => ("all groups".to_owned(), "all services".to_owned()),
            _ => (
                keys.join(", "),
                keys.iter()
                    .map(|key| self.group(key))
                    .collect::<Vec<_>>()
                    .join(", "),
            ),
        };
        let (line, foreign) = self
            .lines
            .get(key)
            .map_or((key, false), |(line, home)| (line, *home != self.me));
        let (because, cause) = &if why.is_empty() {
            Default::default()
        } else {
            (format!(" ({why})"), format!(": {why}"))
        };
        table::row(
            event,
            TemplateValues {
                me: &self.me,
                pid,
                key,
                name,
                line,
                foreign,
                because,
                cause,
            },
        )
    }
}
