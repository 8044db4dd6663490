//! Remembers the mounts that a group has used on a peer. A failover does not mount what is missing, and
//! afterwards nothing else shows that the group runs without its data.

use super::GroupInventory;
use crate::Observer;
use crate::checks::{CheckOutcome, CheckResult};
use serde::{Deserialize, Serialize};
use systole_protocol::FindingKind;
use systole_types::{GroupId, NodeName};

/// The mounts in a peer's last inventory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerMounts {
    pub peer: NodeName,
    pub inventory: GroupInventory,
    state: MountState,
}

/// What is known of those mounts on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum MountState {
    /// None was missing at the last check, but the group has not run here since.
    Expected,
    Missing,
    /// The group has run here with all of them. From then on, the administrator may give one up.
    Used,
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
        let state = if self.lacks_mount(group) {
            MountState::Missing
        } else {
            MountState::Expected
        };
        self.saved.mounts.insert(
            group,
            PeerMounts {
                peer,
                inventory,
                state,
            },
        );
    }

    /// Returns the mounts to look for, if the group has used any.
    pub fn peer_mounts(&self, group: GroupId) -> Option<&PeerMounts> {
        self.saved.mounts.get(&group)
    }

    /// Returns whether a mount was missing at the last check, even by an earlier daemon.
    pub fn lacks_mount(&self, group: GroupId) -> bool {
        self.peer_mounts(group)
            .is_some_and(|mounts| mounts.state == MountState::Missing)
    }

    /// Returns whether the group has yet to be seen running here with all its mounts.
    pub fn has_unused_mounts(&self, group: GroupId) -> bool {
        self.peer_mounts(group)
            .is_some_and(|mounts| mounts.state != MountState::Used)
    }

    /// Records a comparison that has covered the mounts. `is_active` says that the group runs here.
    pub fn record_mounts(&mut self, group: GroupId, results: &[CheckResult], is_active: bool) {
        let Some(mounts) = self.saved.mounts.get_mut(&group) else {
            return;
        };
        let mut state = if is_active {
            MountState::Used
        } else {
            MountState::Expected
        };
        for result in results {
            match (&result.outcome, result.about.kind) {
                (CheckOutcome::Inconclusive(_), _) => return,
                (CheckOutcome::Failed(_), FindingKind::MissingMount) => state = MountState::Missing,
                _ => {}
            }
        }
        mounts.state = state;
    }
}
