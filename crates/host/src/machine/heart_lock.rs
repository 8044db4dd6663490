//! The lock that the heart process holds in the run directory. Any reader of a file can lock it,
//! so only the daemon's user may open this one.

use super::processes;
use rustix::fs::{FsWord, major, minor, statfs};
use std::fs::{self, DirBuilder, File, Metadata, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use systole_io::files::{self, FileError};

const FILE: &str = "heart.lock";
/// The file that replaces a public [`FILE`]. Its own lock lets only one daemon do that.
const REPLACEMENT: &str = "heart.lock.new";
/// The kernel skips a line of /proc/locks if any process releases a lock between two reads.
const LOCK_LIST_PASSES: usize = 3;
const TMPFS_MAGIC: FsWord = 0x0102_1994;

/// The reason why the daemon's lock cannot be acquired.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error("cannot create directory {}: {error}; create it, or choose another with --run-dir", .path.display())]
    Directory { path: PathBuf, error: io::Error },
    #[error("already running: another systoled holds {}; see `systole status`", .path.display())]
    AlreadyRunning { path: PathBuf },
    #[error(transparent)]
    File(#[from] FileError),
}

/// Acquires the daemon's lock. Two daemons that share their state would act as two nodes with the
/// same name.
///
/// # Errors
/// Another daemon is running, or the lock file cannot be created or locked.
pub fn take(run_dir: &Path) -> Result<File, LockError> {
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(run_dir);
    created.map_err(|error| LockError::Directory {
        path: run_dir.to_owned(),
        error,
    })?;

    let path = run_dir.join(FILE);
    if is_public(&path)? {
        return replace_public(run_dir);
    }
    try_lock(&path)?.ok_or(LockError::AlreadyRunning { path })
}

/// Replaces the world-readable file of version 0.5 or earlier. Changing its mode would not do,
/// because any user may have it open or locked already.
fn replace_public(run_dir: &Path) -> Result<File, LockError> {
    let path = run_dir.join(FILE);
    let replacement = run_dir.join(REPLACEMENT);
    let Some(lock) = try_lock(&replacement)? else {
        return Err(LockError::AlreadyRunning { path });
    };
    if !is_public(&path)? {
        // Another daemon has been quicker.
        drop(lock);
        return try_lock(&path)?.ok_or(LockError::AlreadyRunning { path });
    }

    // If the old lock is free, hold it until the rename, so that no older daemon starts meanwhile.
    let old_lock = try_lock(&path)?;
    if old_lock.is_none() && holder_among(run_dir, |_| true).is_some() {
        return Err(LockError::AlreadyRunning { path });
    }
    fs::rename(&replacement, &path).map_err(|error| FileError::new("replace", &path, error))?;
    Ok(lock)
}

fn is_public(path: &Path) -> files::Result<bool> {
    Ok(files::metadata(path)?.is_some_and(|file| file.mode() & 0o066 != 0))
}

/// Returns `None` if another process holds the lock.
fn try_lock(path: &Path) -> files::Result<Option<File>> {
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .mode(0o600)
        .open(path)
        .map_err(|error| FileError::new("open", path, error))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(FileError::new("lock", path, error)),
    }
}

/// Returns the daemon that holds the lock.
pub(super) fn holder(run_dir: &Path) -> Option<u32> {
    holder_among(run_dir, is_systole)
}

/// Considers only processes of the lock file's owner, because root's commands take their
/// configuration directory from the daemon's command line.
fn holder_among(run_dir: &Path, is_wanted: fn(u32) -> bool) -> Option<u32> {
    let path = run_dir.join(FILE);
    let file = fs::metadata(&path).ok()?;
    let listed = listed_name(&path, &file);
    let is_daemon =
        |pid: &u32| processes::owner(pid.cast_signed()) == Some(file.uid()) && is_wanted(*pid);
    (0..LOCK_LIST_PASSES).find_map(|_| holders(&lock_list().ok()?, &listed).find(is_daemon))
}

/// Returns whether the process has the name of one of Systole's programs.
pub(crate) fn is_systole(pid: u32) -> bool {
    fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name.starts_with(b"systole"))
}

