//! Writes to the state directory, on disks that may be full, unreadable, hung or flaky. See
//! machine.rs for damaged files.

use crate::clock::{MS, SECOND};
use crate::node::{DiskFaultCounts, SimDisk};
use crate::world::{ScheduledEvent, SimWorld};
use std::collections::BTreeSet;
use std::mem::discriminant;
use systole_types::grant::GrantRecord;
use systole_types::overrides::OverrideSet;
use systole_types::{Generation, GroupId, Input, NodeName, QuorumRecord, Sequence};

/// The duration of a small write and its sync.
const WRITE_NS: u64 = 3 * MS;
/// The delay before a failed write is retried.
const RETRY_NS: u64 = 30 * SECOND;

/// A value that is being written to disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PendingWrite {
    Own(Generation),
    Rule(QuorumRecord),
    Overrides(OverrideSet),
    Grants(Vec<(GroupId, GrantRecord)>),
    Peer(NodeName, (Generation, Sequence, BTreeSet<GroupId>)),
}

impl PendingWrite {
    /// Returns whether a later write makes this one obsolete. The counters never go back anyway.
    fn is_replaceable(&self) -> bool {
        !matches!(self, PendingWrite::Own(_) | PendingWrite::Peer(..))
    }

    fn is_of_same_file(&self, other: &PendingWrite) -> bool {
        discriminant(self) == discriminant(other)
    }
}

impl SimWorld {
    /// Starts a write. If the power fails or the hands process dies first, the old content remains.
    pub(crate) fn begin_write(&mut self, index: usize, write: PendingWrite) {
        let node = &self.nodes[index];
        if node.hands_up {
            let hands_incarnation = node.hands_incarnation;
            let node = &mut self.nodes[index];
            node.pending_writes += 1;
            if write.is_replaceable() {
                node.newest_writes
                    .retain(|earlier| !write.is_of_same_file(earlier));
                node.newest_writes.push(write.clone());
            }
            self.push(
                self.now + WRITE_NS,
                ScheduledEvent::WriteEnds {
                    node: index,
                    hands_life: hands_incarnation,
                    kept: write,
                    is_retry: false,
                },
            );
        } else if matches!(write, PendingWrite::Own(_)) {
            self.nodes[index].generation_unsaved = true;
        }
    }

    /// Completes a write, or schedules a retry if it fails.
    pub(crate) fn finish_write(
        &mut self,
        index: usize,
        hands_incarnation: u64,
        write: PendingWrite,
        is_retry: bool,
    ) {
        let node = &mut self.nodes[index];
        if node.hands_incarnation != hands_incarnation {
            return;
        }
        // The daemon retries only the newest content of a file.
        let is_newer = |newest: &PendingWrite| newest.is_of_same_file(&write) && *newest != write;
        if is_retry && node.newest_writes.iter().any(is_newer) {
            node.pending_writes = node.pending_writes.saturating_sub(1);
            return;
        }

        let faults = &mut node.disk_faults;
        let fails = faults.full > 0 || faults.unreadable > 0 || faults.sync_fails > 0;
        if fails || faults.hangs > 0 {
            faults.sync_fails = faults
                .sync_fails
                .saturating_sub(u32::from(faults.hangs == 0));
            let pause = if faults.hangs > 0
                || matches!(write, PendingWrite::Rule(_) | PendingWrite::Grants(_))
            {
                SECOND
            } else {
                RETRY_NS
            };
            return self.push(
                self.now + pause,
                ScheduledEvent::WriteEnds {
                    node: index,
                    hands_life: hands_incarnation,
                    kept: write,
                    is_retry: true,
                },
            );
        }
        node.pending_writes = node.pending_writes.saturating_sub(1);
        match write {
            PendingWrite::Own(generation) => {
                node.disk.generation = node.disk.generation.max(generation.0);
                node.generation_unsaved = false;
                node.disk_faults.unwritten = false;
            }
            PendingWrite::Rule(agreed) => {
                node.disk.quorum_record = Some(agreed);
                self.witness.damaged_records.remove(&index);
                self.input(index, Input::RuleWritten { agreed });
            }
            PendingWrite::Overrides(overrides) => {
                node.disk.overrides = overrides.clone();
                self.input(index, Input::OverridesWritten { overrides });
            }
            PendingWrite::Grants(records) => {
                node.disk.grants = records.iter().copied().collect();
                self.input(index, Input::GrantsWritten { records });
            }
            PendingWrite::Peer(name, received) => {
                let known = node.disk.peers.entry(name).or_default();
                if (received.0, received.1) >= (known.0, known.1) {
                    *known = received;
                }
            }
        }
    }

    /// Chooses a starting node's generation (start counter) as the daemon does: above the last one,
    /// and not below the wall clock. Returns the state that the node starts with, even if it could
    /// not be saved.
    pub(crate) fn next_incarnation(&mut self, index: usize) -> SimDisk {
        let wall = self.wall_s(index);
        let node = &mut self.nodes[index];
        let faults = &mut node.disk_faults;
        let fails = faults.full > 0 || faults.unreadable > 0;
        let mut known = node.disk.clone();
        if faults.unreadable > 0 {
            // A node that cannot read its disk starts with empty state and a new identity.
            known = SimDisk {
                identity: known.identity.wrapping_add(16),
                ..SimDisk::default()
            };
        }
        known.generation = known.generation.saturating_add(1).max(wall);
        // If the last generation (start counter) was not saved or cannot be read, the node may use
        // the same number again.
        let forgets = faults.unwritten || faults.unreadable > 0;
        faults.unwritten = fails;
        if !fails {
            node.disk.generation = known.generation;
        }
        // The node agrees on a rule without the record that it cannot read. If it cannot replace that
        // record either, its next start is like one from a backup.
        let hides_record = |stored: QuorumRecord| stored.number != QuorumRecord::UNKNOWN.number;
        if faults.unreadable > 0 && node.disk.quorum_record.is_some_and(hides_record) {
            self.witness.damaged_records.insert(index);
        }
        if faults.unreadable > 0 || self.witness.damaged_records.contains(&index) {
            self.witness.misled_at = Some(self.now);
        }
        if faults.unreadable > 0 {
            self.forget_grants(index);
        }
        if forgets {
            self.oracle.forgets(index, self.now);
        }
        known
    }

    pub(crate) fn repair_disk_and_key(&mut self, index: usize) {
        let unwritten = self.nodes[index].disk_faults.unwritten;
        self.nodes[index].disk_faults = DiskFaultCounts {
            unwritten,
            ..DiskFaultCounts::default()
        };
        while self.nodes[index].wrong_key > 0 {
            self.change_key(index, false);
        }
    }
}
