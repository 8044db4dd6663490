//! The state file `incidents`: the log for the status page, and the incidents that are still open.

use super::private;
use super::writer::StateFileWriter;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_host::state::{FileContent, grants};
use systole_observer::incidents::incident::Incident;
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_protocol::incident::IncidentLog;
use tokio::sync::mpsc::UnboundedSender;

const FILE: &str = "incidents";

#[derive(Serialize, Deserialize)]
struct StoredIncidents {
    log: IncidentLog,
    /// Parsed separately, so that a cause from a later version does not cost the log.
    open: Vec<serde_json::Value>,
}

fn parse(bytes: &[u8], startup: &StartupMessage) -> Option<StoredIncidents> {
    let stored: serde_json::Value = grants::parse(bytes)?;
    let json = private::without_passwords(&startup.configuration, stored.to_string());
    serde_json::from_str(&json).ok()
}

/// The file's background writer.
#[derive(Debug)]
pub struct IncidentFile(StateFileWriter);

impl IncidentFile {
    /// Reads the file. Without a readable one, the log begins at `now_ms`.
    pub fn open(
        startup: &StartupMessage,
        now_ms: u64,
        reports: UnboundedSender<TaskReport>,
    ) -> (IncidentFile, IncidentLog, Vec<Incident>) {
        let store = private::store(&startup.state_dir, FILE, &reports);
        let empty = || StoredIncidents {
            log: IncidentLog {
                since_ms: now_ms,
                records: Vec::new(),
            },
            open: Vec::new(),
        };
        let stored = match store.read(FILE) {
            FileContent::Absent => Some(empty()),
            FileContent::Bytes(bytes) => parse(&bytes, startup),
            FileContent::Unreadable(_) => None,
        };
        let stored = stored.unwrap_or_else(|| {
            let text = format!("Cannot read the file {FILE} in the state directory; the status page counts availability from today.");
            let _ = reports.send(TaskReport::Log { level: LogLevel::Warn, text });
            empty()
        });

        let open = stored
            .open
            .into_iter()
            .filter_map(|incident| serde_json::from_value(incident).ok());
        let writer = StateFileWriter::start(store, FILE, "cannot save the incidents", reports);
        (IncidentFile(writer), stored.log, open.collect())
    }

    /// Queues the log, and the open incidents that matter, for writing.
    pub fn save(&self, log: &IncidentLog, open: &[Incident]) {
        let open = open.iter().filter(|incident| incident.matters());
        let stored = StoredIncidents {
            log: log.clone(),
            open: open.map(|incident| serde_json::json!(incident)).collect(),
        };
        self.0.save(move || grants::text(&stored));
    }

    /// Waits up to `within` for a pending write.
    pub fn close(&mut self, within: Duration) {
        self.0.close(within);
    }
}
