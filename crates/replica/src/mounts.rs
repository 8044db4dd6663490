//! Finds the mounts that matter to replicated data.

use crate::error::Result;
use std::path::{Path, PathBuf};
pub use systole_io::mounts::{Mount, all, read};

/// The directory below which each replicated volume is mounted as a whole.
pub const VOLUMES: &str = "/run/systole-volume";

/// Returns the mount that holds a path.
pub fn holding(path: &Path) -> Result<Option<Mount>> {
    Ok(systole_io::mounts::holding(&all()?, path).cloned())
}

/// Returns the mount points at or below a directory, except those of replicated volumes.
pub fn foreign_points_in(mounts: &[Mount], directory: &Path) -> Vec<PathBuf> {
    let mut points = Vec::new();
    for mount in mounts.iter().filter(|it| it.point.starts_with(directory)) {
        let is_its_volume = |it: &Mount| it.device == mount.device && it.point.starts_with(VOLUMES);
        if !mounts.iter().any(is_its_volume) {
            points.push(mount.point.clone());
        }
    }
    points
}
