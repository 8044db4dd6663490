//! The state that outlasts a reload.

use serde::{Deserialize, Serialize};
use systole_types::message::beat::{Claim, ClaimState, Fitness};
use systole_types::names::GroupId;
use systole_types::settings::GROUPS_MAX;

/// What remains of the reloads in this incarnation.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ReloadState {
    /// The number of accepted reloads. Each may have changed the indexes of the groups.
    pub(crate) count: u32,
    /// The removed groups that are still being stopped, with their epochs.
    pub(super) stopping: Vec<(GroupId, u64)>,
}

impl ReloadState {
    /// Claims a removed group whose epoch is not known.
    pub(super) fn claim(&mut self, group: GroupId) {
        if !self.stopping.iter().any(|(id, _)| *id == group) {
            self.stopping.push((group, 0));
        }
    }

    /// Returns the claims of the removed groups that fit beside `configured` other claims.
    pub(super) fn claims(&self, configured: usize) -> impl Iterator<Item = Claim> {
        let room = GROUPS_MAX.saturating_sub(configured);
        let stopping = self.stopping.iter().take(room);
        stopping.map(|&(group, epoch)| Claim {
            group,
            state: ClaimState::Stopping,
            epoch,
            fitness: Fitness::Unable,
            to: None,
        })
    }

    /// Forgets the removals, because a new hands process reports those that remain.
    pub(crate) fn lose_hands(&mut self) {
        self.stopping.clear();
    }
}
