//! Detects whether a control group, including its descendants, has processes.

use crate::process::async_fd;
use rustix::fs::inotify;
use rustix::io::Errno;
use std::path::{Path, PathBuf};
use systole_io::files;

/// The mount points of cgroup v2, in the unified and the hybrid layout.
const TOPS: [&str; 2] = ["sys/fs/cgroup", "sys/fs/cgroup/unified"];
/// systemd's hierarchy under cgroup v1, which has no event for an empty group.
const OLD: &str = "sys/fs/cgroup/systemd";

/// Whether the control group has any process.
pub fn any(root: &Path, group: &str) -> bool {
    let populated = match events(root, group) {
        Some(file) => files::read_text(file)
            .map(|text| text.is_some_and(|text| text.lines().any(|line| line == "populated 1"))),
        None => files::read_text(place(root, OLD, group, "cgroup.procs"))
            .map(|text| text.is_some_and(|text| !text.is_empty())),
    };

    // An unreadable group is not empty, unless it was removed while it was being read.
    populated.unwrap_or_else(|why| Errno::from_io_error(&why.error) != Some(Errno::NODEV))
}

/// Waits until one of the control groups may have lost its last process. cgroup v1 has no event for
/// this, so it goes unnoticed there.
pub async fn wait_until_empty(root: &Path, groups: &[&str]) {
    if groups.is_empty() {
        return std::future::pending().await;
    }
    let files: Vec<PathBuf> = groups
        .iter()
        .filter_map(|group| events(root, group))
        .collect();
    let watch = || {
        let watch = inotify::init(inotify::CreateFlags::CLOEXEC | inotify::CreateFlags::NONBLOCK)?;
        for file in &files {
            inotify::add_watch(
                &watch,
                file,
                inotify::WatchFlags::MODIFY | inotify::WatchFlags::DELETE_SELF,
            )?;
        }
        async_fd::register(watch)
    };
    let watch = watch();
    // A group may have emptied before the watch was added.
    if groups.iter().any(|group| !any(root, group)) {
        return;
    }
    match watch {
        Ok(watch) if !files.is_empty() => drop(watch.readable().await),
        _ => std::future::pending().await,
    }
}

fn events(root: &Path, group: &str) -> Option<PathBuf> {
    TOPS.iter()
        .map(|top| place(root, top, group, "cgroup.events"))
        .find(|file| file.exists())
}

fn place(root: &Path, top: &str, group: &str, file: &str) -> PathBuf {
    root.join(top)
        .join(group.trim_start_matches('/'))
        .join(file)
}

#[cfg(test)]
#[test]
fn an_unreadable_control_group_is_not_empty() -> std::io::Result<()> {
    let root = tempfile::tempdir()?;
    assert!(!any(root.path(), "shop"));
    std::fs::create_dir_all(place(root.path(), OLD, "shop", "cgroup.procs"))?;
    assert!(any(root.path(), "shop"));
    Ok(())
}
