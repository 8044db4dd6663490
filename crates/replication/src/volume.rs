//! Decides what may be overwritten on the disk of a replicated volume.

pub mod disks;

use crate::history::Relation;
use crate::rejoin::SafeToDiscard;

/// A volume with less than this percentage of its space or inodes free is nearly full.
pub const VOLUME_FREE_PERCENT_MIN: u64 = 5;

/// What a backing device holds before the setup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskContent {
    /// It has no signature, and only zeros wherever it was read.
    Blank,
    /// It has data without a signature.
    Unknown,
    /// It has a file system, a partition table or the like, of this type.
    Signature(String),
    /// This node has set it up for this volume.
    OwnVolume,
    /// It has a volume of this name, from before the node was reinstalled.
    EarlierVolume,
}

/// What the setup does with a backing device.
#[derive(Debug, PartialEq, Eq)]
pub enum DiskPlan {
    Erase(SafeToDiscard),
    Keep,
    AskToErase,
    /// The data may be the only copy, or long outdated.
    AskToKeep,
    /// A question would not do, because a mistyped name is confirmed as quickly as it is typed.
    Refuse(String),
}

/// Plans the setup of a device. `is_confirmed` is the administrator's answer to the plan's question.
pub fn plan_disk(content: &DiskContent, is_confirmed: bool) -> DiskPlan {
    match (content, is_confirmed) {
        (DiskContent::Signature(kind), _) => DiskPlan::Refuse(kind.clone()),
        (DiskContent::Blank, _) | (DiskContent::Unknown, true) => {
            DiskPlan::Erase(SafeToDiscard(()))
        }
        (DiskContent::Unknown, false) => DiskPlan::AskToErase,
        (DiskContent::OwnVolume, _) | (DiskContent::EarlierVolume, true) => DiskPlan::Keep,
        (DiskContent::EarlierVolume, false) => DiskPlan::AskToKeep,
    }
}

/// What a node knows when it has connected to its peer during the setup.
#[derive(Debug, Clone, Copy)]
pub struct FirstContact {
    /// The site's directories are on this node.
    pub has_originals: bool,
    /// This node's disk has never held data.
    pub is_new: bool,
    pub peer_has_data: bool,
    /// An interrupted setup has found both disks empty, and has not finished the file system.
    pub was_formatting: bool,
}

/// Allows a new file system only if neither node has one. A reinstalled home node looks like the first
/// node of a new pair, and must not replace its peer's data.
pub fn may_format(contact: FirstContact) -> Option<SafeToDiscard> {
    let both_are_empty = contact.is_new && !contact.peer_has_data;
    (contact.has_originals && (both_are_empty || contact.was_formatting))
        .then_some(SafeToDiscard(()))
}

/// What a standby knows when it cannot simply connect to its peer.
#[derive(Debug, Clone, Copy)]
pub struct RefusedDisk {
    /// The result of comparing the histories. If they are continuous, DRBD has found a split brain.
    pub relation: Relation,
    /// No resync has begun to overwrite the disk.
    pub is_whole: bool,
    /// Its newest writes came from the peer, and so were all confirmed.
    pub is_follower: bool,
    /// The peer was promoted although this node may have had the write grant.
    pub is_overridden: bool,
}

/// How such a disk becomes a replica again.
#[derive(Debug, PartialEq, Eq)]
pub enum RejoinPlan {
    /// Replace the blocks that either node has changed.
    Resync(SafeToDiscard),
    /// Replace every block.
    Copy(SafeToDiscard),
    SaveAndCopy,
}

/// Discards unsaved only an ancestor of the peer's copy, and the writes that waited for a write grant.
pub fn plan_rejoin(disk: RefusedDisk) -> RejoinPlan {
    let may_have_commits = disk.is_follower || disk.is_overridden;
    match disk.relation {
        Relation::RolledBack => RejoinPlan::Copy(SafeToDiscard(())),
        Relation::Continuous if !(disk.is_whole && may_have_commits) => {
            RejoinPlan::Resync(SafeToDiscard(()))
        }
        Relation::Continuous | Relation::PeerRolledBack | Relation::Forked => {
            RejoinPlan::SaveAndCopy
        }
    }
}

/// Why all blocks of a standby would be replaced, although it may have commits of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replacement {
    /// The plan is [`RejoinPlan::SaveAndCopy`].
    Diverged { are_files_saved: bool },
    /// The administrator asks for a new copy.
    Rebuild { has_complete_primary: bool },
}

