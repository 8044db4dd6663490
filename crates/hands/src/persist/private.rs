//! State files that quote the configuration and the output of scripts. Only root reads them; others
//! ask the daemon.

use std::path::Path;
use systole_config::{Configuration, redact_line};
use systole_drivers::reports::TaskReport;
use systole_host::state::{DiskDirectory, StateStore, WriterProcess};
use systole_io::access::Readers;
use systole_protocol::bridge::LogLevel;
use tokio::sync::mpsc::UnboundedSender;

/// Returns the store for such a file, and closes the world-readable one of version 0.5 or earlier.
pub fn store(
    state_dir: &Path,
    name: &str,
    reports: &UnboundedSender<TaskReport>,
) -> StateStore<DiskDirectory> {
    if let Err(error) = Readers::Nobody.restrict(&state_dir.join(name)) {
        let _ = reports.send(TaskReport::Log {
            level: LogLevel::Warn,
            text: error.to_string(),
        });
    }
    StateStore::new(DiskDirectory::of_secrets(state_dir), WriterProcess::Hands)
}

/// Hides the passwords of resources in stored JSON, where those versions left them.
pub(super) fn without_passwords(configuration: &Configuration, mut json: String) -> String {
    let escaped = |text: &str| text.replace('\\', r"\\").replace('"', r#"\""#);
    for group in &configuration.groups {
        // A group's key identifies it in these files.
        for resource in group.resources.iter().filter(|it| it.word != group.key) {
            let redacted = redact_line(&resource.word);
            if redacted != resource.word {
                json = json.replace(&escaped(&resource.word), &escaped(&redacted));
            }
        }
    }
    json
}
