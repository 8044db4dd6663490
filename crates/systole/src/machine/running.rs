//! The daemon that runs here, known by the lock that only a living heart holds: no file with a number in it that could
//! be stale, and found also while it does not answer.
//! Not here: asking it anything.

use super::family::Kin;
use super::surroundings;
use crate::paths::Paths;
use crate::state::accepted;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// Clock ticks in a second as /proc counts them; the kernel promises this number to programs.
const TICKS: u64 = 100;

/// Process id of the heart that holds the lock in `run_dir`.
pub fn pid(run_dir: &Path) -> Option<u32> {
    let inode = fs::metadata(run_dir.join("heart.lock")).ok()?.ino();
    let locks = fs::read_to_string("/proc/locks").ok()?;
    holders(&locks, inode).find(|pid| is_ours(*pid))
}

/// Takes that lock. Two hearts on one machine with one state would be two nodes of one name.
///
/// # Errors
/// A sentence.
pub fn lock(run_dir: &Path) -> Result<fs::File, String> {
    fs::create_dir_all(run_dir).map_err(|e| {
        format!(
            "cannot make the directory {}: {e}; make it, or name another one (see systoled --help)",
            run_dir.display()
        )
    })?;
    let path = run_dir.join("heart.lock");
    let file = fs::OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(|e| format!("cannot open {}: {e}", path.display()))?;
    match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            Err(format!("already running: another systoled holds {}; `systole status` shows it", path.display()))
        }
        Err(e) => Err(format!("cannot lock {}: {e}", path.display())),
    }
}

/// Holders of whole-file locks on an inode, in the text of /proc/locks.
fn holders(locks: &str, inode: u64) -> impl Iterator<Item = u32> {
    locks.lines().filter_map(move |line| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        // A waiter has an arrow in this place.
        if fields.next()? != "FLOCK" {
            return None;
        }
        let pid = fields.nth(2)?.parse().ok()?;
        let file = fields.next()?;
        (file.rsplit(':').next()?.parse() == Ok(inode)).then_some(pid)
    })
}

/// An inode number alone may come from another file system.
fn is_ours(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.starts_with("systole"))
}

/// The node name as the daemon finds it.
pub fn node(paths: &Paths) -> String {
    let named = surroundings::named_in(&paths.config());
    named.nodeinfo.unwrap_or(named.uname).to_lowercase()
}

/// The configuration files that differ from those which the daemon `pid` runs by. File times are only the fallback for a file whose
/// accepted copy is missing or unreadable for this user, because the start of a process is known to a hundredth of a second only.
pub fn changed_files(paths: &Paths, pid: u32) -> Vec<&'static str> {
    let (directory, accepted) = (paths.config(), accepted::directory(&paths.state_dir));
    let is_newer = |name: &str| {
        let written = fs::metadata(directory.join(name)).and_then(|file| file.modified());
        written.ok().zip(began(pid)).is_some_and(|(written, began)| written > began)
    };
    let is_changed = |name: &&str| match fs::read(accepted.join(name)) {
        Ok(in_force) => fs::read(directory.join(name)).ok() != Some(in_force),
        Err(_) => is_newer(name),
    };
    ["ha.cf", "haresources", "authkeys"].into_iter().filter(is_changed).collect()
}

/// Does the daemon run by ha.cf and haresources as they are? One that was copied with its time may be older than the daemon, and new
/// to it all the same. Nothing where it has not written down by which it runs, as an earlier version,
/// or where this user may not read that.
pub fn goes_by_these(paths: &Paths) -> Option<bool> {
    let read = |directory: PathBuf, name| fs::read(directory.join(name)).ok();
    let accepted = accepted::directory(&paths.state_dir);
    let same = |name| read(paths.config(), name) == read(accepted.clone(), name);
    read(accepted.clone(), "ha.cf").is_some().then(|| ["ha.cf", "haresources"].into_iter().all(same))
}

