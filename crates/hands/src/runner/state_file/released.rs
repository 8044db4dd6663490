//! The files in which versions up to 0.5 pass the same state to the next daemon.

use serde::Deserialize;
use std::path::Path;
use std::time::Duration;
use systole_config::Resource;
use systole_host::state;
use systole_io::files;
use systole_supervisor::groups::{AdoptionDeadline, SavedState};
use systole_types::{GroupId, Moment};

const GROUPS: &str = "lines";
const STOPPING_GROUPS: &str = "gone";
const UNFINISHED_REMOVALS: &str = "stopping";
const COOLED: &str = "cold";
const PROBATIONS: &str = "probation";
const RELEASED: &str = "released";
const DEADLINE: &str = "deadline";

#[derive(Deserialize)]
struct SavedDeadline {
    groups: Vec<GroupId>,
    /// On the monotonic clock.
    until: Duration,
}

/// Returns `None` unless the last daemon was such a version.
pub(super) fn read(run_dir: &Path) -> files::Result<Option<SavedState>> {
    let Some(configured) = state::load_runtime(run_dir, GROUPS)? else {
        return Ok(None);
    };
    let released: Vec<Resource> = state::load_runtime(run_dir, RELEASED)?.unwrap_or_default();
    let adoption_deadline = match state::load_runtime(run_dir, DEADLINE)? {
        Some(SavedDeadline { groups, until }) => AdoptionDeadline {
            groups,
            until: Moment(0) + until,
        },
        None => AdoptionDeadline::default(),
    };

    Ok(Some(SavedState {
        health: Default::default(),
        configured,
        stopping: state::load_runtime(run_dir, STOPPING_GROUPS)?.unwrap_or_default(),
        cooled: state::load_runtime(run_dir, COOLED)?.unwrap_or_default(),
        present: Default::default(),
        probations: state::load_runtime(run_dir, PROBATIONS)?.unwrap_or_default(),
        released: released.into_iter().map(|it| it.word).collect(),
        adoption_deadline,
    }))
}

pub(super) fn remove(run_dir: &Path) -> files::Result<()> {
    let all = [
        GROUPS,
        STOPPING_GROUPS,
        UNFINISHED_REMOVALS,
        COOLED,
        PROBATIONS,
        RELEASED,
        DEADLINE,
    ];
    for name in all {
        files::remove(run_dir.join(name))?;
    }
    Ok(())
}
