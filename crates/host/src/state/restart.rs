//! The files about a planned restart in the run directory: when it began, and the peers for which
//! the next daemon need not wait for `initdead`.

use super::{load_runtime, save_runtime};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::time::Duration;
use systole_io::files;
use systole_sys::wait::monotonic_ns;
use systole_types::NodeName;

const FILE: &str = "restart";
const BEGIN_FILE: &str = "restarted";
/// The longest planned restart. A daemon that starts later knows nothing about its peers.
const VALID_NS: u64 = 60_000_000_000;

#[derive(Serialize, Deserialize)]
struct RestartNote {
    peers: Vec<NodeName>,
    written_ns: u64,
}

/// Leaves the peers' names for the next daemon.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn remember_peers(run_dir: &Path, peers: Vec<NodeName>) -> io::Result<()> {
    let written_ns = monotonic_ns();
    save_runtime(run_dir, FILE, &RestartNote { peers, written_ns })
}

/// Returns the names, once. After any error the daemon waits for `initdead`, which is always safe.
pub fn take_peers(run_dir: &Path) -> Option<Vec<NodeName>> {
    let note: RestartNote = load_runtime(run_dir, FILE).ok()??;
    files::remove(run_dir.join(FILE)).ok()?;
    (monotonic_ns().checked_sub(note.written_ns)? < VALID_NS).then_some(note.peers)
}

/// Records that the daemon exits, and that its service manager will start the next one.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn record_begin(run_dir: &Path) -> io::Result<()> {
    save_runtime(run_dir, BEGIN_FILE, &())
}

/// Returns how long ago the last such restart began, if that is known.
pub fn time_since_begin(run_dir: &Path) -> Option<Duration> {
    // Unlike its content, the file's time is readable by every user.
    let file = files::metadata(run_dir.join(BEGIN_FILE)).ok()??;
    file.modified().ok()?.elapsed().ok()
}
