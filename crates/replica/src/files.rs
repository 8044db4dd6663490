//! The drivers' file operations, built on [`systole_io::files`]. They survive a power failure, and
//! can be repeated after an interruption.
//!
//! They use the thread's effective IDs, and follow symbolic links in a path's directories. So root
//! uses them only in its own directories. Elsewhere it takes the owner's account first.

use crate::account::Account;
use crate::command::ExternalProgram;
use crate::error::{IoContext, Result, SystemError};
use crate::wait::Deadline;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
pub use systole_io::files::{
    exists, metadata, optional, read as read_optional, read_text as read_optional_text,
    symlink_metadata,
};
use systole_io::files::{remove_tree, replace, sync};

/// The timeout for copying a directory between file systems.
const COPY_TIMEOUT: Duration = Duration::from_secs(86_400);
/// The number of nested symbolic links that count as a loop.
const MAX_LINKS: u8 = 8;

/// Returns the last component of a path, or an empty string.
pub fn name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

/// Returns the parent directory, or the path itself if it has none.
pub fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Lists a directory in order. A missing one is empty.
pub fn list(directory: impl AsRef<Path>) -> Result<Vec<PathBuf>> {
    Ok(systole_io::files::list(directory)?.unwrap_or_default())
}

/// Returns false only if the path is certainly absent, for callers that must not fail.
pub fn may_exist(path: impl AsRef<Path>) -> bool {
    exists(path).unwrap_or(true)
}

/// Whether the path is a directory, or a link to one.
pub fn is_directory(path: impl AsRef<Path>) -> Result<bool> {
    Ok(metadata(path)?.is_some_and(|found| found.is_dir()))
}

/// Whether the path is a symbolic link.
pub fn is_link(path: impl AsRef<Path>) -> Result<bool> {
    Ok(symlink_metadata(path)?.is_some_and(|found| found.is_symlink()))
}

/// Reads and parses a file that may be absent.
pub fn read_value<T>(path: &Path, parse: impl FnOnce(&str) -> Option<T>) -> Result<Option<T>> {
    let Some(text) = read_optional_text(path)? else {
        return Ok(None);
    };
    parse(text.trim())
        .map(Some)
        .ok_or_else(|| SystemError::Damaged(path.to_owned()))
}

/// Reads a text that must exist.
pub fn read_text(path: impl AsRef<Path>) -> Result<String> {
    read_optional_text(&path)?
        .ok_or(Errno::NOENT)
        .context("read", path)
}

/// Reads a text whose path another user may have chosen. It opens no device or pipe, which could
/// arm a watchdog or block, and reads no more than the file's size.
pub fn read_plain_text(path: &Path) -> Result<String> {
    let read = || {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let handle = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        let found = handle.metadata()?;
        if !found.is_file() {
            return Err(std::io::Error::other("not a regular file"));
        }

        let mut bytes = Vec::new();
        let file = File::open(format!("/proc/self/fd/{}", handle.as_raw_fd()))?;
        file.take(found.len()).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    read().context("read", path)
}

/// Whether the file is known to have been modified less than `age` ago.
pub fn is_newer_than(path: &Path, age: Duration) -> bool {
    let modified = path.metadata().and_then(|metadata| metadata.modified());
    modified.is_ok_and(|time| time.elapsed().is_ok_and(|elapsed| elapsed < age))
}

/// Whether the effective user may write to the path.
pub fn is_writable(path: &Path) -> bool {
    use rustix::fs::{Access, AtFlags, CWD, accessat};
    // Older kernels cannot check the effective IDs.
    match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        Err(Errno::NOSYS) => ExternalProgram::unprivileged("test")
            .arg("-w")
            .arg(path)
            .output()
            .is_ok(),
        result => result.is_ok(),
    }
}

/// Returns the space available to unprivileged users.
pub fn free_bytes(path: &Path) -> Result<u64> {
    let space = rustix::fs::statvfs(path).context("measure the free space of", path)?;
    Ok(space.f_bavail.saturating_mul(space.f_frsize))
}

/// Creates an empty file unless it exists. That needs no free block, so it works on a full disk.
pub fn touch(path: &Path) -> Result<()> {
    if exists(path)? {
        return Ok(());
    }
    open_plain(path, 0o666)?;
    Ok(sync(parent(path))?)
}

/// Opens a file for appending, and creates it if necessary. A symbolic link is an error.
fn open_plain(path: &Path, mode: u32) -> Result<File> {
    File::options()
        .append(true)
        .create(true)
        .mode(mode)
        .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
        .open(path)
        .context("create", path)
}

