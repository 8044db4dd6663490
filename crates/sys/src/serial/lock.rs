//! UUCP-style lock files for serial ports, such as `LCK..ttyS0` with the owner's process ID.
//! Terminal programs respect them. Every user can write to their directory, so a file of another
//! user counts only while its process has the port open.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The lock directories. The first writable one is used.
pub(super) const DIRECTORIES: [&str; 2] = ["/run/lock", "/var/lock"];

/// How many times a stale lock file is removed before the port is used without a lock.
const TRIES: usize = 5;
/// How long another program may take to open a port after locking it.
const OPENS_WITHIN: Duration = Duration::from_secs(5);
/// More bytes than any lock file has.
const LENGTH_MAX: u64 = 256;

/// A lock file, which is removed on drop.
#[derive(Debug)]
pub(super) struct SerialLock {
    path: PathBuf,
    /// Holds an flock, which ends with this process. The process ID alone is unreliable: it may be
    /// reused, in a container even by our own successor.
    _file: File,
}

impl SerialLock {
    /// Locks a port, or fails if a running process has locked it. Returns `Ok(None)` if no lock
    /// directory is writable, or something that is no lock has the name, since other programs cannot
    /// lock it then either.
    pub fn take<D: AsRef<Path>>(line: &Path, directories: &[D]) -> io::Result<Option<SerialLock>> {
        let name = format!("LCK..{}", name_of(line));
        for directory in directories {
            match SerialLock::take_in(line, directory.as_ref(), &name) {
                Ok(lock) => return Ok(Some(lock)),
                Err(e) if not_ours_to_write(&e) => {}
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => break,
                Err(e) => return Err(e),
            }
        }
        Ok(None)
    }

    fn take_in(line: &Path, directory: &Path, name: &str) -> io::Result<SerialLock> {
        let path = directory.join(name);
        let (draft, file) = draft(line, directory, name)?;
        let mut result = Err(io::ErrorKind::AlreadyExists.into());
        for _ in 0..TRIES {
            // Linking is the atomic step: the file appears with its content, or not at all.
            match fs::hard_link(&draft, &path) {
                Ok(()) => {
                    result = Ok(());
                    break;
                }
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                    if let Some(owner) = live_active_node(&path, line)? {
                        result = Err(held(line, &path, &owner));
                        break;
                    }
                    let _ = fs::remove_file(&path);
                }
                Err(e) => {
                    result = Err(e);
                    break;
                }
            }
        }
        let _ = fs::remove_file(&draft);
        result.map(|()| SerialLock { path, _file: file })
    }
}

impl Drop for SerialLock {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Writes and flocks the lock file under a temporary name. Any reader could flock it once
/// it is stale, so it is only as readable as the port.
fn draft(line: &Path, directory: &Path, name: &str) -> io::Result<(PathBuf, File)> {
    let path = directory.join(format!("{name}.{}", std::process::id()));
    let _ = fs::remove_file(&path);
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)?;
    writeln!(file, "{:>10}", std::process::id())?;
    file.try_lock().map_err(io::Error::from)?;
    if let Ok(port) = fs::metadata(line)
        && std::os::unix::fs::fchown(&file, None, Some(port.gid())).is_ok()
    {
        file.set_permissions(fs::Permissions::from_mode(0o600 | port.mode() & 0o044))?;
    }
    Ok((path, file))
}

/// Describes the owner of a lock, or returns `None` if the lock is stale. A lock with our own
/// process ID is stale unless it is flocked.
fn live_active_node(path: &Path, line: &Path) -> io::Result<Option<String>> {
    let opened = File::options()
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path);
    let file = match opened {
        Ok(file) if file.metadata()?.is_file() => file,
        Err(e)
            if !matches!(
                e.raw_os_error(),
                Some(libc::ENOENT | libc::ELOOP | libc::ENXIO | libc::EAGAIN)
            ) =>
        {
            return Err(e);
        }
        _ => return Ok(None),
    };
    let mut bytes = Vec::new();
    (&file).take(LENGTH_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes).trim().to_owned();
    if text.is_empty() {
        return Ok(None);
    }
    if ![0, rustix::process::geteuid().as_raw()].contains(&file.metadata()?.uid()) {
        let pid = text.parse().ok();
        let user = pid.filter(|pid| is_alive(*pid) && has_open(*pid, line));
        return Ok(user.map(|pid| format!("process {pid} uses it")));
    }
    let Ok(pid) = text.parse::<u32>() else {
        return Ok(Some(format!(
            "the lock file contains no process ID ({text:.20})"
        )));
    };
    let busy = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    if pid == std::process::id() {
        return Ok(busy.then(|| "this process already uses it".to_owned()));
    }
    let age = || {
        file.metadata()
            .and_then(|facts| facts.modified())
            .ok()?
            .elapsed()
            .ok()
    };
    let used = busy
        || is_alive(pid) && (has_open(pid, line) || age().is_some_and(|age| age < OPENS_WITHIN));
    Ok(used.then(|| format!("process {pid} uses it")))
}

/// Whether the process exists and is not a zombie.
fn is_alive(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The state follows the process name, which may contain any character.
    stat.rsplit_once(") ")
        .is_some_and(|(_, rest)| !rest.starts_with(['Z', 'X']))
}

/// The names of other visible processes that have the port open. A getty takes no lock, but steals
/// part of the input.
pub fn users(line: &Path) -> Vec<String> {
    let device = fs::canonicalize(line).unwrap_or_else(|_| line.to_owned());
    let entries = |path: PathBuf| {
        fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let name = |process: &PathBuf| {
        fs::read_to_string(process.join("comm"))
            .unwrap_or_default()
            .trim()
            .to_owned()
    };
    let uses = |process: &PathBuf| {
        entries(process.join("fd")).any(|fd| fs::read_link(fd).is_ok_and(|to| to == device))
    };
    entries("/proc".into())
        .filter(uses)
        .map(|process| name(&process))
        .filter(|name| !name.starts_with("systole"))
        .collect()
}

/// Whether the process has the port open. Assumes so if that cannot be checked.
fn has_open(pid: u32, line: &Path) -> bool {
    let Ok(device) = fs::metadata(line) else {
        return true;
    };
    let Ok(open) = fs::read_dir(format!("/proc/{pid}/fd")) else {
        return true;
    };
    // A descriptor from `O_PATH` needs no permission, and its link has no access bits.
    let mut open = open
        .flatten()
        .filter(|entry| entry.metadata().is_ok_and(|link| link.mode() & 0o600 != 0))
        .filter_map(|entry| fs::metadata(entry.path()).ok());
    open.any(|file| file.file_type().is_char_device() && file.rdev() == device.rdev())
}

fn held(line: &Path, lock: &Path, owner: &str) -> io::Error {
    let text = format!(
        "serial port {} is locked by {}: {owner}; stop that program, or remove the lock file if it is stale",
        line.display(),
        lock.display()
    );
    io::Error::new(io::ErrorKind::ResourceBusy, text)
}

/// The device's path below /dev, without slashes. Symbolic links are resolved, so that all names of
/// a port share one lock.
fn name_of(line: &Path) -> String {
    let real = fs::canonicalize(line).unwrap_or_else(|_| line.to_owned());
    let below = real.strip_prefix("/dev").unwrap_or(&real);
    below.to_string_lossy().replace('/', "")
}

fn not_ours_to_write(e: &io::Error) -> bool {
    use io::ErrorKind as K;
    matches!(
        e.kind(),
        K::NotFound | K::PermissionDenied | K::ReadOnlyFilesystem | K::NotADirectory
    )
}