/// Returns the known end of the file's `MAJOR:MINOR:INODE` in /proc/locks. On Btrfs or an overlay,
/// that list has another device than `stat`.
fn listed_name(path: &Path, file: &Metadata) -> String {
    let (device, inode) = (file.dev(), file.ino());
    if statfs(path).is_ok_and(|system| system.f_type == TMPFS_MAGIC) {
        format!("{:02x}:{:02x}:{inode}", major(device), minor(device))
    } else {
        format!(":{inode}")
    }
}

/// Reads /proc/locks in as few pieces as the kernel allows.
fn lock_list() -> io::Result<String> {
    let mut locks = String::with_capacity(1 << 16);
    File::open("/proc/locks")?.read_to_string(&mut locks)?;
    Ok(locks)
}

/// Lists the holders of whole-file locks on a file, given the text of /proc/locks.
fn holders(locks: &str, listed_name: &str) -> impl Iterator<Item = u32> {
    locks.lines().filter_map(move |line| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        // Processes that only wait for a lock have `->` in this field.
        if fields.next()? != "FLOCK" {
            return None;
        }
        let pid = fields.nth(2)?.parse().ok()?;
        fields.next()?.ends_with(listed_name).then_some(pid)
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::io::BufRead;
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::os::unix::process::CommandExt;
    use std::process::{Child, Command, Stdio};

    const NOBODY: u32 = 65534;

    /// A process with the daemon's name that holds the public lock file of an earlier version.
    struct NamedHolder {
        process: Child,
        run_dir: tempfile::TempDir,
    }

    impl NamedHolder {
        fn of_user(uid: u32) -> NamedHolder {
            let run_dir = tempfile::tempdir_in("/dev/shm").unwrap();
            let [lock, program] = [FILE, "systoled"].map(|name| run_dir.path().join(name));
            fs::write(&lock, "").unwrap();
            fs::set_permissions(&lock, fs::Permissions::from_mode(0o644)).unwrap();
            fs::set_permissions(&run_dir, fs::Permissions::from_mode(0o755)).unwrap();
            symlink("/usr/bin/flock", &program).unwrap();

            let mut command = Command::new(program);
            command.arg(lock).args(["-c", "echo; cat"]).uid(uid);
            command.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut process = command.spawn().unwrap();
            let mut output = io::BufReader::new(process.stdout.as_mut().unwrap());
            assert_eq!(output.read_line(&mut String::new()).unwrap(), 1);
            NamedHolder { process, run_dir }
        }
    }

    impl Drop for NamedHolder {
        fn drop(&mut self) {
            self.process.wait().unwrap();
        }
    }

    #[test]
    fn another_user_neither_counts_as_the_daemon_nor_blocks_its_start() {
        let impostor = NamedHolder::of_user(NOBODY);
        let run_dir = impostor.run_dir.path();
        assert_eq!(holder(run_dir), None);

        let _lock = take(run_dir).unwrap();
        assert!(!is_public(&run_dir.join(FILE)).unwrap());
        assert!(matches!(
            take(run_dir),
            Err(LockError::AlreadyRunning { .. })
        ));
    }

    #[test]
    fn a_daemon_of_an_earlier_version_keeps_its_lock() {
        let daemon = NamedHolder::of_user(0);
        let run_dir = daemon.run_dir.path();
        assert!(matches!(
            take(run_dir),
            Err(LockError::AlreadyRunning { .. })
        ));
        assert_eq!(holder(run_dir), Some(daemon.process.id()));
    }

    #[test]
    fn holders_are_told_from_waiters_and_other_files() {
        let locks = "1: FLOCK  ADVISORY  WRITE 8311 00:1a:6078487 0 EOF\n\
                     1: -> FLOCK  ADVISORY  WRITE 8312 00:1a:6078487 0 EOF\n\
                     2: POSIX  ADVISORY  WRITE 8313 00:1a:6078487 0 EOF\n\
                     3: FLOCK  ADVISORY  WRITE 8314 00:1a:78487 0 EOF\n\
                     4: FLOCK  ADVISORY  WRITE 8315 00:1b:6078487 0 EOF\nnonsense\n";
        assert_eq!(Vec::from_iter(holders(locks, "00:1a:6078487")), [8311]);
        assert_eq!(Vec::from_iter(holders(locks, ":78487")), [8314]);
    }
}