/// Creates a directory and its missing parents, with mode 0700.
pub fn create_directory(path: &Path) -> Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .context("create", path)?;
    Ok(sync(parent(path))?)
}

/// Gives a directory to an account, and creates it with mode 0700 if it is missing. This is for
/// root, and follows no symbolic link that another user has made.
pub fn create_directory_for(path: &Path, owner: Account) -> Result<()> {
    let directory = enter(None, path, 0o700, MAX_LINKS).context("create", path)?;
    rustix::fs::fchown(&directory, Some(owner.uid), Some(owner.gid))
        .context("change the owner of", path)?;
    directory.sync_all().context("sync", path)
}

/// Opens a directory one component at a time, so that nobody can exchange one after its check.
/// Creates what is missing, the last component with `mode`.
fn enter(start: Option<File>, path: &Path, mode: u32, links: u8) -> std::io::Result<File> {
    use rustix::fs::{mkdirat, openat, readlinkat};

    let mut directory = start.map_or_else(|| File::open("."), Ok)?;
    let mut names = path.iter().peekable();
    while let Some(name) = names.next() {
        let mode = if names.peek().is_some() { 0o755 } else { mode };
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let entry = File::from(match openat(&directory, name, flags, Mode::empty()) {
            Err(Errno::NOENT) => {
                match mkdirat(&directory, name, Mode::from_raw_mode(mode)) {
                    Ok(()) | Err(Errno::EXIST) => directory.sync_all()?,
                    Err(error) => return Err(error.into()),
                }
                openat(&directory, name, flags, Mode::empty())?
            }
            result => result?,
        });

        let found = entry.metadata()?;
        directory = if !found.is_symlink() {
            let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
            openat(&entry, ".", flags, Mode::empty())?.into()
        } else if found.uid() == 0 {
            let target = readlinkat(&entry, "", Vec::new())?;
            let target = Path::new(OsStr::from_bytes(target.as_bytes()));
            let links = links.checked_sub(1).ok_or(Errno::LOOP)?;
            enter(Some(directory), target, mode, links)?
        } else {
            let cause = format!(
                "the symbolic link {} does not belong to root. Check its target, then run chown -h root on it.",
                name.display()
            );
            return Err(std::io::Error::new(ErrorKind::PermissionDenied, cause));
        };
    }
    Ok(directory)
}

/// Replaces a file atomically.
pub fn write(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> Result<()> {
    Ok(replace(path, content, mode)?)
}

/// Changes the lines of a file, keeping its mode and its encoding.
pub fn edit_lines(path: &Path, edit: impl FnOnce(&mut Vec<Vec<u8>>)) -> Result<()> {
    let content = fs::read(path).context("read", path)?;
    let mut lines = content
        .split(|byte| *byte == b'\n')
        .map(<[u8]>::to_vec)
        .collect();
    edit(&mut lines);
    let edited = lines.join(&b'\n');
    if edited == content {
        return Ok(());
    }
    write(path, edited, path.metadata().context("read", path)?.mode())
}

/// Removes a file, a link or a directory tree, if it exists.
pub fn remove(path: &Path) -> Result<()> {
    if !remove_tree(path)? {
        return Ok(());
    }
    Ok(sync(parent(path))?)
}

/// Renames a file and syncs the destination's directory.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).context("rename", from)?;
    Ok(sync(parent(to))?)
}

/// Creates or replaces a symbolic link atomically.
pub fn link(path: &Path, target: &Path) -> Result<()> {
    let new = path.with_added_extension("systole-new");
    remove(&new)?;
    std::os::unix::fs::symlink(target, &new).context("create", path)?;
    rename(&new, path)
}

/// Copies a file or a tree. The destination appears only when it is complete.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    let partial = to.with_added_extension("systole-new");
    remove(&partial)?;
    ExternalProgram::unprivileged("cp")
        .arg("-aT")
        .args([from, &partial])
        .timeout(COPY_TIMEOUT)
        .output()?;
    if is_directory(&partial)? {
        rustix::fs::syncfs(File::open(&partial).context("open", &partial)?)
            .context("sync", &partial)?;
    }
    sync(&partial)?;
    rename(&partial, to)
}

/// Moves a file or a tree, also between file systems. An existing destination is the result of an
/// interrupted call.
pub fn relocate(from: &Path, to: &Path) -> Result<()> {
    if !exists(to)? {
        match rename(from, to) {
            Err(SystemError::Io(error)) if error.kind() == ErrorKind::CrossesDevices => {
                copy(from, to)?
            }
            result => result?,
        }
    }
    remove(from)
}

