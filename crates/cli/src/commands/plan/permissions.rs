//! Finds the permissions with which a copy is no more readable than its original.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const OWNER: u32 = 0o700;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;

/// Returns the permission bits that count for a file. Those for the group or for other users do not,
/// if a directory above the file keeps these users out.
pub fn reachable_bits(path: &Path) -> io::Result<u32> {
    let mut bits = OWNER | GROUP | OTHERS;
    for directory in fs::canonicalize(path)?.ancestors().skip(1) {
        let mode = fs::metadata(directory)?.mode();
        if mode & 0o011 == 0 {
            bits &= OWNER;
        } else if mode & 0o001 == 0 {
            bits &= OWNER | GROUP;
        }
    }
    Ok(bits)
}

/// Returns the mode for a copy that belongs to this process's user and group.
pub fn mode_of_copy(original: &Metadata) -> u32 {
    let mode = original.mode() & 0o755;
    if original.gid() == rustix::process::getegid().as_raw() {
        return mode;
    }

    // The copy has another group, so its members and all other users are alike.
    let common = mode & (mode >> 3) & OTHERS;
    mode & OWNER | common << 3 | common
}

/// Returns a mode without any access for the group and other users.
pub fn private(mode: u32) -> u32 {
    mode & OWNER
}
