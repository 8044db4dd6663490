//! The state file `incidents`: the log for the status page, and the incidents that are still open.

use crate::persist::private;
use serde::{Deserialize, Serialize};
use systole_config::Configuration;
use systole_observer::saved::SavedIncidents;
use systole_protocol::incident::IncidentLog;

#[derive(Serialize, Deserialize)]
pub(super) struct StoredIncidents {
    log: IncidentLog,
    /// Parsed separately, so that a cause from a later version does not cost the log.
    open: Vec<serde_json::Value>,
}

impl StoredIncidents {
    pub(super) fn of(saved: SavedIncidents) -> StoredIncidents {
        let open = saved
            .open
            .iter()
            .map(|incident| serde_json::json!(incident));
        StoredIncidents {
            log: saved.log,
            open: open.collect(),
        }
    }

    /// Returns the content without the passwords that earlier versions have written.
    pub(super) fn redacted(&self, configuration: &Configuration) -> Option<SavedIncidents> {
        let json = private::without_passwords(configuration, serde_json::to_string(self).ok()?);
        let StoredIncidents { log, open } = serde_json::from_str(&json).ok()?;
        let open = open
            .into_iter()
            .filter_map(|it| serde_json::from_value(it).ok());
        Some(SavedIncidents {
            log,
            open: open.collect(),
        })
    }
}