/// Takes an exclusive lock, which lasts until the file is closed.
pub fn lock(path: &Path) -> Result<File> {
    let file = open_plain(path, 0o600)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(SystemError::Locked),
        Err(TryLockError::Error(error)) => Err(error).context("lock", path),
    }
}

/// Like [`lock`], but waits for the holder until the deadline.
pub fn wait_for_lock(path: &Path, deadline: &Deadline) -> Result<File> {
    loop {
        match lock(path) {
            Err(SystemError::Locked) => deadline.pause()?,
            result => return result,
        }
    }
}

/// Takes a replica's lock for its removal. A rejoin may outlast the daemon that has just stopped.
pub fn lock_for_removal(path: &Path) -> Result<File> {
    let limit = Duration::from_secs(60);
    wait_for_lock(
        path,
        &Deadline::new("a setup or rejoin of this replica to finish", limit),
    )
}

/// The content of some files before a setup changes them.
#[derive(Debug)]
pub struct FileSnapshot(Vec<(PathBuf, Option<SavedFile>)>);

#[derive(Debug)]
struct SavedFile {
    content: Vec<u8>,
    mode: u32,
}

impl FileSnapshot {
    /// Saves each file's content and mode, or the fact that it is missing.
    pub fn take(paths: impl IntoIterator<Item = PathBuf>) -> Result<FileSnapshot> {
        let save = |path: PathBuf| {
            let Some(metadata) = metadata(&path)? else {
                return Ok((path, None));
            };
            let content = fs::read(&path).context("read", &path)?;
            Ok((
                path,
                Some(SavedFile {
                    content,
                    mode: metadata.mode(),
                }),
            ))
        };
        paths
            .into_iter()
            .map(save)
            .collect::<Result<_>>()
            .map(FileSnapshot)
    }

    /// Puts each file back, and removes those that did not exist.
    pub fn restore(&self) -> Result<()> {
        self.0.iter().try_for_each(|(path, saved)| match saved {
            Some(saved) if fs::read(path).is_ok_and(|content| content == saved.content) => Ok(()),
            Some(saved) => write(path, &saved.content, saved.mode),
            None => remove(path),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_edit_keeps_links_modes_and_foreign_encodings_and_can_be_undone() {
        let directory = tempfile::tempdir().unwrap();
        let [file, alias, added] =
            ["file", "alias", "added"].map(|name| directory.path().join(name));
        write(&file, b"caf\xe9\nb", 0o600).unwrap();
        link(&alias, &file).unwrap();
        let snapshot = FileSnapshot::take([alias.clone(), added.clone()]).unwrap();
        edit_lines(&alias, |lines| lines.insert(0, b"a".to_vec())).unwrap();
        touch(&added).unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"a\ncaf\xe9\nb");
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
        snapshot.restore().unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"caf\xe9\nb");
        assert_eq!(list(directory.path()).unwrap(), [alias, file]);
    }

    #[test]
    fn a_link_does_not_redirect_a_marker_or_a_lock() {
        let directory = tempfile::tempdir().unwrap();
        let [alias, target] = ["alias", "target"].map(|name| directory.path().join(name));
        link(&alias, &target).unwrap();
        assert!(touch(&alias).is_err() && lock(&alias).is_err());
        assert!(!target.exists());
    }

    #[test]
    fn only_a_link_of_root_leads_to_a_directory_that_is_given_away() {
        let user = Account::NOBODY;
        let (home, private) = (user.directory(), tempfile::tempdir().unwrap());
        let [planted, approved] = ["planted", "approved"].map(|name| home.path().join(name));
        user.run(|| link(&planted, private.path()).unwrap());
        link(&approved, private.path()).unwrap();

        for path in [planted.join("data"), planted] {
            assert!(create_directory_for(&path, user).is_err());
        }
        assert_eq!(private.path().metadata().unwrap().uid(), 0);
        assert!(list(private.path()).unwrap().is_empty());

        create_directory_for(&approved.join("new/data"), user).unwrap();
        let data = private.path().join("new/data").metadata().unwrap();
        assert_eq!((data.uid(), data.mode() & 0o777), (65534, 0o700));
    }

    #[test]
    fn a_snapshot_does_not_record_an_unreadable_file_as_missing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("loop");
        link(&path, &path).unwrap();
        assert!(FileSnapshot::take([path]).is_err());
    }
}
