//! Takes services over from the service manager when their group first starts or stops on this node.
//! Until then they start at boot, as on a single server (decision 52). `systole leave` gives them back.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use systole_config::ResourceGroup;
use systole_drivers::reports::TaskReport;
use systole_drivers::tick;
use systole_host::machine::units::{self, UnitError};
use systole_host::state::adoption::{self, PendingAdoption};
use systole_host::state::change::{self, ChangeState};
use systole_host::state::{PEERS, WriterProcess};
use systole_io::files::{self, FileError};
use systole_protocol::bridge::LogLevel;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::{JoinError, spawn_blocking};

/// Keeps two groups from rewriting the file at once.
static FILE_LOCK: Mutex<()> = Mutex::new(());

#[derive(Debug, thiserror::Error)]
enum AdoptionError {
    #[error(transparent)]
    Unit(#[from] UnitError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// The services of one group that still belong to the service manager.
#[derive(Debug)]
pub struct UnmanagedServices {
    entry: PendingAdoption,
    state_dir: PathBuf,
}

impl UnmanagedServices {
    /// Returns the group's entry, if a setup command has left one.
    pub(super) fn of(group: &ResourceGroup, state_dir: &Path) -> files::Result<Option<Self>> {
        let entry = adoption::read(state_dir)?
            .into_iter()
            .find(|entry| entry.covers(group));
        let state_dir = state_dir.to_owned();
        Ok(entry.map(|entry| UnmanagedServices { entry, state_dir }))
    }

    /// Returns whether a service address was in use here before the setup.
    pub(super) fn has_address(&self) -> bool {
        self.entry.has_address
    }

    /// Disables the services of the group `label` at boot, and logs the result.
    pub(super) async fn adopt(self, label: String, reports: UnboundedSender<TaskReport>) {
        let (level, text) = match self.take_over_after_join().await {
            Ok(()) => (
                LogLevel::Info,
                format!("Systole has taken over the services of {label} from the service manager."),
            ),
            Err(error) => (
                LogLevel::Error,
                format!(
                    "The services of {label} may still start at boot: {error}. See: systole check"
                ),
            ),
        };
        let _ = reports.send(TaskReport::Log { level, text });
    }

    /// Waits for the first peer. Until then, a daemon would hold the services up for `initdead` at
    /// every boot.
    async fn take_over_after_join(self) -> Result<(), AdoptionError> {
        loop {
            let file = self.state_dir.join(PEERS);
            let peers = spawn_blocking(|| files::metadata(file)).await??;
            if peers.is_some_and(|file| file.len() > 0) {
                return spawn_blocking(move || self.take_over()).await?;
            }
            tick::next().await;
        }
    }

    /// Removes the entry even if a unit stays enabled, because `check` warns of it only then.
    fn take_over(&self) -> Result<(), AdoptionError> {
        let _lock = FILE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        let disabled = self
            .entry
            .units
            .iter()
            .try_for_each(|unit| units::set_enabled(unit, false));

        let mut pending = adoption::read(&self.state_dir)?;
        pending.retain(|entry| *entry != self.entry);
        adoption::write(&self.state_dir, WriterProcess::Hands, &pending)?;
        Ok(disabled?)
    }
}

/// Returns whether `systole leave` wants the services back. If in doubt, they are stopped, and the
/// command starts them again.
pub(super) fn is_leaving(run_dir: &Path) -> bool {
    matches!(change::read(run_dir), Ok(Some(open)) if open.state == ChangeState::Leaving)
}
