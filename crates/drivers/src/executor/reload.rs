//! The files in the run directory by which one daemon tells the next what it was running, so that a
//! change of haresources can be applied across a restart.

pub use systole_supervisor::groups::dropped;

use crate::task::Locked;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use systole_config::{Resource, ResourceGroup};
use systole_host::state;
use systole_io::files;
use systole_protocol::changes::{PendingChanges, UnprovenChange};
use systole_supervisor::groups::{PreviousRun, Probations, SavedPart, Supervisor};

/// The file with the group definitions. It is in the run directory, so a reboot clears it.
const FILE: &str = "lines";
/// The file with removed groups that are still being stopped.
const GONE: &str = "gone";
/// The file with the groups whose removed resources have not stopped yet.
const STOPPING: &str = "stopping";
/// The file with the groups whose warm services Systole has stopped.
const COLD: &str = "cold";
/// The file with the changes that have not worked yet.
const PROBATION: &str = "probation";
/// The file with resources that the next daemon must not stop, although they are removed.
const RELEASED: &str = "released";

/// Reads the group definitions saved by the daemon's previous run. Returns `None` if the file is
/// missing or incompatible.
///
/// # Errors
/// The file exists, but cannot be read.
pub fn read(run_dir: &Path) -> files::Result<Option<Vec<ResourceGroup>>> {
    state::load_runtime(run_dir, FILE)
}

/// Reads the progress of a change from the files of a released daemon, which cannot be asked for it.
///
/// # Errors
/// A file exists, but cannot be read.
pub fn read_changes(run_dir: &Path) -> files::Result<PendingChanges> {
    Ok(PendingChanges {
        unproven: unproven(&state::load_runtime(run_dir, PROBATION)?.unwrap_or_default()),
        removals: state::load_runtime(run_dir, STOPPING)?.unwrap_or_default(),
    })
}

/// Reports the progress of the last change from memory, because a full `/run` takes no files.
#[derive(Debug, Clone)]
pub struct ChangeTracker(pub(super) Locked<Supervisor>);

impl ChangeTracker {
    /// Returns what has not finished.
    pub fn pending(&self) -> PendingChanges {
        let supervisor = self.0.lock();
        PendingChanges {
            unproven: unproven(supervisor.probations()),
            removals: supervisor.unfinished_removals(),
        }
    }
}

/// Makes the next daemon leave these resources running, if its haresources lacks them.
///
/// # Errors
/// The file cannot be written.
pub fn release(run_dir: &Path, resources: &[&Resource]) -> io::Result<()> {
    state::save_runtime(run_dir, RELEASED, resources)
}

/// Reads the files for a daemon that is to run `groups`.
pub(super) fn read_previous_run(
    run_dir: &Path,
    groups: &[ResourceGroup],
) -> files::Result<PreviousRun> {
    let released = state::load_runtime(run_dir, RELEASED)?.unwrap_or_default();
    let mut previous = PreviousRun {
        configured: read(run_dir)?.unwrap_or_default(),
        stopping: state::load_runtime(run_dir, GONE)?.unwrap_or_default(),
        cooled: state::load_runtime(run_dir, COLD)?.unwrap_or_default(),
        probations: state::load_runtime(run_dir, PROBATION)?.unwrap_or_default(),
    };
    previous.release(released, groups);
    Ok(previous)
}

/// Writes a part of the supervisor's state. The groups are written with all other parts.
pub(super) fn save(run_dir: &Path, supervisor: &Supervisor, part: SavedPart) -> io::Result<()> {
    match part {
        SavedPart::StoppedWarmServices => {
            state::save_runtime(run_dir, COLD, supervisor.cooled_groups())
        }
        SavedPart::Probations => state::save_runtime(run_dir, PROBATION, supervisor.probations()),
        SavedPart::Groups => {
            let saved = supervisor.saved_state();
            state::save_runtime(run_dir, STOPPING, &supervisor.unfinished_removals())?;
            state::save_runtime(run_dir, COLD, &saved.cooled)?;
            state::save_runtime(run_dir, PROBATION, &saved.probations)?;
            state::save_runtime(run_dir, GONE, &saved.stopping)?;
            state::save_runtime(run_dir, FILE, &saved.configured)
        }
    }
}

/// Describes the probations for `systole reload` and `systole apply`.
fn unproven(all: &Probations) -> BTreeMap<String, UnprovenChange> {
    let mut changes = BTreeMap::new();
    for (key, probation) in all {
        let change = UnprovenChange {
            is_undecided: probation.is_undecided(),
            resource_failure: probation.resource_failure().map(str::to_owned),
            check_failure: probation.check_failure().map(str::to_owned),
            is_retry: probation.is_retry,
        };
        changes.insert(key.clone(), change);
    }
    changes
}
