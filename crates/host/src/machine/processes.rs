//! Inspects and signals process trees through /proc: process groups, descendants, and processes
//! that an agent left running.

use rustix::process::{Pid, Signal};
use std::collections::{BTreeMap, BTreeSet};
use systole_io::process::credentials::Credentials;
pub use systole_io::process::tree::ProcessStat;
use systole_io::process::tree::descendants;

/// The present time on the clock of [`ProcessStat::started`], which has 100 ticks a second.
pub fn ticks_now() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    std::time::Duration::try_from(now).map_or(0, |now| systole_protocol::time::ms(now) / 10)
}

/// Returns the real user of a process.
pub fn owner(pid: i32) -> Option<u32> {
    Some(Credentials::read(format!("/proc/{pid}/status"))?.user)
}

/// Returns whether a process belongs to root or to the caller.
pub fn has_trusted_owner(pid: i32) -> bool {
    owner(pid).is_some_and(|uid| uid == 0 || uid == rustix::process::geteuid().as_raw())
}

/// Returns the system's services that contain a process, given its /proc/PID/cgroup. Users name
/// the units below their own `user@UID.service` freely, so those are left out.
pub fn system_units(cgroup: &str) -> Vec<&str> {
    let mut units = Vec::new();
    for hierarchy in cgroup.lines() {
        let parts = hierarchy.split('/');
        let of_system = parts.take_while(|part| !part.starts_with("user@"));
        units.extend(of_system.filter(|part| part.ends_with(".service")));
    }
    units
}

/// Signals a whole process group and all descendants of its leader, also those that left the group.
pub fn signal(leader: Pid, signal: Signal) {
    let family = descendants(leader.as_raw_pid(), &ProcessStat::all());
    // Signal the group first: a shell whose child died first would continue with its next command.
    let _ = rustix::process::kill_process_group(leader, signal);
    for pid in family.into_iter().filter_map(Pid::from_raw) {
        let _ = rustix::process::kill_process(pid, signal);
    }
}

/// The surviving members of a process group whose leader has exited.
#[derive(Debug, Clone)]
pub struct LeftoverGroup {
    group: Pid,
    members: Vec<ProcessStat>,
}

impl LeftoverGroup {
    /// Records the group's current members. Returns `None` if it has none.
    pub fn find(group: Pid) -> Option<LeftoverGroup> {
        // Do the cheap test first, because most agents leave nothing running.
        rustix::process::test_kill_process_group(group).ok()?;
        let in_group = |stat: &ProcessStat| stat.group == group.as_raw_pid();
        let members: Vec<ProcessStat> = ProcessStat::all().into_iter().filter(in_group).collect();
        (!members.is_empty()).then_some(LeftoverGroup { group, members })
    }

    /// Returns whether a recorded member is still in the group. If so, the group ID cannot have
    /// been reused.
    pub fn is_alive(&self) -> bool {
        let same = |seen: &ProcessStat| {
            ProcessStat::of(seen.pid)
                .is_some_and(|now| now.started == seen.started && now.group == seen.group)
        };
        self.members.iter().any(same)
    }

    /// Signals the group, unless it is gone.
    pub fn signal(&self, signal: Signal) {
        if self.is_alive() {
            let _ = rustix::process::kill_process_group(self.group, signal);
        }
    }
}

/// Returns the PID and start time of every running process.
pub fn process_snapshot() -> BTreeSet<(i32, u64)> {
    ProcessStat::all()
        .into_iter()
        .map(|stat| (stat.pid, stat.started))
        .collect()
}

/// Returns the unit on whose behalf systemd has started a process, given its /proc/PID/cgroup. Until
/// systemd has moved a new process to its service, that is systemd's own `init.scope`.
fn managing_unit(cgroup: &str) -> Option<&str> {
    cgroup
        .lines()
        .filter_map(|line| line.rsplit('/').next())
        .find(|name| name.ends_with(".service") || *name == "init.scope")
}

/// The processes that a start script may have left running. A daemon detaches from its script, so
/// this includes every new process that was reparented to init, unless it belongs to another
/// systemd unit.
#[derive(Debug, Default)]
pub struct OrphanProcesses {
    living: Vec<ProcessStat>,
    /// True if the initial scan found at least one orphaned process.
    pub any: bool,
}

impl OrphanProcesses {
    /// Finds the orphans that are not in `before`, the snapshot from before the start. `may_be`
    /// decides whether a systemd unit could belong to the script.
    pub fn since(before: &BTreeSet<(i32, u64)>, may_be: impl Fn(&str) -> bool) -> OrphanProcesses {
        let is_new = |stat: &ProcessStat| !before.contains(&(stat.pid, stat.started));
        let new: BTreeMap<i32, ProcessStat> = ProcessStat::all()
            .into_iter()
            .filter(is_new)
            .map(|stat| (stat.pid, stat))
            .collect();
        let is_orphan = |stat: &&ProcessStat| {
            let mut first = stat.parent;
            while let Some(parent) = new.get(&first) {
                first = parent.parent;
            }
            first <= 1
        };
        let own = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let counts = |stat: &&ProcessStat| {
            let group =
                std::fs::read_to_string(format!("/proc/{}/cgroup", stat.pid)).unwrap_or_default();
            group == own || managing_unit(&group).is_none_or(&may_be)
        };
        let living: Vec<ProcessStat> = new
            .values()
            .filter(is_orphan)
            .filter(counts)
            .copied()
            .collect();
        OrphanProcesses {
            any: !living.is_empty(),
            living,
        }
    }

    /// Updates the list, and returns whether any orphan or one of its children is still running.
    pub fn live(&mut self) -> bool {
        let known: BTreeSet<i32> = self.living.iter().map(|stat| stat.pid).collect();
        let same = |stat: &ProcessStat| {
            self.living
                .iter()
                .any(|seen| (seen.pid, seen.started) == (stat.pid, stat.started))
        };
        let all = ProcessStat::all().into_iter();
        self.living = all
            .filter(|stat| {
                same(stat) || known.contains(&stat.parent) || known.contains(&stat.group)
            })
            .collect();
        !self.living.is_empty()
    }
}

#[cfg(test)]
#[test]
fn a_process_that_systemd_has_just_forked_is_not_a_daemon_of_a_script() {
    assert_eq!(managing_unit("0::/init.scope\n"), Some("init.scope"));
    assert_eq!(
        managing_unit("2:cpu:/\n1:name=systemd:/system.slice/mariadb.service\n"),
        Some("mariadb.service")
    );
    // A script that uses `su` leaves its daemon in a session.
    assert_eq!(managing_unit("0::/user.slice/session-3.scope\n"), None);
}
