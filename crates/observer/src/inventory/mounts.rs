//! Remembers the mounts that a group has used on a peer. A failover does not mount what is missing, and
//! afterwards nothing else shows that the group runs without its data.

use super::GroupInventory;
use crate::Observer;
use serde::{Deserialize, Serialize};
use systole_types::{GroupId, NodeName};

/// The mounts in a peer's last inventory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerMounts {
    pub peer: NodeName,
    pub inventory: GroupInventory,
    /// The group has run here with all of them. From then on, the administrator may give one up.
    #[serde(default)]
    is_used: bool,
}

impl Observer {
    pub(super) fn expect_mounts(
        &mut self,
        peer: NodeName,
        group: GroupId,
        inventory: GroupInventory,
    ) {
        if inventory.is_empty() {
            self.saved.mounts.remove(&group);
            return;
        }

        self.saved.mounts.insert(
            group,
            PeerMounts {
                peer,
                inventory,
                is_used: false,
            },
        );
    }

    /// Returns the mounts to look for, if the group has used any.
    pub fn peer_mounts(&self, group: GroupId) -> Option<&PeerMounts> {
        self.saved.mounts.get(&group)
    }

    /// Returns whether the group has yet to be seen running here with all its mounts.
    pub(crate) fn has_unused_mounts(&self, group: GroupId) -> bool {
        self.peer_mounts(group)
            .is_some_and(|mounts| !mounts.is_used)
    }

    pub(crate) fn record_mounts_used(&mut self, group: GroupId) {
        if let Some(mounts) = self.saved.mounts.get_mut(&group) {
            mounts.is_used = true;
        }
    }
}
