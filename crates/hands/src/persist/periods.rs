//! Saves since when each group has been running or down, for the next daemon. The file is in the
//! run directory, so a boot resets it.

use super::writer::StateFileWriter;
use std::path::Path;
use systole_config::ResourceGroup;
use systole_host::state::{self, DiskDirectory, StateStore, WriterProcess};
use systole_types::remarks::SavedPeriods;

const FILE: &str = "periods";

/// Reads since when each group has been running or down. If the file is missing or damaged,
/// `status` shows these durations as "at least".
pub fn read(run_dir: &Path, groups: &[ResourceGroup]) -> Option<SavedPeriods> {
    let mut saved: SavedPeriods = state::load_runtime(run_dir, FILE).ok()??;

    // A group that is removed and added again has not been down in between.
    let configured: Vec<_> = groups.iter().map(|group| group.id).collect();
    if saved.restrict_to(&configured) {
        let _ = state::save_runtime(run_dir, FILE, &saved);
    }
    Some(saved)
}

/// Starts the writer. Failures are not reported, because losing the file does little harm.
pub fn start_writer(run_dir: &Path) -> StateFileWriter {
    let store = StateStore::new(DiskDirectory::until_boot(run_dir), WriterProcess::Hands);
    StateFileWriter::start(
        store,
        FILE,
        "cannot save the uptime of the groups",
        tokio::sync::mpsc::unbounded_channel().0,
    )
}
