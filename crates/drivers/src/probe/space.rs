//! Finds file systems in which a service could not write.

/// The directories that are checked for free space, because a starting service writes its pid file,
/// log and state there.
const DIRECTORIES: [&str; 4] = ["/run", "/tmp", "/var/log", "/var/lib"];
/// A file system with fewer free bytes is full.
const FREE_MIN: u64 = 256 * 1024;

/// Names a directory in which a service could not write. Blocks if a disk hangs.
pub fn full_disk() -> Option<String> {
    DIRECTORIES.into_iter().find_map(lack_of_space)
}

/// Says why nothing more can be written in a directory, if that is so.
pub(crate) fn lack_of_space(directory: &str) -> Option<String> {
    let space = rustix::fs::statvfs(directory).ok()?;
    // A read-only image has no free blocks, and a file system without a limit reports no total.
    if space.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY) {
        None
    } else if space.f_blocks > 0 && space.f_bavail.saturating_mul(space.f_frsize) < FREE_MIN {
        Some(format!(
            "{directory} is full; free some space (see: df {directory})"
        ))
    } else {
        (space.f_files > 0 && space.f_ffree == 0).then(|| {
            format!("{directory} has no free inode; delete unneeded files (see: df -i {directory})")
        })
    }
}
