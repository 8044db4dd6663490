//! The file in the run directory in which the supervisor's state passes to the next daemon.

mod released;

use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use systole_config::ResourceGroup;
use systole_host::state;
use systole_io::files::{self, FileError};
use systole_supervisor::groups::SavedState;

const FILE: &str = "supervisor";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct VersionedState<T> {
    version: u32,
    state: T,
}

/// Returns the groups of the daemon that runs, or that ran last. There are none after a boot.
///
/// # Errors
/// The file exists, but cannot be used.
pub fn saved_groups(run_dir: &Path) -> files::Result<Option<Vec<ResourceGroup>>> {
    Ok(read(run_dir)?.map(|state| state.configured))
}

/// Reads the state of the previous daemon, of any version.
pub(super) fn read(run_dir: &Path) -> files::Result<Option<SavedState>> {
    // This daemon deletes a released daemon's files, so any that exist are newer than its own.
    if let Some(state) = released::read(run_dir)? {
        return Ok(Some(state));
    }

    let path = run_dir.join(FILE);
    let Some(content) = files::read(&path)? else {
        return Ok(None);
    };
    match serde_json::from_slice::<VersionedState<SavedState>>(&content) {
        Ok(saved) if saved.version == VERSION => Ok(Some(saved.state)),
        _ => {
            let why = "the file is damaged, or was written by a later version";
            let error = io::Error::new(io::ErrorKind::InvalidData, why);
            Err(FileError::new("read", &path, error))
        }
    }
}

pub(super) fn write(run_dir: &Path, state: &SavedState) -> io::Result<()> {
    let saved = VersionedState {
        version: VERSION,
        state,
    };
    state::save_runtime(run_dir, FILE, &saved)?;
    released::remove(run_dir).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use systole_types::{GroupId, Moment};

    /// The files of a daemon of version 0.5 that has left a failed addition behind.
    const RELEASED_FILES: [(&str, &str); 7] = [
        (
            "lines",
            r#"[{"id":7,"key":"web","home":"alpha","line":"alpha web","resources":[]}]"#,
        ),
        (
            "gone",
            r#"[{"id":8,"key":"mail","home":"alpha","line":"alpha mail","resources":[]}]"#,
        ),
        ("stopping", "[8]"),
        ("cold", "[7]"),
        (
            "probation",
            r#"{"web":{"stage":{"Failed":"no"},"added":[],"is_contained":true,"checks":{},"is_retry":false}}"#,
        ),
        (
            "released",
            r#"[{"word":"apache","kind":"apache","arguments":[]}]"#,
        ),
        ("deadline", r#"{"groups":[7],"until":{"secs":3,"nanos":0}}"#),
    ];

    #[test]
    fn files_of_a_released_daemon_are_read_once() {
        let run_dir = tempfile::tempdir().unwrap();
        write(run_dir.path(), &SavedState::default()).unwrap();
        for (name, content) in RELEASED_FILES {
            std::fs::write(run_dir.path().join(name), content).unwrap();
        }

        let state = read(run_dir.path()).unwrap().unwrap();
        assert_eq!(
            (state.configured[0].id, state.stopping[0].id),
            (GroupId(7), GroupId(8))
        );
        assert!(state.cooled.contains(&GroupId(7)) && state.probations.contains_key("web"));
        assert!(state.released.contains("apache"));
        assert_eq!(state.adoption_deadline.until, Moment::from_ms(3000));

        write(run_dir.path(), &state).unwrap();
        assert_eq!(std::fs::read_dir(run_dir.path()).unwrap().count(), 1);
        assert_eq!(read(run_dir.path()).unwrap(), Some(state));
    }

    #[test]
    fn unknown_version_is_an_error_and_not_an_empty_state() {
        let run_dir = tempfile::tempdir().unwrap();
        assert_eq!(read(run_dir.path()).unwrap(), None);

        let later = VersionedState {
            version: VERSION + 1,
            state: SavedState::default(),
        };
        state::save_runtime(run_dir.path(), FILE, &later).unwrap();
        assert!(read(run_dir.path()).is_err());
    }
}