/// By the wall clock, to a hundredth of a second.
fn began(pid: u32) -> Option<SystemTime> {
    let ticks = Kin::of(i32::try_from(pid).ok()?)?.started;
    let since_boot = Duration::from_millis(ticks.saturating_mul(1000) / TICKS);
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    let uptime = Duration::try_from_secs_f64(uptime.split(' ').next()?.parse().ok()?).ok()?;
    SystemTime::now().checked_sub(uptime.saturating_sub(since_boot))
}

/// Does it stand still by a signal (or a debugger)?
pub fn stands_still(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(')').is_some_and(|(_, rest)| rest.trim_start().starts_with(['T', 't']))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn holders_are_told_from_waiters_and_other_files() {
        let locks = "1: FLOCK  ADVISORY  WRITE 8311 fe:00:6078487 0 EOF\n\
                     1: -> FLOCK  ADVISORY  WRITE 8312 fe:00:6078487 0 EOF\n\
                     2: POSIX  ADVISORY  WRITE 8313 fe:00:6078487 0 EOF\n\
                     3: FLOCK  ADVISORY  WRITE 8314 fe:00:60784 0 EOF\nnonsense\n";
        assert_eq!(holders(locks, 6_078_487).collect::<Vec<_>>(), [8311]);
        assert_eq!(holders(locks, 1).count(), 0);
    }

    #[test]
    fn without_accepted_copies_files_written_after_the_start_of_the_process_are_changed() {
        let began = began(std::process::id()).unwrap();
        // Both figures of /proc are rounded down to a hundredth of a second.
        assert!(began < SystemTime::now() + Duration::from_millis(10));
        let directory = tempfile::tempdir().unwrap();
        // The start time is computed again at each call, and moves by as much as that call is delayed.
        let minute = Duration::from_secs(60);
        for (name, written) in [("ha.cf", began + minute), ("haresources", began - minute)] {
            fs::File::create(directory.path().join(name)).unwrap().set_modified(written).unwrap();
        }
        let paths = Paths {
            config_dir: Some(directory.path().into()),
            state_dir: "/nonexistent".into(),
            run_dir: directory.path().into(),
        };
        assert_eq!(changed_files(&paths, std::process::id()), ["ha.cf"]);
        assert_eq!(pid(directory.path()), None, "nobody holds a lock there");
    }

    #[test]
    fn the_content_of_a_file_decides_whether_it_has_changed_and_not_its_time() {
        let room = tempfile::tempdir().unwrap();
        let paths = Paths {
            config_dir: Some(room.path().into()),
            state_dir: room.path().into(),
            run_dir: "/nonexistent".into(),
        };
        let accepted = accepted::directory(room.path());
        fs::create_dir(&accepted).unwrap();
        for name in ["ha.cf", "haresources", "authkeys"] {
            fs::write(accepted.join(name), name).unwrap();
            fs::write(room.path().join(name), name).unwrap();
        }
        assert_eq!(changed_files(&paths, std::process::id()), [""; 0]);
        fs::write(room.path().join("authkeys"), "restored from a backup").unwrap();
        fs::File::open(room.path().join("authkeys")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(changed_files(&paths, std::process::id()), ["authkeys"]);
    }

    #[test]
    fn files_of_any_age_that_say_something_else_are_not_those_of_the_daemon() {
        let room = tempfile::tempdir().unwrap();
        let paths = Paths {
            config_dir: Some(room.path().into()),
            state_dir: room.path().into(),
            run_dir: "/nonexistent".into(),
        };
        assert_eq!(goes_by_these(&paths), None, "an earlier version says nothing of it");
        fs::create_dir(accepted::directory(room.path())).unwrap();
        for (name, accepted) in [("ha.cf", true), ("haresources", true), ("ha.cf", false)] {
            let directory = if accepted { accepted::directory(room.path()) } else { room.path().into() };
            fs::write(directory.join(name), name).unwrap();
            assert_eq!(goes_by_these(&paths), Some(false));
        }
        fs::write(room.path().join("haresources"), "haresources").unwrap();
        assert_eq!(goes_by_these(&paths), Some(true));
    }
}
