//! Finds the running daemon by the lock that its heart process holds. Unlike a PID file, the lock
//! cannot be stale, and unlike the control socket, it works while the daemon is unresponsive.

use super::processes::ProcessStat;
use super::{heart_lock, host_facts};
use crate::paths::Paths;
use crate::state::accepted;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};
use systole_io::files;

/// The clock ticks per second in /proc (`USER_HZ`), which is part of the kernel's ABI.
const TICKS: u64 = 100;

/// Returns the PID of the heart process that holds the lock in `run_dir`.
pub fn pid(run_dir: &Path) -> Option<u32> {
    heart_lock::holder(run_dir)
}

/// Returns the local node name, determined as the daemon does.
pub fn node(paths: &Paths) -> String {
    let named = host_facts::host_name_facts(&paths.config());
    named.nodeinfo.unwrap_or(named.uname).to_lowercase()
}

/// Returns the configuration files that differ from those the daemon `pid` is using. Modification
/// times are only a fallback for when the daemon's saved copy is missing or unreadable, because a
/// process's start time is accurate to only 10 ms.
pub fn changed_files(paths: &Paths, pid: u32) -> Vec<&'static str> {
    let directory = paths.config();
    let accepted = accepted::directory(&paths.state_dir);
    let is_newer = |name: &str| {
        let written = fs::metadata(directory.join(name)).and_then(|file| file.modified());
        written
            .ok()
            .zip(began(pid))
            .is_some_and(|(written, began)| written > began)
    };
    let is_changed = |name: &&str| match fs::read(accepted.join(name)) {
        Ok(in_force) => fs::read(directory.join(name)).ok() != Some(in_force),
        Err(_) => is_newer(name),
    };
    ["ha.cf", "haresources", "authkeys"]
        .into_iter()
        .filter(is_changed)
        .collect()
}

/// Returns whether the daemon is using the current ha.cf and haresources. Compares contents,
/// because a copied file may keep an old timestamp. Returns `None` if the daemon saved no copy
/// (older versions), or this user cannot read it.
pub fn uses_current_configuration(paths: &Paths) -> Option<bool> {
    let accepted = accepted::directory(&paths.state_dir);
    if !files::exists(accepted.join("ha.cf")).ok()? {
        return None;
    }

    for name in ["ha.cf", "haresources"] {
        let in_use = files::read(accepted.join(name)).ok()?;
        if !files::read(paths.config().join(name)).is_ok_and(|current| current == in_use) {
            return Some(false);
        }
    }
    Some(true)
}

/// Returns the wall-clock start time of a process, accurate to 10 ms.
fn began(pid: u32) -> Option<SystemTime> {
    let ticks = ProcessStat::of(i32::try_from(pid).ok()?)?.started;
    let since_boot = Duration::from_millis(ticks.saturating_mul(1000) / TICKS);
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    let uptime = Duration::try_from_secs_f64(uptime.split(' ').next()?.parse().ok()?).ok()?;
    SystemTime::now().checked_sub(uptime.saturating_sub(since_boot))
}

/// Returns whether the process is stopped by a signal or a debugger.
pub fn is_stopped(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(')')
        .is_some_and(|(_, rest)| rest.trim_start().starts_with(['T', 't']))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn without_accepted_copies_files_written_after_the_start_of_the_process_are_changed() {
        let began = began(std::process::id()).unwrap();
        // /proc rounds both the uptime and the process's start time down to a hundredth of a
        // second.
        assert!(began < SystemTime::now() + Duration::from_millis(10));
        let directory = tempfile::tempdir().unwrap();
        // Use a wide margin: each call recomputes the process's start time, and a delay during the
        // call shifts the result.
        let minute = Duration::from_secs(60);
        for (name, written) in [("ha.cf", began + minute), ("haresources", began - minute)] {
            fs::File::create(directory.path().join(name))
                .unwrap()
                .set_modified(written)
                .unwrap();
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
        let root = tempfile::tempdir().unwrap();
        let paths = Paths {
            config_dir: Some(root.path().into()),
            state_dir: root.path().into(),
            run_dir: "/nonexistent".into(),
        };
        let accepted = accepted::directory(root.path());
        fs::create_dir(&accepted).unwrap();
        for name in ["ha.cf", "haresources", "authkeys"] {
            fs::write(accepted.join(name), name).unwrap();
            fs::write(root.path().join(name), name).unwrap();
        }
        assert_eq!(changed_files(&paths, std::process::id()), [""; 0]);
        fs::write(root.path().join("authkeys"), "restored from a backup").unwrap();
        fs::File::open(root.path().join("authkeys"))
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
        assert_eq!(changed_files(&paths, std::process::id()), ["authkeys"]);
    }

    #[test]
    fn changed_content_is_detected_regardless_of_file_age() {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths {
            config_dir: Some(root.path().into()),
            state_dir: root.path().into(),
            run_dir: "/nonexistent".into(),
        };
        assert_eq!(
            uses_current_configuration(&paths),
            None,
            "an earlier version says nothing of it"
        );
        fs::create_dir(accepted::directory(root.path())).unwrap();
        for (name, accepted) in [("ha.cf", true), ("haresources", true), ("ha.cf", false)] {
            let directory = if accepted {
                accepted::directory(root.path())
            } else {
                root.path().into()
            };
            fs::write(directory.join(name), name).unwrap();
            assert_eq!(uses_current_configuration(&paths), Some(false));
        }
        fs::write(root.path().join("haresources"), "haresources").unwrap();
        assert_eq!(uses_current_configuration(&paths), Some(true));
    }
}
