//! What has happened, in words: lines for the log, and a sentence for people who know their services and not this program.
//! Not here: the wording of each event (table), where the sentences go (log, history, notices).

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

/// How much an event matters to somebody who is not looking.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// It explains others.
    Detail,
    /// Worth a notice.
    News,
    /// Something has to be done, or soon.
    Trouble,
}

/// What people can be told of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    Event(Event),
    /// The daemon of that node ended without a word, and the rest of it has released everything: it was not stopped by anybody.
    Died(NodeName),
    Found(Finding),
    Mended(Finding),
}

impl From<Event> for Fact {
    fn from(event: Event) -> Fact {
        Fact::Event(event)
    }
}

/// What sentences need to know besides the event.
#[derive(Debug, Clone)]
pub struct Words {
    pub me: NodeName,
    /// How people call a group, by its key.
    called: BTreeMap<String, String>,
    /// Line and home of each group, by its key.
    lines: Arc<BTreeMap<String, (String, NodeName)>>,
}

/// All that is said of one event.
struct Row {
    log: Vec<(Level, String)>,
    people: Option<(Weight, String)>,
}

/// What the sentences of the table can name besides the fields of their event.
struct Names<'a> {
    me: &'a NodeName,
    /// Of heart.
    pid: u32,
    /// The groups of the event as the log calls them, and as people do.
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
    pub fn new(configuration: &Configuration) -> Words {
        let called = systole_config::labels(&configuration.groups);
        let lines =
            configuration.groups.iter().map(|group| (group.key.clone(), (group.line.clone(), group.home.clone())));
        Words { lines: Arc::new(lines.collect()), me: configuration.core.me.clone(), called }
    }

    /// Its name, else its first address, else its key.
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

    /// Nothing for what tells people nothing.
    pub fn of(&self, fact: &Fact) -> Option<(Weight, String)> {
        Some(match fact {
            // Another node tells them.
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

    /// The lines of an event in the log of the heart with this process id.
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
