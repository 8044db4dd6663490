//! The directories of the site, and the places where their old contents are kept.
//!
//! A parent may belong to the web server's user. If root followed a link that this user has put there, it would
//! mount the user's files over any directory of the machine.

use super::error::{Result, VolumeError};
use super::settings::VolumeSettings;
use crate::error::IoContext;
use crate::{command, files, mounts};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, mkdirat, openat, openat2};
use rustix::io::Errno;
use std::collections::VecDeque;
use std::fs::{File, Metadata};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Where old data are kept, if they are on its file system.
pub const BACKUPS: &str = "/var/backups/systole-volume";

/// The entries of a tree that [`top_entries`] returns.
const ENTRIES_MAX: usize = 10_000;

/// An open directory that was reached without a symbolic link.
#[derive(Debug)]
pub struct PinnedDirectory(OwnedFd);

impl PinnedDirectory {
    /// Opens a directory that must exist.
    pub fn open(path: &Path) -> Result<PinnedDirectory> {
        PinnedDirectory::walk(path, false)
    }

    /// Opens a directory, and creates it and its parents if necessary.
    pub fn create(path: &Path) -> Result<PinnedDirectory> {
        PinnedDirectory::walk(path, true)
    }

    fn walk(path: &Path, creates: bool) -> Result<PinnedDirectory> {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mut current = openat(CWD, "/", flags, Mode::empty()).context("open", "/")?;
        for name in path.iter().skip(1) {
            if creates {
                match mkdirat(&current, name, Mode::from_raw_mode(0o755)) {
                    Err(Errno::EXIST) => {}
                    created => created.context("create", path)?,
                }
            }
            current = match openat(&current, name, flags, Mode::empty()) {
                Err(Errno::NOENT) => return Err(VolumeError::NoDirectory(path.to_owned())),
                Err(Errno::LOOP | Errno::NOTDIR) => return Err(VolumeError::Link(path.to_owned())),
                opened => opened.context("open", path)?,
            };
        }
        Ok(PinnedDirectory(current))
    }

    /// Prepares a command whose arguments name a program. It runs in this directory, and the kernel follows no
    /// link below it, not even one that replaces a directory while the program works.
    pub fn command_without_links(&self) -> Command {
        let script = r#"mount -nc --bind . /mnt; mount -no remount,bind,nosymfollow /mnt; cd /mnt; exec "$@""#;
        let mut unshare = command::clean("unshare");
        unshare
            .args(["--mount", "--propagation=slave", "sh", "-ec", script, "sh"])
            .current_dir(self.path());
        unshare
    }

    /// Returns a path that leads to this very directory while it is open, also for a child process.
    pub fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}/", std::process::id(), self.0.as_raw_fd()).into()
    }
}

/// Opens a file of a tree whose owner can replace any part of `name` with a link or a pipe at any moment.
pub fn open_below(tree: &Path, name: &Path, access: OFlags) -> rustix::io::Result<File> {
    let top = openat(
        CWD,
        tree,
        OFlags::DIRECTORY | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    let flags = access | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let limits = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
    Ok(openat2(top, name, flags, Mode::empty(), limits)?.into())
}

/// Returns a directory and the entries that are nearest to it.
pub fn top_entries(root: &Path) -> Result<Vec<(PathBuf, Metadata)>> {
    let mut pending = VecDeque::from([root.to_owned()]);
    let mut entries = Vec::new();
    while let Some(path) = pending.pop_front() {
        let Some(found) = files::symlink_metadata(&path)? else {
            continue;
        };
        let room = ENTRIES_MAX.saturating_sub(entries.len() + pending.len());
        if found.is_dir() && room > 0 {
            pending.extend(files::list(&path)?.into_iter().take(room));
        }
        entries.push((path, found));
    }
    Ok(entries)
}

/// Returns a link to a directory that is not on the volume. A container resolves its links in its own root,
/// where they lead to another of its mounts.
pub fn link_out_of(directory: &Path, settings: &VolumeSettings) -> Result<Option<PathBuf>> {
    const ON_EVERY_NODE: [&str; 5] = ["/etc", "/run", "/tmp", "/usr", "/var/log"];
    if settings.is_of_container(directory) {
        return Ok(None);
    }
    for (link, found) in top_entries(directory)? {
        if found.is_symlink()
            && let Ok(target) = link.canonicalize()
            && target.is_dir()
            && !ON_EVERY_NODE.iter().any(|it| target.starts_with(it))
            && !settings.directories.keys().any(|it| target.starts_with(it))
        {
            return Ok(Some(link));
        }
    }
    Ok(None)
}

/// Turns a directory's path into one file name. A volume's paths have no `=`.
pub fn flat_name(directory: &Path) -> String {
    directory
        .to_string_lossy()
        .trim_start_matches('/')
        .replace('/', "=")
}

/// Reverses [`flat_name`].
pub fn from_flat_name(name: &str) -> PathBuf {
    Path::new("/").join(name.replace('=', "/"))
}

/// Returns an unused path to which `directory` can be renamed, and which no web server can read.
pub fn new_place_for(directory: &Path, purpose: &str) -> Result<PathBuf> {
    let mount = mounts::holding(files::parent(directory))?;
    let base = match &mount {
        Some(own) if mount != mounts::holding(Path::new(BACKUPS))? => {
            own.point.join(".systole-volume")
        }
        _ => BACKUPS.into(),
    };
    for path in [files::parent(&base), &base] {
        if files::metadata(path)?.is_some_and(|it| it.uid() != 0 || it.mode() & 0o022 != 0) {
            return Err(VolumeError::UnsafePlace(path.to_owned()));
        }
    }
    let parent = base.join(purpose);
    files::create_directory(&parent)?;
    unused(&parent.join(flat_name(directory)))
}

/// Adds a number to a path that exists.
pub fn unused(path: &Path) -> Result<PathBuf> {
    let mut candidate = path.to_owned();
    let mut number = 1;
    while files::symlink_metadata(&candidate)?.is_some() {
        number += 1;
        candidate = path.with_added_extension(number.to_string());
    }
    Ok(candidate)
}

/// Whether a copy of this size would leave the machine enough of a directory's disk.
pub fn has_room(directory: &Path, bytes: u64) -> Result<bool> {
    const RESERVE_BYTES: u64 = 256 << 20;
    Ok(files::free_bytes(directory)? >= bytes + bytes / 10 + RESERVE_BYTES)
}

/// Renames a directory durably.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    let source = PinnedDirectory::open(files::parent(from))?;
    let target = PinnedDirectory::create(files::parent(to))?;
    rustix::fs::renameat(&source.0, files::name(from), &target.0, files::name(to))
        .context("rename", from)?;
    Ok(rustix::fs::fsync(&target.0).context("sync", to)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn no_link_is_followed_on_the_way_to_a_mount_point() {
        let root = tempfile::tempdir().unwrap();
        let path = |name| root.path().join(name);
        PinnedDirectory::create(&path("real/uploads")).unwrap();
        std::os::unix::fs::symlink("real", path("link")).unwrap();

        for name in ["link", "link/uploads", "link/new"] {
            assert!(matches!(
                PinnedDirectory::create(&path(name)),
                Err(VolumeError::Link(_))
            ));
        }
        assert!(!path("real/new").exists());
    }

    #[test]
    fn a_flat_name_gives_its_path_back() {
        let path = Path::new("/var/lib/my-shop_1/.data");
        assert_eq!(flat_name(path), "var=lib=my-shop_1=.data");
        assert_eq!(from_flat_name(&flat_name(path)), path);
    }
}
