//! The records outlive their hands in a file of the run directory, which a boot empties. It is written a moment after
//! something has changed, in a thread of its own: nothing waits for it, and without it only history is lost.

use super::Decisions;
use crate::protocol::decision::OfGroup;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const FILE: &str = "decisions";
/// Several groups that move together are one write.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Keeping {
    run_dir: PathBuf,
    /// A write is under way or about to begin.
    due: AtomicBool,
}

impl Keeping {
    pub fn new(run_dir: PathBuf) -> Keeping {
        Keeping { run_dir, due: AtomicBool::new(false) }
    }

    /// What is not there, or of another version, is no loss.
    pub fn read(&self) -> Vec<OfGroup> {
        let text = std::fs::read(self.run_dir.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }
}

impl Decisions {
    /// Has them written down soon.
    pub(super) fn keep(self: &Arc<Self>) {
        if self.keeping.due.swap(true, Ordering::Relaxed) {
            return;
        }
        let this = Arc::clone(self);
        tokio::spawn(async move {
            tokio::time::sleep(PAUSE).await;
            this.keeping.due.store(false, Ordering::Relaxed);
            tokio::task::spawn_blocking(move || this.write());
        });
    }

    /// Writes them down now.
    pub fn write(&self) {
        // A run directory that is full or gone costs the history after the next restart, and nobody would act on that.
        let _ = write(&self.keeping.run_dir, &self.all());
    }
}

fn write(run_dir: &Path, all: &[OfGroup]) -> std::io::Result<()> {
    let (new, file) = (run_dir.join(format!("{FILE}.new")), run_dir.join(FILE));
    // Lines of haresources may hold what not everybody should read.
    let mut open = std::fs::OpenOptions::new();
    open.write(true).create(true).truncate(true).mode(0o600).open(&new)?.write_all(&serde_json::to_vec(all)?)?;
    std::fs::rename(new, file)
}
