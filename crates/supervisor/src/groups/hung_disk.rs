//! Decides when a hung disk holds up the recovery of a failed group.

use super::state::{GroupHandle, ServiceRole};
use super::supervisor::Supervisor;
use std::collections::BTreeMap;
use std::time::Duration;
use systole_config::Resource;
use systole_types::{GroupId, Input, Moment};

/// Longer than the freeze of a snapshot, and the pauses of a busy disk.
const HUNG_AFTER: Duration = Duration::from_secs(12);
/// The driver of a database has waited that long before it reports a hang.
const DATABASE_HUNG_AFTER: Duration = Duration::from_secs(4);

/// A thread of the group's services that sleeps in the kernel, where no signal reaches it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlockedThread {
    pub id: u32,
    /// A disk that is only slow wakes the thread from time to time.
    pub context_switches: u64,
    pub program: String,
}

/// Watches the recovery of a failed group.
///
/// The driver calls [`observe`](Self::observe) every [`PERIOD`](Self::PERIOD), for as long as
/// [`Supervisor::disk_monitor`] returns a monitor.
#[derive(Debug, Clone)]
pub struct DiskMonitor {
    group: GroupId,
    limit: Duration,
    blocked_since: BTreeMap<BlockedThread, Moment>,
}

impl DiskMonitor {
    /// The pause between two observations.
    pub const PERIOD: Duration = Duration::from_millis(500);

    /// Returns the report for the core, if one of the threads has not run for too long.
    pub fn observe(&mut self, now: Moment, blocked: Vec<BlockedThread>) -> Option<Input> {
        let before = std::mem::take(&mut self.blocked_since);
        for thread in blocked {
            let since = before.get(&thread).copied().unwrap_or(now);
            self.blocked_since.insert(thread, since);
        }

        let mut threads = self.blocked_since.iter();
        let (hung, _) = threads.find(|(_, since)| now.since(**since) >= self.limit)?;
        let why = format!(
            "{} waits for a disk that hangs; check this node's storage",
            hung.program
        );
        let group = self.group;
        Some(Input::DiskHangs { group, why })
    }
}

impl Supervisor {
    /// Returns a new monitor if the group has yet to recover from a failure, and could be left behind.
    /// The driver asks before and after each job, and keeps the monitor that it already runs.
    pub fn disk_monitor(&self, handle: GroupHandle, now: Moment) -> Option<DiskMonitor> {
        let group = self.group(handle);
        let (index, _) = group.unrecovered_member()?;
        let must_stop = group.definition.resources.iter().any(must_stop_first)
            || self.removed_part(handle).is_some();
        if must_stop || !self.may_act(handle, now) {
            return None;
        }

        let limit = match self.service(handle.member(index))?.role {
            ServiceRole::Database => DATABASE_HUNG_AFTER,
            _ => HUNG_AFTER,
        };
        Some(DiskMonitor {
            group: group.definition.id,
            limit,
            blocked_since: BTreeMap::new(),
        })
    }
}

/// Returns whether writes that complete after the hang could reach the peer's data.
fn must_stop_first(resource: &Resource) -> bool {
    resource.is_disk() || resource.keeps_data() && resource.replica_script.is_none()
}

#[cfg(test)]
#[test]
fn disk_that_wakes_its_threads_is_slow_and_not_hung() {
    let mut monitor = DiskMonitor {
        group: GroupId(1),
        limit: HUNG_AFTER,
        blocked_since: BTreeMap::new(),
    };
    let first_report = (0..100).find(|second| {
        let thread = BlockedThread {
            id: 7,
            context_switches: second.min(&50) / 10,
            program: "nginx".to_owned(),
        };
        monitor
            .observe(Moment::from_ms(second * 1000), vec![thread])
            .is_some()
    });
    assert_eq!(first_report, Some(62));
}
