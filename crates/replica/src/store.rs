//! A data directory, with its state markers and old copies. These are kept next to it, so that no
//! backup carries them to the peer.

use crate::clock;
use crate::error::{Result, SystemError};
use crate::files;
use std::path::{Path, PathBuf};
use std::time::Duration;
pub use systole_replication::markers::DataMarker;
use systole_replication::markers::MarkerSet;
use systole_replication::rejoin::{Database, LocalState, OldData, SafeToDiscard};
use systole_replication::replace::{self, DataStore};

/// A marker file inside a directory that may have commits which the primary lacks.
const PRESERVED: &str = "systole.preserved";

/// The minimum interval between copies that replace broken data. If fresh data break too, more
/// copies would only load the primary and fill the disk.
const REPLACE_INTERVAL: Duration = Duration::from_secs(3600);

/// The location of a database's data.
#[derive(Debug, Clone)]
pub struct DataDirectory(PathBuf);

impl DataDirectory {
    /// Normalises the path, which need not exist.
    pub fn new(path: &Path) -> DataDirectory {
        DataDirectory(path.components().collect())
    }

    /// Returns the path, without a trailing slash.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns a path inside the directory.
    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.join(name)
    }

    /// Returns `DATA.suffix`, beside the directory.
    pub fn sibling(&self, suffix: &str) -> PathBuf {
        self.0.with_added_extension(suffix)
    }

    /// Returns the file that stores a marker.
    pub fn marker_path(&self, marker: DataMarker) -> PathBuf {
        self.sibling(match marker {
            DataMarker::Incomplete => "half",
            DataMarker::Rewound => "rewound",
            DataMarker::Origin => "origin",
            DataMarker::Replica => "replica",
            DataMarker::RebuildRequested => "rebuild",
            DataMarker::Unconfirmed => "unconfirmed",
            DataMarker::Suspect => "suspect",
            DataMarker::Unsynced => "unsynced",
            DataMarker::Standalone => "standalone",
            DataMarker::Preserved => return self.join(PRESERVED),
        })
    }

    /// Whether the marker's file exists.
    pub fn has(&self, marker: DataMarker) -> Result<bool> {
        Ok(files::metadata(self.marker_path(marker))?.is_some_and(|found| found.is_file()))
    }

    /// Creates the marker durably.
    pub fn set(&self, marker: DataMarker) -> Result<()> {
        files::touch(&self.marker_path(marker))
    }

    /// Removes those of the markers that are set.
    pub fn clear(&self, markers: &[DataMarker]) -> Result<()> {
        for marker in markers {
            if self.has(*marker)? {
                files::remove(&self.marker_path(*marker))?;
            }
        }
        Ok(())
    }

    /// Returns an unused sibling named `DATA.KIND-DATE-TIME`.
    pub fn new_dated(&self, kind: &str) -> Result<PathBuf> {
        let now = clock::second_stamp(clock::now());
        let mut path = self.sibling(&format!("{kind}-{now}"));
        while files::exists(&path)? {
            path.add_extension("1");
        }
        Ok(path)
    }

    /// Lists the paths named `DATA.KIND-DATE-TIME` beside the data directory, oldest first.
    pub fn dated(&self, kind: &str) -> Result<Vec<PathBuf>> {
        let prefix = format!("{}.{kind}-", files::name(&self.0));
        let mut paths = files::list(files::parent(&self.0))?;
        paths.retain(|path| files::name(path).starts_with(&prefix));
        Ok(paths)
    }

    /// Lists the old data directories that were kept for the administrator, because they may have
    /// commits that the primary lacks.
    pub fn preserved(&self) -> Result<Vec<PathBuf>> {
        let mut paths = self.dated("aside")?;
        // An archive that the administrator has made of a directory has a similar name.
        paths.retain(|path| !path.is_file() && files::may_exist(path.join(PRESERVED)));
        Ok(paths)
    }

    /// Reads the facts from which a rejoin is planned. `replaced` is the file whose time records
    /// when broken data were last replaced.
    pub fn observe(
        &self,
        database: Database,
        overridden: bool,
        replaced: &Path,
    ) -> Result<LocalState> {
        Ok(LocalState {
            database,
            markers: MarkerSet::load(|marker| self.has(marker))?,
            overridden,
            replaced_recently: files::is_newer_than(replaced, REPLACE_INTERVAL),
            set_aside: self.preserved()?.len(),
        })
    }

    /// Moves the data out of the way, and returns where they are kept. `gather` handles the parts
    /// outside the directory.
    pub fn retire(
        &self,
        fate: &OldData,
        gather: &dyn Fn() -> Result<()>,
    ) -> Result<Option<PathBuf>> {
        // Setup must not end the report of data that an interrupted rebuild has preserved.
        let fate = if self.has(DataMarker::Preserved)? {
            &OldData::Preserve
        } else {
            fate
        };

        let mut replacement = Replacement {
            data: self,
            gather,
            aside: None,
        };
        replace::retire(&mut replacement, fate)?;
        Ok(replacement.aside)
    }

    /// Records that a whole copy of the primary is in place.
    pub fn complete(&self) -> Result<()> {
        replace::complete(&mut Replacement {
            data: self,
            gather: &|| Ok(()),
            aside: None,
        })
    }

    /// Data that cannot be listed are not empty, and can still be moved aside.
    fn is_empty(&self) -> bool {
        files::list(&self.0).is_ok_and(|entries| entries.is_empty())
    }
}

/// Executes the steps that replace a data directory.
struct Replacement<'a> {
    data: &'a DataDirectory,
    gather: &'a dyn Fn() -> Result<()>,
    aside: Option<PathBuf>,
}

impl DataStore for Replacement<'_> {
    type Error = SystemError;

    fn set(&mut self, marker: DataMarker) -> Result<()> {
        if marker == DataMarker::Preserved && self.data.is_empty() {
            return Ok(());
        }
        self.data.set(marker)
    }

    fn clear(&mut self, marker: DataMarker) -> Result<()> {
        self.data.clear(&[marker])
    }

    fn delete(&mut self, _: &SafeToDiscard) -> Result<()> {
        (self.gather)()?;
        files::remove(self.data.path())
    }

    fn move_aside(&mut self, is_reported: bool) -> Result<()> {
        if self.data.is_empty() {
            return files::remove(self.data.path());
        }

        (self.gather)()?;
        let aside = self.data.new_dated("aside")?;
        files::rename(self.data.path(), &aside)?;
        if !is_reported {
            files::remove(&aside.join(PRESERVED))?;
        }
        self.aside = Some(aside);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_marker_that_cannot_be_examined_is_not_absent() {
        let directory = tempfile::tempdir().unwrap();
        let data = DataDirectory::new(&directory.path().join("data"));
        assert!(!data.has(DataMarker::Incomplete).unwrap());

        for path in [data.path(), &data.marker_path(DataMarker::Incomplete)] {
            files::link(path, path).unwrap();
        }
        assert!(data.has(DataMarker::Incomplete).is_err());
        assert!(data.clear(&[DataMarker::Incomplete]).is_err());
        assert!(
            data.observe(Database::PostgreSql, false, directory.path())
                .is_err()
        );
    }
}
