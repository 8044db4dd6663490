//! What a pass of a copy tells the next one, so that it can skip the files that have not changed.

use super::error::Result;
use crate::error::IoContext;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The state of a tree when a complete pass began. With the default, everything has changed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Baseline {
    /// In Unix seconds.
    pub copied_at: u64,
    /// A hash of each directory's relative path and inode.
    #[serde(default)]
    directories: BTreeSet<u64>,
}

impl Baseline {
    /// Describes a tree at this moment.
    pub fn of(tree: &Path) -> Result<Baseline> {
        let copied_at = unix_seconds().saturating_sub(1);
        let mut directories = BTreeSet::new();
        let mut pending = vec![(PathBuf::new(), tree.metadata().context("examine", tree)?)];
        while let Some((directory, found)) = pending.pop() {
            directories.insert(identity(&directory, &found));
            // A directory that is left out because of an error only counts as replaced.
            for entry in tree
                .join(&directory)
                .read_dir()
                .into_iter()
                .flatten()
                .flatten()
            {
                if entry.file_type().is_ok_and(|kind| kind.is_dir())
                    && let Ok(found) = entry.metadata()
                {
                    pending.push((directory.join(entry.file_name()), found));
                }
            }
        }
        Ok(Baseline {
            copied_at,
            directories,
        })
    }

    /// Returns whether the clock has been set back since, so that the times prove nothing.
    pub fn is_in_future(&self) -> bool {
        unix_seconds() <= self.copied_at
    }

    /// Returns whether a file may have changed.
    pub fn is_changed(&self, file: &Metadata) -> bool {
        file.ctime().unsigned_abs() >= self.copied_at
    }

    /// Returns whether another directory may have been moved to this path. Its files keep their times.
    pub fn is_replaced(&self, relative: &Path, directory: &Metadata) -> bool {
        // Version 0.6 has recorded none, and copying everything again would prolong the stop.
        !self.directories.is_empty() && !self.directories.contains(&identity(relative, directory))
    }
}

fn unix_seconds() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

fn identity(relative: &Path, directory: &Metadata) -> u64 {
    let digest = Sha256::new()
        .chain_update(directory.ino().to_be_bytes())
        .chain_update(relative.as_os_str().as_encoded_bytes())
        .finalize();
    u64::from_be_bytes(std::array::from_fn(|index| digest[index]))
}
