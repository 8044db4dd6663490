//! Persists the maintenance state, and waits for a new heart process while groups run without one. See state/pauses.rs
//! for the file format.

use super::keeping::Keeping;
use super::work::Report;
use crate::bridge::{Begin, Level};
use crate::machine::running;
use crate::state::{Directory, Found, Store, Writer, pauses};
use std::path::Path;
use std::time::Duration;
use systole_core::Pause;
use systole_sys::wait::wall_ms;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{sleep, timeout};

const FILE: &str = "maintenance";
/// The polling interval while waiting for a new heart process.
const LOOK: Duration = Duration::from_millis(200);

/// The state file `maintenance`.
#[derive(Debug)]
pub struct Pauses {
    store: Store<Directory>,
    keeping: Keeping,
    notes: UnboundedSender<Report>,
}

impl Pauses {
    /// Starts the writer thread.
    pub fn new(begin: &Begin, notes: UnboundedSender<Report>) -> Pauses {
        let store = Store::new(Directory::new(&begin.state_dir), Writer::Hands);
        let lost = "cannot save the maintenance state, so it would not survive a daemon restart";
        Pauses { keeping: Keeping::start(store.clone(), FILE, lost, notes.clone()), store, notes }
    }

    /// Returns the stored maintenance unless it has expired. An unreadable file is logged and counts as no maintenance.
    pub fn read(&self) -> Option<Pause> {
        let why = match self.store.read(FILE) {
            Found::Absent => return None,
            Found::Unreadable(error) => error.to_string(),
            Found::Bytes(bytes) => match pauses::parse(&bytes, wall_ms()) {
                Some(None) if !bytes.is_empty() => {
                    // Clear the expired record, or a clock that is set back would revive it at the next start.
                    self.keeping.keep(String::new);
                    return None;
                }
                Some(pause) => return pause,
                None => format!("{} bytes of invalid content", bytes.len()),
            },
        };
        let text = format!(
            "Cannot read the file {FILE} in the state directory ({why}). If maintenance was on and no peer \
             remembers it, run: systole maintenance on"
        );
        let _ = self.notes.send(Report::Note { level: Level::Error, text });
        None
    }

    /// Schedules a write of the maintenance state.
    pub fn keep(&self, pause: &Pause) {
        let text = pauses::text(pause, wall_ms());
        self.keeping.keep(|| text);
    }

    /// Waits up to `within` for pending writes.
    pub fn close(&mut self, within: Duration) {
        self.keeping.close(within);
    }
}

/// Waits for a heart process whose pid is not `before`. Returns false on timeout or system shutdown.
pub async fn succeeded(run_dir: &Path, before: u32, within: Duration) -> bool {
    let looks = async {
        while running::pid(run_dir).is_none_or(|pid| pid == before) {
            sleep(LOOK).await;
        }
    };
    // Systemd waits for the remaining processes, and then kills them.
    let ended = async {
        match signal(SignalKind::terminate()) {
            Ok(mut terminated) => drop(terminated.recv().await),
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        found = timeout(within, looks) => found.is_ok(),
        () = ended => false,
    }
}
