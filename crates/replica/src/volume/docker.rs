//! Finds a Docker that unmounts the `_data` directory of each of its volumes whenever it starts. A container would
//! then write to the local disk (moby/moby#46253).

use super::error::Result;
use crate::command::{self, ExternalProgram};
use crate::error::IoContext;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;

/// The installed daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstalledDocker {
    /// The change time of the program, which is too large to start for each check.
    changed: i64,
    pub version: String,
}

impl InstalledDocker {
    /// Asks the program for its version, unless it is the `known` one.
    pub fn find(known: Option<&InstalledDocker>) -> Result<Option<InstalledDocker>> {
        let Some(program) = command::find("dockerd") else {
            return Ok(None);
        };
        let changed = program.metadata().context("examine", &program)?.ctime();
        if known.is_some_and(|it| it.changed == changed) {
            return Ok(known.cloned());
        }
        let version = ExternalProgram::privileged(program)
            .arg("--version")
            .output()?;
        Ok(Some(InstalledDocker { changed, version }))
    }

    /// Whether this version has the fault.
    pub fn unmounts_volumes(&self) -> bool {
        let parts = self.version.split(|c: char| !c.is_ascii_digit());
        let numbers: Vec<u32> = parts.filter_map(|part| part.parse().ok()).collect();
        matches!(numbers[..], [23, 0, 0..=6, ..] | [24, 0, 0..=5, ..])
    }
}

#[cfg(test)]
#[test]
fn only_the_versions_before_the_fix_unmount() {
    let unmounts = |number| {
        let version = format!("Docker version {number}, build 5d6db84");
        InstalledDocker {
            changed: 0,
            version,
        }
        .unmounts_volumes()
    };
    assert_eq!(["23.0.0", "23.0.6", "24.0.5"].map(unmounts), [true; 3]);
    assert_eq!(
        ["20.10.24+dfsg1", "24.0.6", "26.1.5"].map(unmounts),
        [false; 3]
    );
}
