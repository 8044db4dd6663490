//! Persists the drained nodes and stopped groups.

use super::writer::StateFileWriter;
use std::path::{Path, PathBuf};
use systole_drivers::reports::TaskReport;
use systole_host::state::{DiskDirectory, OVERRIDES, StateStore, WriterProcess, grants};
use systole_types::Input;
use systole_types::overrides::OverrideSet;
use tokio::sync::mpsc::UnboundedSender;

/// The state file `overrides`.
#[derive(Debug)]
pub struct OverridesFile {
    state_dir: PathBuf,
    reports: UnboundedSender<TaskReport>,
    writer: Option<StateFileWriter>,
}

impl OverridesFile {
    /// Starts no thread yet, because most daemons never write the file.
    pub fn new(state_dir: &Path, reports: UnboundedSender<TaskReport>) -> OverridesFile {
        OverridesFile {
            state_dir: state_dir.to_owned(),
            reports,
            writer: None,
        }
    }

    /// Persists the set, then confirms that to the core.
    pub fn save(&mut self, overrides: OverrideSet) {
        let writer = self.writer.get_or_insert_with(|| {
            let store = StateStore::new(DiskDirectory::new(&self.state_dir), WriterProcess::Hands);
            let consequence = "cannot save which nodes are drained and which groups are stopped";
            StateFileWriter::start(store, OVERRIDES, consequence, self.reports.clone())
        });
        let text = grants::text(&overrides);
        let written = TaskReport::Input(Input::OverridesWritten { overrides });
        writer.save_then(move || text, Some(written));
    }
}