/// Allows a replacement if every committed write exists elsewhere.
pub fn may_replace(reason: Replacement) -> Option<SafeToDiscard> {
    let exists_elsewhere = match reason {
        Replacement::Diverged { are_files_saved } => are_files_saved,
        Replacement::Rebuild {
            has_complete_primary,
        } => has_complete_primary,
    };
    exists_elsewhere.then_some(SafeToDiscard(()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blank_disk_is_erased_unasked_and_a_recognised_one_never() {
        let erased = |content| {
            [false, true].map(|answer| matches!(plan_disk(&content, answer), DiskPlan::Erase(_)))
        };
        assert_eq!(erased(DiskContent::Blank), [true, true]);
        assert_eq!(erased(DiskContent::Unknown), [false, true]);
        assert_eq!(erased(DiskContent::Signature("gpt".into())), [false; 2]);
        assert_eq!(erased(DiskContent::OwnVolume), [false; 2]);
        assert_eq!(erased(DiskContent::EarlierVolume), [false; 2]);
    }

    /// Two nodes that run the setup, crash in it, and are reinstalled. Node 0 has the originals.
    #[derive(Debug, Clone, Copy, Default)]
    struct Pair {
        is_valid: [bool; 2],
        has_files: [bool; 2],
        is_formatting: [bool; 2],
    }

    impl Pair {
        fn set_up(mut self, node: usize, crashes: bool) -> Pair {
            let contact = FirstContact {
                has_originals: node == 0,
                is_new: !self.is_valid[node],
                peer_has_data: self.is_valid[1 - node],
                was_formatting: self.is_formatting[node],
            };
            if may_format(contact).is_some() {
                assert_eq!(self.has_files, [false; 2], "formatted: {self:?}");
                self.is_formatting[node] = crashes;
                self.has_files = [!crashes; 2];
                self.is_valid = [true; 2];
            } else if !crashes {
                self.has_files = [self.has_files.contains(&true); 2];
                self.is_valid = [self.is_valid.contains(&true); 2];
            }
            self
        }

        fn reinstall(mut self, node: usize) -> Pair {
            self.is_valid[node] = false;
            self.has_files[node] = false;
            self.is_formatting[node] = false;
            self
        }

        fn explore(self, depth: u8) {
            for node in (0..2).filter(|_| depth > 0) {
                self.set_up(node, false).explore(depth - 1);
                self.set_up(node, true).explore(depth - 1);
                self.reinstall(node).explore(depth - 1);
            }
        }
    }

    #[test]
    fn no_order_of_setups_crashes_and_reinstallations_formats_a_volume_with_files() {
        Pair::default().explore(6);
        let resumed = Pair::default().set_up(0, true).set_up(0, false);
        assert_eq!(resumed.has_files, [true; 2]);
    }

    #[test]
    fn a_rejoin_saves_whatever_may_have_been_confirmed() {
        use RejoinPlan::{Copy, Resync, SaveAndCopy};
        use Relation::{Continuous, Forked, PeerRolledBack, RolledBack};
        for (relation, is_whole, is_follower, is_overridden, expected) in [
            (Continuous, true, false, false, Resync(SafeToDiscard(()))),
            (Continuous, false, true, true, Resync(SafeToDiscard(()))),
            (Continuous, true, true, false, SaveAndCopy),
            (Continuous, true, false, true, SaveAndCopy),
            (RolledBack, true, true, true, Copy(SafeToDiscard(()))),
            (PeerRolledBack, true, false, false, SaveAndCopy),
            (Forked, true, false, false, SaveAndCopy),
        ] {
            let disk = RefusedDisk {
                relation,
                is_whole,
                is_follower,
                is_overridden,
            };
            assert_eq!(plan_rejoin(disk), expected, "{disk:?}");
        }
    }

    #[test]
    fn the_only_copy_of_a_committed_write_is_not_replaced() {
        let forced = |are_files_saved| Replacement::Diverged { are_files_saved };
        let rebuild = |has_complete_primary| Replacement::Rebuild {
            has_complete_primary,
        };
        let allowed = [forced(false), forced(true), rebuild(false), rebuild(true)]
            .map(|reason| may_replace(reason).is_some());
        assert_eq!(allowed, [false, true, false, true]);
    }
}
