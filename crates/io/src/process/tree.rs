//! Finds and kills the descendants of a process, through /proc.

use super::proc_file;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;

/// Limits the search for descendants, in case one cannot be stopped and keeps forking.
const SCANS_MAX: usize = 8;

/// The fields of /proc/PID/stat that identify a process and its relatives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessStat {
    pub pid: i32,
    pub parent: i32,
    pub group: i32,
    /// The start time in clock ticks since boot, which detects a reused PID.
    pub started: u64,
}

impl ProcessStat {
    /// Reads a process. Returns `None` if it does not exist or is a zombie.
    pub fn of(pid: i32) -> Option<ProcessStat> {
        parse(&proc_file::read(pid, "stat").ok()?)
    }

    /// Lists all running processes that are visible to this one.
    pub fn all() -> Vec<ProcessStat> {
        let Ok(entries) = std::fs::read_dir("/proc") else {
            return Vec::new();
        };
        let pid = |entry: std::fs::DirEntry| entry.file_name().to_str()?.parse().ok();
        entries
            .flatten()
            .filter_map(pid)
            .filter_map(ProcessStat::of)
            .collect()
    }
}

/// Parses /proc/PID/stat. The command name may contain any character, so fields are counted from
/// the last parenthesis.
fn parse(text: &str) -> Option<ProcessStat> {
    let pid = text.split(' ').next()?.parse().ok()?;
    let mut fields = text.get(text.rfind(')')? + 1..)?.split_ascii_whitespace();
    if matches!(fields.next()?, "Z" | "X") {
        return None;
    }
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    let started = fields.nth(16)?.parse().ok()?;
    Some(ProcessStat {
        pid,
        parent,
        group,
        started,
    })
}

/// Returns the PIDs of the children of `leader`, of their children, and so on.
pub fn descendants(leader: i32, all: &[ProcessStat]) -> BTreeSet<i32> {
    let mut found = BTreeSet::from([leader]);
    loop {
        let new = |stat: &&ProcessStat| found.contains(&stat.parent) && !found.contains(&stat.pid);
        let more: Vec<i32> = all.iter().filter(new).map(|stat| stat.pid).collect();
        if more.is_empty() {
            found.remove(&leader);
            return found;
        }
        found.extend(more);
    }
}

/// Kills a process and its descendants. It skips those that have exited or may not be signalled.
pub fn kill(root: Pid) {
    // Stop them first. Otherwise one could fork unnoticed, or react to the death of another.
    let _ = kill_process(root, Signal::STOP);
    let mut stopped = BTreeSet::new();
    for _ in 0..SCANS_MAX {
        let found = descendants(root.as_raw_pid(), &ProcessStat::all());
        if found.is_subset(&stopped) {
            break;
        }
        signal_each(&found, Signal::STOP);
        stopped.extend(found);
    }

    signal_each(&stopped, Signal::KILL);
    let _ = kill_process(root, Signal::KILL);
}

fn signal_each(pids: &BTreeSet<i32>, signal: Signal) {
    for pid in pids.iter().copied().filter_map(Pid::from_raw) {
        let _ = kill_process(pid, signal);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The kernel cuts a long name after 15 bytes, even within a character.
    #[test]
    fn a_process_whose_name_is_not_utf8_is_found() {
        let thread = std::thread::spawn(|| {
            std::fs::write("/proc/thread-self/comm", b"caf\xc3").unwrap();
            let own = std::fs::read_link("/proc/thread-self").unwrap();
            let pid = own.file_name().unwrap().to_str().unwrap().parse().unwrap();
            assert_eq!(ProcessStat::of(pid).unwrap().pid, pid);
        });
        thread.join().unwrap();
    }

    #[test]
    fn a_name_full_of_parentheses_does_not_move_the_fields() {
        let line = "42 (a) S 1) R 7 42 42 0 -1 4194304 1 2 3 4 5 6 7 8 20 0 1 0 98765 1000 1";
        let stat = parse(line).unwrap();
        assert_eq!(
            (stat.pid, stat.parent, stat.group, stat.started),
            (42, 7, 42, 98765)
        );
        assert_eq!(
            parse(&line.replace("R 7", "Z 7")),
            None,
            "a zombie does not live"
        );
    }

    #[test]
    fn descendants_are_followed_over_generations() {
        let stat = |pid, parent| ProcessStat {
            pid,
            parent,
            group: pid,
            started: 1,
        };
        let all = [stat(5, 4), stat(3, 2), stat(4, 3), stat(9, 1)];
        assert_eq!(descendants(2, &all), BTreeSet::from([3, 4, 5]));
    }
}
