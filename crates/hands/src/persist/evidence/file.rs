//! A state file with evidence that can be gathered again, so that its loss is only logged.

use crate::persist::private;
use crate::persist::writer::StateFileWriter;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_host::state::{DiskDirectory, FileContent, StateStore, WriterProcess, grants};
use systole_protocol::bridge::LogLevel;
use tokio::sync::mpsc::UnboundedSender;

/// The name of a file, and the messages about it.
#[derive(Debug, Clone, Copy)]
pub struct FileDescription {
    pub name: &'static str,
    /// Whether only root may read it.
    pub is_private: bool,
    /// The consequences of a failed read and of a failed write.
    pub if_unreadable: &'static str,
    pub if_unwritable: &'static str,
}

/// The file, with a background writer that is started by the first change.
#[derive(Debug)]
pub struct EvidenceFile {
    description: FileDescription,
    store: StateStore<DiskDirectory>,
    writer: Option<StateFileWriter>,
    reports: UnboundedSender<TaskReport>,
}

impl EvidenceFile {
    /// Reads the file. Without a readable one, there is no evidence.
    pub fn open<T: DeserializeOwned + Default>(
        state_dir: &Path,
        description: FileDescription,
        reports: UnboundedSender<TaskReport>,
    ) -> (EvidenceFile, T) {
        let store = if description.is_private {
            private::store(state_dir, description.name, &reports)
        } else {
            StateStore::new(DiskDirectory::new(state_dir), WriterProcess::Hands)
        };
        let content = match store.read(description.name) {
            FileContent::Absent => Some(T::default()),
            FileContent::Bytes(bytes) => grants::parse(&bytes),
            FileContent::Unreadable(_) => None,
        };
        if content.is_none() {
            let text = format!(
                "Cannot read the file {} in the state directory; {}",
                description.name, description.if_unreadable
            );
            let level = LogLevel::Warn;
            let _ = reports.send(TaskReport::Log { level, text });
        }

        let file = EvidenceFile {
            description,
            store,
            writer: None,
            reports,
        };
        (file, content.unwrap_or_default())
    }

    /// Queues new content for writing.
    pub fn save(&mut self, content: impl Serialize + Send + 'static) {
        let writer = self.writer.get_or_insert_with(|| {
            StateFileWriter::start(
                self.store.clone(),
                self.description.name,
                self.description.if_unwritable,
                self.reports.clone(),
            )
        });
        writer.save(move || grants::text(&content));
    }

    /// Waits up to `within` for a pending write.
    pub fn close(&mut self, within: Duration) {
        if let Some(writer) = &mut self.writer {
            writer.close(within);
        }
    }
}
