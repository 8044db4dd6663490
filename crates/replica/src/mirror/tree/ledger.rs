//! The fingerprints of the file versions that both nodes have had.
//!
//! A version that is not listed exists only on this node, and is set aside when a pass displaces
//! it. So a lost ledger causes a needless report, but never a loss.

use crate::error::{IoContext, Result};
use crate::files;
use crate::mirror::state::{Share, hash};
use crate::mirror::wire::{Content, TreePath};
use std::collections::HashSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Identifies one version of a file or link.
pub fn fingerprint(path: &TreePath, content: &Content) -> u64 {
    match content {
        Content::Directory => hash(&[path.as_bytes()]),
        Content::Link(target) => hash(&[path.as_bytes(), b"\0", target]),
        Content::File {
            size,
            seconds,
            nanoseconds,
        } => hash(&[
            path.as_bytes(),
            &size.to_be_bytes(),
            &seconds.to_be_bytes(),
            &nanoseconds.to_be_bytes(),
        ]),
    }
}

/// A ledger in memory.
#[derive(Debug)]
struct LoadedVersions {
    /// In order, which takes less than half the memory of a set.
    stored: Vec<u64>,
    appended: HashSet<u64>,
}

impl LoadedVersions {
    fn read(generations: [&Path; 2]) -> LoadedVersions {
        let mut stored = Vec::new();
        for path in generations {
            let bytes = std::fs::read(path).unwrap_or_default();
            stored.extend(bytes.as_chunks().0.iter().copied().map(u64::from_be_bytes));
        }
        stored.sort_unstable();
        stored.dedup();
        stored.shrink_to_fit();
        LoadedVersions {
            stored,
            appended: HashSet::new(),
        }
    }
}

/// The ledger of one directory. It is read only when it is loaded or first asked.
#[derive(Debug)]
pub struct VersionLedger {
    current: PathBuf,
    /// The generation before, because a power failure can bring back a version that was just
    /// replaced.
    previous: PathBuf,
    loaded: Option<LoadedVersions>,
}

impl VersionLedger {
    /// Locates the ledger.
    pub fn of(share: &Share) -> VersionLedger {
        let [current, previous] =
            ["versions", "versions.old"].map(|name| share.durable().join(name));
        VersionLedger {
            current,
            previous,
            loaded: None,
        }
    }

    /// Whether the peer has had this version.
    pub fn contains(&mut self, version: u64) -> bool {
        let loaded = self.loaded();
        loaded.stored.binary_search(&version).is_ok() || loaded.appended.contains(&version)
    }

    /// Reads the ledger now, so that no later question has to wait for that.
    pub fn load(&mut self) {
        self.loaded();
    }

    fn loaded(&mut self) -> &LoadedVersions {
        self.loaded
            .get_or_insert_with(|| LoadedVersions::read([&self.current, &self.previous]))
    }

    /// Adds versions durably.
    pub fn append(&mut self, versions: &[u64]) -> Result<()> {
        if versions.is_empty() {
            return Ok(());
        }
        self.loaded
            .iter_mut()
            .for_each(|loaded| loaded.appended.extend(versions));
        files::touch(&self.current)?;
        let bytes: Vec<_> = versions
            .iter()
            .map(|version| version.to_be_bytes())
            .collect();
        let write = |file: File| {
            // An interrupted write may have left a part of a fingerprint.
            file.write_all_at(bytes.as_flattened(), file.metadata()?.len() / 8 * 8)?;
            file.sync_data()
        };
        File::options()
            .write(true)
            .open(&self.current)
            .and_then(write)
            .context("write", &self.current)
    }

    /// Begins a new generation with the versions of a full pass.
    pub fn restart(&mut self, versions: &[u64]) -> Result<()> {
        self.loaded = None;
        let new = self.current.with_added_extension("new");
        let bytes: Vec<_> = versions
            .iter()
            .map(|version| version.to_be_bytes())
            .collect();
        files::write(&new, bytes.as_flattened(), 0o600)?;
        if files::exists(&self.current)? {
            files::rename(&self.current, &self.previous)?;
        }
        files::rename(&new, &self.current)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn ledger_in(directory: &Path) -> VersionLedger {
        VersionLedger {
            current: directory.join("versions"),
            previous: directory.join("versions.old"),
            loaded: None,
        }
    }

    fn known(ledger: &mut VersionLedger) -> Vec<u64> {
        (0..10).filter(|it| ledger.contains(*it)).collect()
    }

    #[test]
    fn two_generations_are_known_with_what_was_appended_to_them() {
        let directory = tempfile::tempdir().unwrap();
        let mut ledger = ledger_in(directory.path());
        ledger.restart(&[9, 1]).unwrap();
        assert_eq!(known(&mut ledger), [1, 9]);
        ledger.restart(&[8, 2, 5]).unwrap();
        ledger.append(&[7]).unwrap();
        assert_eq!(known(&mut ledger), [1, 2, 5, 7, 8, 9]);
        ledger.restart(&[5, 3]).unwrap();
        ledger.load();
        ledger.append(&[4]).unwrap();

        for mut ledger in [ledger, ledger_in(directory.path())] {
            assert_eq!(known(&mut ledger), [2, 3, 4, 5, 7, 8]);
        }
    }

    #[test]
    fn loaded_ledger_is_not_read_again() {
        let directory = tempfile::tempdir().unwrap();
        let mut ledger = ledger_in(directory.path());
        ledger.restart(&[2, 1]).unwrap();
        ledger.load();
        std::fs::remove_file(&ledger.current).unwrap();
        assert_eq!(known(&mut ledger), [1, 2]);
    }
}
