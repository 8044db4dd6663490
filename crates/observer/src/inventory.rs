//! Remembers what the services of each group use on its active node, and how this node differs
//! (decision 57).

pub mod item;
mod mounts;
mod setup;
mod started;

pub use item::{GroupInventory, ServiceInventory};
pub use mounts::PeerMounts;
pub use setup::{FileStamps, NodeSetup};

use crate::Observer;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use systole_protocol::health::notes::{ClusterNotes, UnverifiedKind};
use systole_protocol::health::readiness::is_standby;
use systole_protocol::text::clean;
use systole_types::{ClusterStatus, GroupId, NodeName, NodeState};

/// The most differences of one group that are named. They must fit a datagram.
pub const DIFFERENCES_MAX: usize = 6;
const DIFFERENCE_BYTES: usize = 115;

/// The results of the comparisons for one group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Comparisons {
    /// The last inventory of a peer.
    received: Option<GroupInventory>,
    by_standby: BTreeMap<NodeName, Differences>,
    /// The private files that differed in the last comparison.
    private_differences: Vec<String>,
    /// Whether this node has changed since the group ran here.
    has_changed: bool,
    /// The configuration files in the newest inventory of any node, and their last state here.
    files: BTreeSet<PathBuf>,
    stamps: FileStamps,
}

/// What a standby has found different from the active node of that time.
#[derive(Debug, Clone)]
struct Differences {
    active: NodeName,
    items: Vec<String>,
}

impl Comparisons {
    /// Returns whether any file has changed since the last call.
    pub(crate) fn replace_stamps(&mut self, stamps: FileStamps) -> bool {
        let before = std::mem::replace(&mut self.stamps, stamps);
        before
            .iter()
            .any(|(file, old)| self.stamps.get(file).is_some_and(|new| new != old))
    }

    /// Forgets the differences, which may concern a service that an edit has removed.
    pub(crate) fn follow_edit(&mut self) {
        self.by_standby.clear();
        self.private_differences.clear();
    }
}

impl Observer {
    /// Handles the inventory of a group that runs on `from`.
    pub fn receive_inventory(&mut self, from: NodeName, group: GroupId, inventory: GroupInventory) {
        let Some(comparisons) = self.comparisons.get_mut(&group) else {
            return;
        };
        let mounts = inventory.mounts();
        comparisons.files = inventory.configuration_files();
        comparisons.received = Some(inventory);
        self.expect_mounts(from, group, mounts);
    }

    /// Records the inventory of a group that runs here.
    pub fn record_own_inventory(&mut self, group: GroupId, inventory: &GroupInventory) {
        self.record_active_setup(group, Some(NodeSetup::of_inventory(inventory)));
        if let Some(comparisons) = self.comparisons.get_mut(&group) {
            comparisons.files = inventory.configuration_files();
        }
    }

    /// Returns the files whose change outdates the checks of a group, or `None` if it has no inventory.
    pub fn examined_files(&self, group: GroupId) -> Option<&BTreeSet<PathBuf>> {
        Some(&self.comparisons.get(&group)?.files)
    }

    /// Returns the last inventory that a peer has sent to this daemon.
    pub fn peer_inventory(&self, group: GroupId) -> Option<&GroupInventory> {
        self.comparisons.get(&group)?.received.as_ref()
    }

    /// Forgets what the peers have used, for one group or for all. `systole cleanup` thereby ends the report
    /// of a mount that the active node has given up.
    pub(crate) fn forget_inventories(&mut self, group: Option<GroupId>) {
        for (id, comparisons) in &mut self.comparisons {
            if group.is_none_or(|group| group == *id) {
                comparisons.received = None;
                self.saved.mounts.remove(id);
            }
        }
    }

    /// Records what differs between `standby` and `active`.
    pub fn record_differences(
        &mut self,
        group: GroupId,
        standby: NodeName,
        active: NodeName,
        items: &[String],
    ) {
        let items = items.iter().take(DIFFERENCES_MAX + 1);
        let items = items.map(|item| clean(item, DIFFERENCE_BYTES)).collect();
        if let Some(comparisons) = self.comparisons.get_mut(&group) {
            comparisons
                .by_standby
                .insert(standby, Differences { active, items });
        }
    }

    /// Records the differing files that the status may not name. Returns whether to log them.
    pub fn record_private_differences(&mut self, group: GroupId, files: &[String]) -> bool {
        let Some(comparisons) = self.comparisons.get_mut(&group) else {
            return false;
        };
        let before = std::mem::replace(&mut comparisons.private_differences, files.to_vec());
        !files.is_empty() && before != files
    }

    /// Names what differs on each standby, and the peers that cannot compare.
    pub(crate) fn add_inventory_notes(&self, status: &ClusterStatus, notes: &mut ClusterNotes) {
        let is_online = |name: &NodeName| {
            let mut nodes = status.nodes.iter();
            nodes.any(|node| node.name == *name && (node.me || node.state == NodeState::Active))
        };
        if self.comparisons.is_empty() {
            return;
        }
        for (peer, facts) in &self.peer_facts {
            if !facts.observes && is_online(peer) {
                notes.add(UnverifiedKind::Inventory, peer);
            }
        }

        for group in &status.groups {
            let (Some(comparisons), [active]) =
                (self.comparisons.get(&group.group), &group.active_nodes[..])
            else {
                continue;
            };
            for standby in status.nodes.iter().map(|node| &node.name) {
                if !is_standby(group, standby) || !is_online(standby) {
                    continue;
                }
                match comparisons.by_standby.get(standby) {
                    Some(Differences { active: of, items }) if of == active => {
                        for item in items {
                            notes.add(UnverifiedKind::Difference, format!("{item} on {standby}"));
                        }
                    }
                    _ if self.is_comparing(standby, active) => {
                        notes.add(UnverifiedKind::Comparison, standby)
                    }
                    _ => {}
                }
            }
        }
    }

    /// Returns whether this node takes part in comparing the two, and so learns the result.
    fn is_comparing(&self, standby: &NodeName, active: &NodeName) -> bool {
        let me = &self.settings.me;
        standby == me && self.may_observe(active) || active == me && self.may_observe(standby)
    }
}
