//! Writes to the state directory, on disks that may be full, unreadable, hung or flaky. See machine.rs for damaged
//! files.

use crate::clock::{MS, SECOND};
use crate::node::{Disk, DiskManners};
use crate::world::{Happening, World};
use std::collections::BTreeSet;
use systole_core::right::Record;
use systole_core::{Agreed, Generation, GroupId, Input, NodeName, Sequence};

/// The duration of a small write and its sync.
const WRITE_NS: u64 = 3 * MS;
/// The delay before a failed write is retried.
const AGAIN_NS: u64 = 30 * SECOND;

/// A value that is being written to disk.
#[derive(Debug, Clone)]
pub(crate) enum Kept {
    Own(Generation),
    Rule(Agreed),
    Rights(Vec<(GroupId, Record)>),
    Peer(NodeName, (Generation, Sequence, BTreeSet<GroupId>)),
}

impl World {
    /// Starts a write. If the power fails or the hands process dies first, the old content remains.
    pub(crate) fn begin_keeping(&mut self, index: usize, kept: Kept) {
        let node = &self.nodes[index];
        if node.hands_up {
            let hands_life = node.hands_life;
            self.nodes[index].keeping += 1;
            self.push(self.now + WRITE_NS, Happening::Kept { node: index, hands_life, kept });
        } else if matches!(kept, Kept::Own(_)) {
            self.nodes[index].unkept = true;
        }
    }

    /// Completes a write, or schedules a retry if it fails.
    pub(crate) fn kept(&mut self, index: usize, hands_life: u64, kept: Kept) {
        let node = &mut self.nodes[index];
        if node.hands_life != hands_life {
            return;
        }
        let manners = &mut node.disk_manners;
        let fails = manners.full > 0 || manners.unreadable > 0 || manners.sync_fails > 0;
        if fails || manners.hangs > 0 {
            manners.sync_fails = manners.sync_fails.saturating_sub(u32::from(manners.hangs == 0));
            let pause =
                if manners.hangs > 0 || matches!(kept, Kept::Rule(_) | Kept::Rights(_)) { SECOND } else { AGAIN_NS };
            return self.push(self.now + pause, Happening::Kept { node: index, hands_life, kept });
        }
        node.keeping = node.keeping.saturating_sub(1);
        match kept {
            Kept::Own(generation) => {
                node.disk.generation = node.disk.generation.max(generation.0);
                node.unkept = false;
                node.disk_manners.unwritten = false;
            }
            Kept::Rule(agreed) => {
                node.disk.agreed = Some(agreed);
                self.input(index, Input::RuleWritten { agreed });
            }
            Kept::Rights(records) => {
                node.disk.rights = records.iter().copied().collect();
                self.input(index, Input::RightsWritten { records });
            }
            Kept::Peer(name, heard) => {
                let known = node.disk.peers.entry(name).or_default();
                if (heard.0, heard.1) >= (known.0, known.1) {
                    *known = heard;
                }
            }
        }
    }

    /// Chooses the generation at start-up as the daemon does: above the last one, and not below the wall clock. Returns
    /// the state that the node starts with, even if it could not be persisted.
    pub(crate) fn next_life(&mut self, index: usize) -> Disk {
        let wall = self.wall_s(index);
        let node = &mut self.nodes[index];
        let manners = &mut node.disk_manners;
        let fails = manners.full > 0 || manners.unreadable > 0;
        let mut known = node.disk.clone();
        if manners.unreadable > 0 {
            // A node that can read nothing of its disk is a new node.
            known = Disk { identity: known.identity.wrapping_add(16), ..Disk::default() };
        }
        known.generation = known.generation.saturating_add(1).max(wall);
        // A generation that was never persisted may be reused.
        let forgets = manners.unwritten || manners.unreadable > 0;
        manners.unwritten = fails;
        if !fails {
            node.disk.generation = known.generation;
        }
        if manners.unreadable > 0 {
            self.witness.misled = true;
            self.forget_rights(index);
        }
        if forgets {
            self.oracle.forgets(index, self.now);
        }
        known
    }

    pub(crate) fn mend_disk_and_key(&mut self, index: usize) {
        let unwritten = self.nodes[index].disk_manners.unwritten;
        self.nodes[index].disk_manners = DiskManners { unwritten, ..DiskManners::default() };
        while self.nodes[index].wrong_key > 0 {
            self.change_key(index, false);
        }
    }
}
