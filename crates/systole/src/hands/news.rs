//! Formats events as log lines, and as messages for the history and notifications. See table.rs for the wording.

mod table;
#[cfg(test)]
mod tests;

use crate::bridge::Level;
use crate::protocol::Finding;
use std::collections::BTreeMap;
use std::slice::from_ref;
use std::sync::Arc;
use systole_config::Configuration;
use systole_core::{Event, NodeName};

/// The importance of an event for notifications.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Only gives context to other events.
    Detail,
    /// Causes a notification.
    News,
    /// Causes a notification and needs action.
    Trouble,
}

/// Anything that can appear in the history or a notification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    Event(Event),
    /// The heart process of this peer crashed, and its hands process stopped all resources.
    Died(NodeName),
    Found(Finding),
    Mended(Finding),
}

impl From<Event> for Fact {
    fn from(event: Event) -> Fact {
        Fact::Event(event)
    }
}

/// Formats events with the node and group names of the configuration.
#[derive(Debug, Clone)]
pub struct Words {
    pub me: NodeName,
    /// The display name of each group, by key.
    called: BTreeMap<String, String>,
    /// The haresources line and home node of each group, by key.
    lines: Arc<BTreeMap<String, (String, NodeName)>>,
}

/// The log lines and the user message for one event.
struct Row {
    log: Vec<(Level, String)>,
    people: Option<(Weight, String)>,
}

/// The values that the templates can use besides the fields of their event.
struct Names<'a> {
    me: &'a NodeName,
    /// The pid of the heart process.
    pid: u32,
    /// The groups of the event: `key` for the log, `name` for user messages.
    key: &'a str,
    name: &'a str,
    /// The group's line in haresources, and whether its home is another node.
    line: &'a str,
    foreign: bool,
    /// The reason, if there is one: ` (why)` and `: why`.
    because: &'a str,
    cause: &'a str,
}

impl Words {
    /// Collects the names from the configuration.
    pub fn new(configuration: &Configuration) -> Words {
        let called = systole_config::labels(&configuration.groups);
        let lines =
            configuration.groups.iter().map(|group| (group.key.clone(), (group.line.clone(), group.home.clone())));
        Words { lines: Arc::new(lines.collect()), me: configuration.core.me.clone(), called }
    }

    /// Returns a group's display name: its name, else its first address, else its key.
    pub fn group<'a>(&'a self, key: &'a str) -> &'a str {
        self.called.get(key).map_or(key, String::as_str)
    }

    /// Returns the message that announces the end of a finding.
    pub fn resolved(&self, finding: &Finding) -> String {
        match &finding.group {
            Some(key) => format!("Resolved: {} ({})", finding.about, self.group(key)),
            None => format!("Resolved: {}", finding.about),
        }
    }

    /// Returns the importance and the user message, or `None` if the event is only logged.
    pub fn of(&self, fact: &Fact) -> Option<(Weight, String)> {
        Some(match fact {
            // Another node sends the notification.
            Fact::Event(event @ Event::Maintenance { elsewhere: true, .. }) => {
                (Weight::Detail, self.row(event, 0).people?.1)
            }
            Fact::Event(event) => self.row(event, 0).people?,
            Fact::Died(node) => (Weight::News, format!("the daemon of {node} died; all its services are stopped")),
            Fact::Found(Finding { remark: true, text, .. }) => (Weight::Detail, text.clone()),
            Fact::Found(finding) => (Weight::Trouble, finding.text.clone()),
            Fact::Mended(finding) if finding.remark => (Weight::Detail, self.resolved(finding)),
            Fact::Mended(finding) => (Weight::News, self.resolved(finding)),
        })
    }

    /// Returns the log lines for an event. `pid` is that of the heart process.
    pub fn log(&self, event: &Event, pid: u32) -> Vec<(Level, String)> {
        self.row(event, pid).log
    }

    fn row(&self, event: &Event, pid: u32) -> Row {
        let (keys, why) = match event {
            Event::Group { key, why, .. } => (from_ref(key), why.as_str()),
            Event::Copy { key, .. }
            | Event::BothHold { key, .. }
            | Event::HeldDown { key, .. }
            | Event::Suspended { key, .. }
            | Event::Wire { key, .. } => (from_ref(key), ""),
            Event::Maintenance { groups, why, .. } => (&groups[..], why.as_str()),
            Event::ShutdownIncomplete { left } => (&left[..], ""),
            _ => (&[][..], ""),
        };
        let (key, name) = &match event {
            Event::Standby { hold, .. } => (hold.as_str().to_owned(), String::new()),
            _ if keys.is_empty() => ("all groups".to_owned(), "all services".to_owned()),
            _ => (keys.join(", "), keys.iter().map(|key| self.group(key)).collect::<Vec<_>>().join(", ")),
        };
        let (line, foreign) = self.lines.get(key).map_or((key, false), |(line, home)| (line, *home != self.me));
        let (because, cause) =
            &if why.is_empty() { Default::default() } else { (format!(" ({why})"), format!(": {why}")) };
        table::row(event, Names { me: &self.me, pid, key, name, line, foreign, because, cause })
    }
}
