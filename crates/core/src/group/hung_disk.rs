//! Releases a failed group whose services cannot stop, because a disk hangs (decision 19).
//!
//! Only its addresses are removed before the peer takes over, as after a loss of quorum. A synchronous
//! primary that is left behind commits nothing more, because the promotion takes its replica away.

use crate::cluster::Cluster;
use crate::group::{ManagedGroup, StopReason, placement};
use systole_types::message::beat::ClaimState;
use systole_types::names::GroupId;
use systole_types::vote::QuorumRule;

impl Cluster {
    pub(crate) fn on_hung_disk(&mut self, id: GroupId, why: String) {
        let Some(index) = self.index_of(id) else {
            return;
        };
        let group = &self.groups[index];
        let is_held_up = group.claim_state() == ClaimState::Starting || group.is_stopping();
        let is_needed = is_held_up && !group.lingers && !self.is_served_elsewhere(index);
        if !is_needed || !self.may_leave_behind(group) || self.why_lingering_ends(index).is_some() {
            return;
        }
        let Some(successor) = placement::successor(group, self) else {
            return;
        };

        let now = self.clock.now;
        let group = &mut self.groups[index];
        group.lingers = true;
        group.warm.forget();
        group.failures.give_up(&group.settings.retries, &why, now);
        let step = group.release(&StopReason::Failed(why), Some(successor), now);
        self.apply_step(index, step);
    }

    fn may_leave_behind(&self, group: &ManagedGroup) -> bool {
        if !self.incarnation.hands.up || self.maintenance.covers(group.settings.id) {
            return false;
        }
        match &group.replica {
            Some(replica) => replica.is_fenced_by_promotion(),
            None => self.rule() == QuorumRule::Majority && !group.settings.has_data,
        }
    }
}
