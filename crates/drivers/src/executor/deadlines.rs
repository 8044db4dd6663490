//! Tells the next daemon until when it may adopt a group that has a route, but no service address.
//! For other groups, the lifetime of their addresses does that.

use std::io;
use std::path::Path;
use std::time::Duration;
use systole_host::state;
use systole_io::files;
use systole_supervisor::groups::AdoptionDeadline;
use systole_sys::wait::monotonic_ns;
use systole_types::{GroupId, Moment};

const FILE: &str = "deadline";

/// The groups that were left running for a planned restart.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct SavedDeadline {
    groups: Vec<GroupId>,
    /// The deadline on the monotonic clock. The run directory does not survive a boot.
    until: Duration,
}

pub(super) fn save(run_dir: &Path, groups: Vec<GroupId>, left: Duration) -> io::Result<()> {
    if groups.is_empty() {
        return Ok(());
    }
    let until = Duration::from_nanos(monotonic_ns()) + left;
    state::save_runtime(run_dir, FILE, &SavedDeadline { groups, until })
}

/// Reads the deadline, once. Without one, the groups are restarted, which is always safe.
pub(super) fn take(run_dir: &Path) -> Option<AdoptionDeadline> {
    let SavedDeadline { groups, until } = state::load_runtime(run_dir, FILE).ok()??;
    files::remove(run_dir.join(FILE)).ok()?;
    let until = Moment(0) + until;
    Some(AdoptionDeadline { groups, until })
}
