//! What a node keeps about a volume outside of it (docs/develop/formats.md).

use super::baseline::Baseline;
use super::error::{Result, VolumeError};
use super::settings::VolumeSettings;
use crate::error::{IoContext, SystemError};
use crate::{files, mounts};
use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The directory of the [`NodeRecord`]s.
pub const RECORDS: &str = "/var/lib/systole-volume";

/// The argument of `volume::NAME`.
#[derive(Debug, Clone)]
pub struct VolumeName(pub String);

/// A value that the actions share until the next boot.
pub trait RunFile: Serialize + DeserializeOwned {
    const NAME: &str;
}

impl VolumeName {
    /// Returns a path in the volume's run directory, which only root can enter.
    pub fn run_path(&self, file: &str) -> PathBuf {
        Path::new(mounts::VOLUMES).join(&self.0).join(file)
    }

    fn record_path(&self) -> PathBuf {
        Path::new(RECORDS).join(&self.0)
    }

    /// Reads a value, if it has been stored since the boot.
    pub fn recall<T: RunFile>(&self) -> Result<Option<T>> {
        read_json(&self.run_path(T::NAME))
    }

    /// Stores a value until the next boot.
    pub fn remember<T: RunFile>(&self, value: &T) -> Result<()> {
        write_json(&self.run_path(T::NAME), value)
    }

    /// Removes a value.
    pub fn forget<T: RunFile>(&self) -> Result<()> {
        Ok(files::remove(&self.run_path(T::NAME))?)
    }

    /// Keeps a setup or removal apart from the daemon's repairs. `None` if another process has the lock.
    pub fn try_lock(&self) -> Result<Option<File>> {
        match files::lock(&self.lock_path()?) {
            Err(SystemError::Locked) => Ok(None),
            result => Ok(Some(result?)),
        }
    }

    /// Waits for that lock.
    pub fn lock(&self) -> Result<File> {
        Ok(files::lock_for_removal(&self.lock_path()?)?)
    }

    fn lock_path(&self) -> Result<PathBuf> {
        files::create_directory(&self.run_path(""))?;
        Ok(self.run_path("lock"))
    }
}

/// How far a volume has come on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The disk is prepared, and has not received the volume yet.
    Joining,
    /// Both disks were empty, and this node is creating the file system.
    Formatting,
    /// This node has created the volume, and the daemon has not started it yet.
    Origin,
    /// The disk may have the only current copy of some directories.
    Member,
}

/// A directory that is being copied to or from the volume.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Transfer {
    /// Where the originals will be kept, or where the copy from the volume is assembled.
    pub place: PathBuf,
    #[serde(flatten)]
    pub baseline: Baseline,
    /// The inode of a finished copy from the volume, which shows whether it has been put in place.
    pub inode: Option<u64>,
}

impl Transfer {
    /// Describes a transfer before its first pass.
    pub fn new(place: PathBuf) -> Transfer {
        Transfer {
            place,
            baseline: Baseline::default(),
            inode: None,
        }
    }
}

/// The result of the last setup on this node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeRecord {
    pub settings: VolumeSettings,
    /// The ID in DRBD's metadata, which finds the disk if a boot gives it another name.
    pub disk_id: u64,
    /// This node's name sorts before its peer's.
    pub is_first: bool,
    pub stage: Stage,
    /// A removal has begun. DRBD must not use the disk again, because it may have been changed directly.
    pub is_removed: bool,
    /// The directories whose originals are on this node, and move in at the next start.
    pub arriving: BTreeMap<PathBuf, Transfer>,
    /// The directories that a removal copies out of the volume.
    pub leaving: BTreeMap<PathBuf, Transfer>,
}

/// A volume that has been set up on this node.
#[derive(Debug, Clone)]
pub struct Volume {
    pub name: VolumeName,
    pub record: NodeRecord,
}

impl Volume {
    /// Reads the record, if there is one.
    pub fn find(name: &VolumeName) -> Result<Option<Volume>> {
        let record = read_json(&name.record_path())?;
        let name = name.clone();
        Ok(record.map(|record| Volume { name, record }))
    }

    /// Reads the record of a volume that can be used.
    pub fn open(name: &VolumeName) -> Result<Volume> {
        let volume = Volume::find(name)?.ok_or(VolumeError::NotSetUp)?;
        match volume.record.stage {
            _ if volume.record.is_removed => Err(VolumeError::HalfRemoved),
            Stage::Joining | Stage::Formatting => Err(VolumeError::NotSetUp),
            Stage::Origin | Stage::Member => Ok(volume),
        }
    }

    /// Writes the record.
    pub fn save(&self) -> Result<()> {
        write_json(&self.name.record_path(), &self.record)
    }

    /// Records a new stage.
    pub fn enter(&mut self, stage: Stage) -> Result<()> {
        self.record.stage = stage;
        self.save()
    }

    /// Deletes the record.
    pub fn delete_record(self) -> Result<()> {
        Ok(files::remove(&self.name.record_path())?)
    }

    /// Returns the port of the tunnel.
    pub fn port(&self) -> u16 {
        self.record.settings.port
    }
}

/// Returns the seconds since the boot, for the times in a [`RunFile`].
pub fn uptime() -> u64 {
    clock_gettime(ClockId::Monotonic).tv_sec.unsigned_abs()
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    Ok(files::read_value(path, |text| {
        serde_json::from_str(text).ok()
    })?)
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<()> {
    files::create_directory(files::parent(path))?;
    let text = serde_json::to_vec(value).context("write", path)?;
    Ok(files::write(path, text, 0o600)?)
}
