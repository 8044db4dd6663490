//! The kernel's table of mounts.

use crate::error::Result;
use crate::files;
use std::path::{Path, PathBuf};

/// The directory below which each replicated volume is mounted as a whole.
pub const VOLUMES: &str = "/run/systole-volume";

/// One line of a process's `mountinfo`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// The file system's device, as `MAJOR:MINOR`.
    pub device: String,
    /// The mounted directory of the file system, which tells bind mounts apart.
    pub root: String,
    pub point: PathBuf,
    /// The whole file system takes no writes, as after an error.
    pub is_read_only: bool,
}

/// Returns the mounts of this process, in the order in which they were made.
pub fn all() -> Result<Vec<Mount>> {
    read(Path::new("/proc/self/mountinfo"))
}

/// Reads a `mountinfo` file.
pub fn read(table: &Path) -> Result<Vec<Mount>> {
    Ok(files::read_text(table)?.lines().filter_map(parse).collect())
}

fn parse(line: &str) -> Option<Mount> {
    let unescape = |field: &str| field.replace("\\040", " ").replace("\\134", "\\");
    let mut fields = line.split(' ').skip(2).map(unescape);
    let is_read_only = |option| matches!(option, "ro" | "emergency_ro" | "shutdown");
    Some(Mount {
        device: fields.next()?,
        root: fields.next()?,
        point: fields.next()?.into(),
        is_read_only: line.rsplit(' ').next()?.split(',').any(is_read_only),
    })
}

/// Returns the mount that holds a path.
pub fn holding(path: &Path) -> Result<Option<Mount>> {
    let above = all()?.into_iter().filter(|it| path.starts_with(&it.point));
    Ok(above.max_by_key(|mount| mount.point.iter().count()))
}

/// Returns the mount points at or below a directory, except those of replicated volumes.
pub fn foreign_points_in(directory: &Path) -> Result<Vec<PathBuf>> {
    let mounts = all()?;
    let mut points = Vec::new();
    for mount in mounts.iter().filter(|it| it.point.starts_with(directory)) {
        let is_its_volume = |it: &Mount| it.device == mount.device && it.point.starts_with(VOLUMES);
        if !mounts.iter().any(is_its_volume) {
            points.push(mount.point.clone());
        }
    }
    Ok(points)
}

#[cfg(test)]
#[test]
fn only_the_options_of_the_file_system_make_it_read_only() {
    let line = |options| format!("9 1 147:7788 /data /a\\040b ro shared:3 - ext4 /dev/x {options}");
    let expected = Mount {
        device: "147:7788".into(),
        root: "/data".into(),
        point: "/a b".into(),
        is_read_only: false,
    };
    assert_eq!(parse(&line("rw,errors=remount-ro")), Some(expected));
    assert!(parse(&line("ro,errors=remount-ro")).is_some_and(|it| it.is_read_only));
}
