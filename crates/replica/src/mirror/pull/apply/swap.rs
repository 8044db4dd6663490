//! Replaces a database and its sidecars as one step.
//!
//! That takes several renames, between which SQLite would apply a log to the wrong file. So the
//! swap is first recorded beside its new files, and the next pass or a promotion finishes it.

use crate::mirror::sqlite;
use crate::mirror::tree::directory::{OpenDirectory, if_present};
use crate::mirror::wire::TreePath;
use serde::{Deserialize, Serialize};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

const RECORD: &str = "swap";

/// The new files of one database, which are on disk among the spares.
#[derive(Debug, Serialize, Deserialize)]
pub struct DatabaseSwap {
    pub database: TreePath,
    pub sidecars: Vec<TreePath>,
}

impl DatabaseSwap {
    /// Moves the files into `parent`, removes any other sidecars, and syncs the result.
    pub fn run(
        &self,
        parent: &OpenDirectory,
        spares: &OpenDirectory,
        has_old_sidecars: bool,
    ) -> io::Result<()> {
        if self.sidecars.is_empty() && !has_old_sidecars {
            return self.move_files(parent, spares);
        }
        self.record(spares)?;
        self.move_files(parent, spares)?;
        self.forget(spares)
    }

    fn record_name(&self) -> std::path::PathBuf {
        self.database.flattened().as_path().with_extension(RECORD)
    }

    fn record(&self, spares: &OpenDirectory) -> io::Result<()> {
        let bytes = postcard::to_vec(self).map_err(io::Error::other)?;
        let draft = spares.at("draft");
        let mut file = File::create(&draft)?;
        file.write_all(&bytes)?;
        file.sync_all()?;
        fs::rename(draft, spares.at(self.record_name()))?;
        spares.0.sync_all()
    }

    /// The record must be gone from the disk before the spares get other content.
    fn forget(&self, spares: &OpenDirectory) -> io::Result<()> {
        if_present(fs::remove_file(spares.at(self.record_name())))?;
        spares.0.sync_all()
    }

    /// Takes the steps that an earlier attempt has not taken.
    fn move_files(&self, parent: &OpenDirectory, spares: &OpenDirectory) -> io::Result<()> {
        for old in sqlite::sidecar_paths(&self.database) {
            if !self.sidecars.contains(&old) && parent.file(old.name()).is_ok() {
                if_present(fs::remove_file(parent.at(old.name())))?;
            }
        }
        for path in std::iter::once(&self.database).chain(&self.sidecars) {
            let spare = spares.at(path.flattened().as_path());
            if_present(fs::rename(spare, parent.at(path.name())))?;
        }
        parent.0.sync_all()
    }
}

/// Finishes the swaps in the tree at `root` that were interrupted.
pub fn finish_all(root: &OpenDirectory, spares: &OpenDirectory) -> io::Result<()> {
    for name in spares.names()? {
        if Path::new(&name).extension() != Some(OsStr::new(RECORD)) {
            continue;
        }
        let swap: DatabaseSwap =
            postcard::from_bytes(&fs::read(spares.at(name))?).map_err(io::Error::other)?;
        if let Some(parent) = if_present(root.descend(swap.database.parent()))? {
            swap.move_files(&parent, spares)?;
        }
        swap.forget(spares)?;
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn swap_is_finished_wherever_it_was_interrupted() -> io::Result<()> {
    let path = |name: &str| TreePath::default().join(name.as_bytes());
    let swap = DatabaseSwap {
        database: path("db"),
        sidecars: vec![path("db-wal")],
    };
    let arriving = ["db", "db-wal"];

    for moved in 0..=arriving.len() {
        let directories = [tempfile::tempdir()?, tempfile::tempdir()?];
        let root = OpenDirectory::trusted(&directories[0])?;
        let spares = OpenDirectory::trusted(&directories[1])?;
        for name in ["db", "db-journal", "db-wal"] {
            fs::write(root.at(name), "old")?;
        }
        for name in &arriving[moved..] {
            fs::write(spares.at(path(name).flattened().as_path()), "new")?;
        }
        swap.record(&spares)?;
        for name in &arriving[..moved] {
            fs::write(root.at(name), "new")?;
        }

        finish_all(&root, &spares)?;
        assert_eq!(root.names()?, arriving);
        for name in arriving {
            assert_eq!(fs::read_to_string(root.at(name))?, "new");
        }
        assert!(spares.names()?.is_empty());
    }
    Ok(())
}
