//! Persists the maintenance state, and waits for a new heart process while groups run without one.
//! See state/maintenance.rs for the file format.

use super::writer::StateFileWriter;
use std::path::Path;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_host::machine::running;
use systole_host::state::{DiskDirectory, FileContent, StateStore, WriterProcess, maintenance};
use systole_protocol::bridge::{LogLevel, StartupMessage};
use systole_sys::wait::wall_ms;
use systole_types::MaintenanceRecord;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{sleep, timeout};

const FILE: &str = "maintenance";
/// The polling interval while waiting for a new heart process.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The state file `maintenance`.
#[derive(Debug)]
pub struct MaintenanceFile {
    store: StateStore<DiskDirectory>,
    writer: StateFileWriter,
    reports: UnboundedSender<TaskReport>,
}

impl MaintenanceFile {
    /// Starts the writer thread.
    pub fn new(startup: &StartupMessage, reports: UnboundedSender<TaskReport>) -> MaintenanceFile {
        let store = StateStore::new(DiskDirectory::new(&startup.state_dir), WriterProcess::Hands);
        let lost = "cannot save the maintenance state, so it would not survive a daemon restart";
        MaintenanceFile {
            writer: StateFileWriter::start(store.clone(), FILE, lost, reports.clone()),
            store,
            reports,
        }
    }

    /// Returns the stored maintenance unless it has expired. An unreadable file is logged and
    /// counts as no maintenance.
    pub fn read(&self) -> Option<MaintenanceRecord> {
        let why = match self.store.read(FILE) {
            FileContent::Absent => return None,
            FileContent::Unreadable(error) => error.to_string(),
            FileContent::Bytes(bytes) => match maintenance::parse(&bytes, wall_ms()) {
                Some(None) if !bytes.is_empty() => {
                    // Clear the expired record, or a clock that is set back would revive it at the
                    // next start.
                    self.writer.save(String::new);
                    return None;
                }
                Some(record) => return record,
                None => format!("{} bytes of invalid content", bytes.len()),
            },
        };
        let text = format!(
            "Cannot read the file {FILE} in the state directory ({why}). If maintenance was on and no peer \
             remembers it, run: systole maintenance on"
        );
        let _ = self.reports.send(TaskReport::Log {
            level: LogLevel::Error,
            text,
        });
        None
    }

    /// Schedules a write of the maintenance state.
    pub fn save(&self, record: &MaintenanceRecord) {
        let text = maintenance::text(record, wall_ms());
        self.writer.save(|| text);
    }

    /// Waits up to `within` for pending writes.
    pub fn close(&mut self, within: Duration) {
        self.writer.close(within);
    }
}

/// Waits for a heart process whose pid is not `before`. Returns false on timeout or system
/// shutdown.
pub async fn wait_for_new_heart(run_dir: &Path, before: u32, within: Duration) -> bool {
    let poll = async {
        while running::pid(run_dir).is_none_or(|pid| pid == before) {
            sleep(POLL_INTERVAL).await;
        }
    };
    // Stop waiting on SIGTERM: at shutdown, systemd would otherwise wait for this process and then
    // kill it.
    let ended = async {
        match signal(SignalKind::terminate()) {
            Ok(mut terminated) => drop(terminated.recv().await),
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        found = timeout(within, poll) => found.is_ok(),
        () = ended => false,
    }
}
