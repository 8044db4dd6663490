//! The file in which a volume describes its directories and their owners.
//!
//! A standby cannot mount the volume, so it reads this file from the disk below DRBD. That is reliable because
//! the file keeps its size and its blocks: reading it needs nothing from the journal.

use super::error::{Result, VolumeError};
use super::owners::Owner;
use super::settings::{Durability, VolumeSettings};
use super::state::RunFile;
use crate::command::ExternalProgram;
use crate::error::IoContext;
use crate::files;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

/// The name of the file, at the top of the volume.
pub const FILE: &str = "manifest";
const FILE_BYTES: usize = 32 << 10;
/// The size of the volume's history, which is the file's last sector.
pub const HISTORY_BYTES: usize = 512;
/// Where the history begins.
pub const HISTORY_OFFSET: usize = FILE_BYTES - HISTORY_BYTES;

/// The description of a volume. The active node has a copy in its run directory while it has mounted all of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub name: String,
    /// The directories that have moved in.
    pub present: BTreeMap<PathBuf, Durability>,
    /// The directories whose services still use the originals.
    pub arriving: BTreeMap<PathBuf, Durability>,
    pub owners: Vec<Owner>,
    /// Why the last start left the originals in use.
    pub failure: Option<String>,
}

impl RunFile for Manifest {
    const NAME: &str = "mounted";
}

/// Returns the file's text, among the messages of debugfs, without mounting the disk.
pub fn text_below(disk: &Path) -> Result<String> {
    // -c skips the bitmaps, which change, and -D the page cache, which DRBD does not update.
    let options = ["-c", "-D", "-R", &format!("cat /{FILE}")];
    let debugfs = ExternalProgram::privileged("debugfs").args(options);
    Ok(debugfs.arg(disk).output()?)
}

impl Manifest {
    /// Finds the manifest in the file's text, or in the output of debugfs.
    pub fn parse(text: &str) -> Option<Manifest> {
        text.lines()
            .find_map(|line| serde_json::from_str(line).ok())
    }

    /// Reads the manifest from an unmounted disk, or from the one below DRBD.
    pub fn read_below(disk: &Path) -> Result<Manifest> {
        Manifest::parse(&text_below(disk)?).ok_or(VolumeError::NoManifest)
    }

    /// Reads the manifest of a mounted volume. `None` if a power cut has damaged it.
    pub fn read(root: &Path) -> Result<Option<Manifest>> {
        Ok(files::read_optional_text(root.join(FILE))?.and_then(|text| Manifest::parse(&text)))
    }

    /// Overwrites the manifest of a mounted volume, and keeps its history.
    pub fn write(&self, root: &Path) -> Result<()> {
        let path = root.join(FILE);
        let write = || {
            let mut bytes = serde_json::to_vec(self)?;
            if bytes.len() >= HISTORY_OFFSET {
                return Err(std::io::ErrorKind::FileTooLarge.into());
            }
            bytes.push(b'\n');
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(&path)?;
            let is_new = file.metadata()?.len() < FILE_BYTES as u64;
            bytes.resize(if is_new { FILE_BYTES } else { HISTORY_OFFSET }, b' ');
            file.write_all(&bytes)?;
            file.sync_all()
        };
        Ok(write().context("write", &path)?)
    }

    /// Returns all directories.
    pub fn directories(&self) -> BTreeMap<PathBuf, Durability> {
        self.present
            .clone()
            .into_iter()
            .chain(self.arriving.clone())
            .collect()
    }

    /// Returns a directory of `settings` that has not moved in.
    pub fn first_missing<'a>(&self, settings: &'a VolumeSettings) -> Option<&'a PathBuf> {
        settings
            .directories
            .keys()
            .find(|directory| !self.present.contains_key(*directory))
    }
}
