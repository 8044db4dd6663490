//! Keeps on disk until when nothing is touched for maintenance (`maintenance` in the state directory), and waits for the next
//! heart when this one has died meanwhile. Not here: its form (state, pauses.rs), what follows from it (core).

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
/// Between two looks for another heart.
const LOOK: Duration = Duration::from_millis(200);

/// The way to the disk.
#[derive(Debug)]
pub struct Pauses {
    store: Store<Directory>,
    keeping: Keeping,
    notes: UnboundedSender<Report>,
}

impl Pauses {
    pub fn new(begin: &Begin, notes: UnboundedSender<Report>) -> Pauses {
        let store = Store::new(Directory::new(&begin.state_dir), Writer::Hands);
        let lost = "cannot save the maintenance state, so it would not survive a daemon restart";
        Pauses { keeping: Keeping::start(store.clone(), FILE, lost, notes.clone()), store, notes }
    }

    /// What is in force by the clock of this machine. An unreadable file is no maintenance, and says so.
    pub fn read(&self) -> Option<Pause> {
        let why = match self.store.read(FILE) {
            Found::Absent => return None,
            Found::Unreadable(error) => error.to_string(),
            Found::Bytes(bytes) => match pauses::parse(&bytes, wall_ms()) {
                Some(None) if !bytes.is_empty() => {
                    // Should the wall clock go back it would begin anew at the next start.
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

    pub fn keep(&self, pause: &Pause) {
        let text = pauses::text(pause, wall_ms());
        self.keeping.keep(|| text);
    }

    /// Waits until it is written, at most `within`.
    pub fn close(&mut self, within: Duration) {
        self.keeping.close(within);
    }
}

/// Waits until another heart than `before` runs here; false when none came within that time, or this machine is being shut down.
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
