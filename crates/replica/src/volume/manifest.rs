//! The file in which a volume describes its directories and their owners.
//!
//! A standby cannot mount the volume, so it reads this file from the disk below DRBD. That is reliable because
//! the file keeps its size and its blocks: reading it needs nothing from the journal.

use super::directory::top_entries;
use super::error::{Result, VolumeError};
use super::settings::{Durability, VolumeSettings};
use super::state::RunFile;
use crate::command::ExternalProgram;
use crate::error::IoContext;
use crate::files;
use crate::mirror::{owners::look_up, wire::OwnerKind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const FILE: &str = "manifest";
const FILE_BYTES: usize = 32 << 10;
/// The most owners that are compared. Those of services have the lowest IDs.
const OWNERS_MAX: usize = 32;

/// A user or group that owns files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner(OwnerKind, String, u32);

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

impl Manifest {
    /// Finds the manifest in the file's text, or in the output of debugfs.
    pub fn parse(text: &str) -> Option<Manifest> {
        text.lines()
            .find_map(|line| serde_json::from_str(line).ok())
    }

    /// Reads the manifest from an unmounted disk, or from the one below DRBD.
    pub fn read_below(disk: &Path) -> Result<Manifest> {
        // -c skips the bitmaps, which change, and -D the page cache, which DRBD does not update.
        let options = ["-c", "-D", "-R", &format!("cat /{FILE}")];
        let text = ExternalProgram::privileged("debugfs")
            .args(options)
            .arg(disk)
            .output()?;
        Manifest::parse(&text).ok_or(VolumeError::NoManifest)
    }

    /// Reads the manifest of a mounted volume. `None` if a power cut has damaged it.
    pub fn read(root: &Path) -> Result<Option<Manifest>> {
        Ok(files::read_optional_text(root.join(FILE))?.and_then(|text| Manifest::parse(&text)))
    }

    /// Overwrites the manifest of a mounted volume.
    pub fn write(&self, root: &Path) -> Result<()> {
        let path = root.join(FILE);
        let write = || {
            let mut bytes = serde_json::to_vec(self)?;
            if bytes.len() >= FILE_BYTES {
                return Err(std::io::ErrorKind::FileTooLarge.into());
            }
            bytes.push(b'\n');
            bytes.resize(FILE_BYTES, b' ');
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(&path)?;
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

/// Returns the named owners of the files in a volume's directories.
pub fn find_owners(settings: &VolumeSettings) -> Result<Vec<Owner>> {
    let mut ids = BTreeSet::new();
    for directory in settings.directories.keys() {
        if settings.is_of_container(directory) {
            continue;
        }
        for (_, found) in top_entries(directory)? {
            ids.extend([
                (found.uid(), OwnerKind::User),
                (found.gid(), OwnerKind::Group),
            ]);
        }
    }

    let mut owners = Vec::new();
    for (id, kind) in ids.into_iter().filter(|(id, _)| *id != 0).take(OWNERS_MAX) {
        if let Some((name, _)) = account(kind, &id.to_string())? {
            owners.push(Owner(kind, name, id));
        }
    }
    Ok(owners)
}

fn account(kind: OwnerKind, name_or_id: &str) -> Result<Option<(String, u32)>> {
    Ok(look_up(kind, name_or_id).context("look up", name_or_id)?)
}

/// Fails if the files of one of `owners` would belong to somebody else on this node.
pub fn require_same_owners(owners: &[Owner]) -> Result<()> {
    for Owner(kind, name, id) in owners {
        let here = match account(*kind, name)? {
            Some((_, local)) if local == *id => continue,
            Some((_, local)) => format!("it has {local}"),
            None => match account(*kind, &id.to_string())? {
                Some((other, _)) => format!("that is {other}"),
                None => continue,
            },
        };
        let kind = match kind {
            OwnerKind::User => "user",
            OwnerKind::Group => "group",
        };
        return Err(VolumeError::OtherOwner {
            kind,
            name: name.clone(),
            id: *id,
            here,
        });
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn an_owner_differs_if_its_name_or_its_id_means_somebody_else() {
    let agrees =
        |name: &str, id| require_same_owners(&[Owner(OwnerKind::User, name.into(), id)]).is_ok();
    assert!(agrees("root", 0) && agrees("no-such-user", 54_321));
    assert!(!agrees("root", 54_321) && !agrees("no-such-user", 0));
}
