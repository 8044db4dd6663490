//! Remembers that the local disk lacks committed writes, although DRBD and the write grant may call it current.

use super::drbd::status::DeviceStatus;
use super::error::{Result, VolumeError};
use super::state::{RECORDS, Volume};
use crate::files;
use std::path::{Path, PathBuf};

/// The marker is an empty file, so it can be set on a full disk.
fn path(volume: &Volume) -> PathBuf {
    Path::new(RECORDS).join(format!("{}.outdated", volume.name.0))
}

/// Sets the marker.
pub fn mark(volume: &Volume) -> Result<()> {
    Ok(files::touch(&path(volume))?)
}

/// Removes the marker.
pub fn clear(volume: &Volume) -> Result<()> {
    Ok(files::remove(&path(volume))?)
}

/// Removes the marker once a resync has begun.
pub fn clear_if_repaired(volume: &Volume, status: &DeviceStatus) -> Result<()> {
    if status.disks().has_resync_begun() {
        clear(volume)?;
    }
    Ok(())
}

/// Fails if the marker is set.
pub fn require_current(volume: &Volume) -> Result<()> {
    let marker = path(volume);
    if files::exists(&marker)? {
        return Err(VolumeError::Outdated(marker));
    }
    Ok(())
}
