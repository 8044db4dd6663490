//! A sanitised log line of bounded length, and its Heartbeat and JSON formats.

use crate::bridge::Level;
use crate::text::clean;
use crate::time::Local;
use serde::Serialize;
use systole_core::Event;

/// The maximum length in bytes, including the header. Syslog daemons truncate at the same length.
pub const LINE_MAX: usize = 2048;
/// The longest header: timestamp, a node name of 99 bytes, pid and level.
const HEAD_MAX: usize = 160;

/// A line ready for every target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Line {
    /// Wall clock, milliseconds since 1970.
    pub at_ms: u64,
    pub node: String,
    pub pid: u32,
    pub level: Level,
    /// Already clean and bounded.
    pub text: String,
    /// The structured event, set only on its first line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<Event>,
}

impl Line {
    /// Cleans and bounds the text.
    pub fn new(at_ms: u64, level: Level, text: &str, event: Option<&Event>, node: &str, pid: u32) -> Line {
        let text = clean(text, LINE_MAX - HEAD_MAX);
        Line { at_ms, level, text, event: event.cloned(), node: node.to_owned(), pid }
    }

    /// `Nov 22 17:32:54`, the day padded with a blank.
    pub fn stamp(&self) -> String {
        Local::at(self.at_ms).stamp(" ")
    }

    /// Returns the part after the syslog tag: `[18]: info: text`.
    pub fn tail(&self) -> String {
        format!("[{}]: {}: {}", self.pid, word(self.level), self.text)
    }

    /// The line of logfile and debugfile, without its newline.
    pub fn heartbeat(&self) -> String {
        format!("{} {} heartbeat: {}", self.stamp(), self.node, self.tail())
    }

    /// One JSON object.
    pub fn json(&self) -> String {
        #[derive(Serialize)]
        struct Object<'a> {
            at: String,
            #[serde(flatten)]
            line: &'a Line,
        }
        serde_json::to_string(&Object { at: Local::at(self.at_ms).rfc3339(), line: self }).unwrap_or_default()
    }
}

/// Heartbeat's word for a level.
pub fn word(level: Level) -> &'static str {
    match level {
        Level::Debug => "debug",
        Level::Info => "info",
        Level::Notice => "notice",
        Level::Warn => "WARN",
        Level::Error => "ERROR",
        Level::Crit => "CRIT",
    }
}

/// The severity of syslog and of the journal.
pub fn severity(level: Level) -> u8 {
    match level {
        Level::Crit => 2,
        Level::Error => 3,
        Level::Warn => 4,
        Level::Notice => 5,
        Level::Info => 6,
        Level::Debug => 7,
    }
}
