//! The kernel's table of mounts.

use crate::files::FileError;
use std::path::{Path, PathBuf};

/// The file systems whose data are on other machines.
pub const NETWORK_FILE_SYSTEMS: [&str; 7] = [
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "ceph",
    "fuse.glusterfs",
    "fuse.sshfs",
];

/// One line of a process's `mountinfo`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// The file system's device, as `MAJOR:MINOR`.
    pub device: String,
    /// The mounted directory of the file system, which tells bind mounts apart.
    pub root: String,
    pub point: PathBuf,
    /// The type of the file system, and its disk or share.
    pub kind: String,
    pub source: String,
    /// The whole file system takes no writes, as after an error.
    pub is_read_only: bool,
    /// Both the file system and this mount of it take writes.
    pub is_writable: bool,
}

impl Mount {
    /// Parses one line.
    pub fn parse(line: &str) -> Option<Mount> {
        let (of_mount, of_file_system) = line.split_once(" - ")?;
        let mut fields = of_mount.split(' ').skip(2).map(unescape);
        let [kind, source, options, ..] = of_file_system.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let is_read_only = options
            .split(',')
            .any(|it| matches!(it, "ro" | "emergency_ro" | "shutdown"));
        Some(Mount {
            device: fields.next()?,
            root: fields.next()?,
            point: fields.next()?.into(),
            kind: kind.to_owned(),
            source: unescape(source),
            is_read_only,
            is_writable: fields.next()?.starts_with("rw") && !is_read_only,
        })
    }

    /// Returns whether its data are on another machine.
    pub fn is_network(&self) -> bool {
        NETWORK_FILE_SYSTEMS.contains(&self.kind.as_str())
    }
}

fn unescape(field: &str) -> String {
    field.replace("\\040", " ").replace("\\134", "\\")
}

/// Returns the mounts of this thread's namespace, in the order in which they were made.
pub fn all() -> Result<Vec<Mount>, FileError> {
    read(Path::new("/proc/thread-self/mountinfo"))
}

/// Reads a `mountinfo` file. A missing one is an error, and not an empty table.
pub fn read(table: &Path) -> Result<Vec<Mount>, FileError> {
    let bytes = std::fs::read(table).map_err(|error| FileError::new("read", table, error))?;
    Ok(String::from_utf8_lossy(&bytes)
        .lines()
        .filter_map(Mount::parse)
        .collect())
}

/// Returns the topmost of the mounts that hold a path.
pub fn holding<'a>(mounts: &'a [Mount], path: &Path) -> Option<&'a Mount> {
    let above = mounts.iter().filter(|it| path.starts_with(&it.point));
    above.max_by_key(|mount| mount.point.iter().count())
}

#[cfg(test)]
#[test]
fn only_the_options_of_the_file_system_make_it_read_only() {
    let line = |options| format!("9 1 147:7788 /data /a\\040b ro shared:3 - ext4 /dev/x {options}");
    let expected = Mount {
        device: "147:7788".into(),
        root: "/data".into(),
        point: "/a b".into(),
        kind: "ext4".into(),
        source: "/dev/x".into(),
        is_read_only: false,
        is_writable: false,
    };
    assert_eq!(Mount::parse(&line("rw,errors=remount-ro")), Some(expected));
    assert!(Mount::parse(&line("ro,errors=remount-ro")).is_some_and(|it| it.is_read_only));
}
