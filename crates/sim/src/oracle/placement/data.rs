//! The waits that replicas and fence devices add to a start. The invariants with a deadline allow
//! for them.

use crate::clock::SECOND;
use crate::node::logic::NodeLogic;
use crate::world::SimWorld;
use systole_types::GroupId;
use systole_types::grant::{GrantArbiter, GrantRecord, GrantRequest, WriteGrant};

/// A standby waits five seconds before it fences, and the device takes up to two.
const FENCING: u64 = 7 * SECOND;
/// The time that a promoted replica needs to get the write grant and make its first commit.
const PROMOTION: u64 = SECOND;
/// The time for which a database waits for its peer's log position, on a slow clock.
const COMPARISON: u64 = 31 * SECOND;
/// The time in which a request to the witness times out and is repeated.
const WITNESS_RETRY: u64 = 12 * SECOND;

impl SimWorld {
    /// Returns the time that replicas add to a handover.
    pub(crate) fn promotion_delay(&self) -> u64 {
        if self
            .plan
            .groups()
            .iter()
            .any(|group| group.replica.is_some())
        {
            PROMOTION
        } else {
            0
        }
    }

    /// Returns the time that replicas and fence devices add to a failover.
    pub(crate) fn failover_delay(&self) -> u64 {
        self.promotion_delay() + if self.has_fences() { FENCING } else { 0 }
    }

    /// Returns the time that replicas and fence devices add to the start of a group that runs
    /// nowhere.
    pub(super) fn start_delay(&self, group: usize) -> u64 {
        let compares = self.plan.groups()[group]
            .replica
            .is_some_and(|replica| replica.reports);
        self.failover_delay() + if compares { COMPARISON } else { 0 }
    }

    fn has_fences(&self) -> bool {
        self.plan
            .settings
            .iter()
            .any(|settings| !settings.fenced.is_empty())
    }

    /// Returns whether the survivor of a power failure could get neither the confirmation of a
    /// fence device nor the write grant, although it needs one.
    pub(crate) fn failover_needs_operator(&self) -> bool {
        // A witness that remembers later terms than both nodes do grants nothing.
        let has_lost_terms = self
            .replicated_groups()
            .into_iter()
            .any(|group| self.data[group].is_misled());
        if has_lost_terms && self.plan.third_voter().is_some() {
            return true;
        }
        if self.has_fences() {
            return self.plan.fences_share_power;
        }
        let mut replicas = self.plan.groups().iter().filter_map(|group| group.replica);
        self.plan.third_voter().is_none() && replicas.any(|replica| !replica.grant_on_timeout)
    }

    /// Returns whether the node could start the group without an operator, as far as data and
    /// fencing are concerned.
    pub(crate) fn data_allow_start(&self, index: usize, group: usize) -> bool {
        let mut dead = (0..self.nodes.len()).filter(|other| self.nodes[*other].core.is_none());
        let Some(replica) = self.plan.groups()[group].replica else {
            return !self.has_fences() || dead.all(|other| self.could_fence(index, other));
        };
        if !self.data[group].is_complete_on(index)
            || self.nodes.iter().any(|node| node.pending_writes > 0)
        {
            return false;
        }

        let record = self.nodes[index]
            .disk
            .grants
            .get(&replica.id)
            .unwrap_or(&GrantRecord::UNKNOWN);
        match (record.term.grant, dead.next()) {
            (WriteGrant::Of(holder), _) => usize::from(holder.0) == index,
            // Once both nodes have asked the witness, only the witness can decide.
            (WriteGrant::Both(GrantArbiter::Witness(_)), None)
                if self.have_all_asked_the_witness(replica.id) =>
            {
                self.has_witness_since(index, self.now.saturating_sub(WITNESS_RETRY))
            }
            (WriteGrant::Both(_), None) => record.term.number > 0,
            (WriteGrant::Both(GrantArbiter::Nobody), Some(_)) => false,
            (WriteGrant::Both(GrantArbiter::Silence), Some(_)) => true,
            // A peer that has asked for the grant may have got it before it died.
            (WriteGrant::Both(_), Some(peer))
                if self.nodes[peer]
                    .disk
                    .grants
                    .get(&replica.id)
                    .is_none_or(|theirs| {
                        theirs.term != record.term || theirs.request != GrantRequest::Nobody
                    }) =>
            {
                false
            }
            (WriteGrant::Both(GrantArbiter::Fence), Some(peer)) => {
                self.was_answered_by(index, peer) && self.could_fence(index, peer)
            }
            (WriteGrant::Both(GrantArbiter::Witness(identity)), Some(_)) => {
                self.witness.grant_identity() == Some(identity)
                    && self.has_witness_since(index, self.now.saturating_sub(WITNESS_RETRY))
            }
        }
    }

    fn have_all_asked_the_witness(&self, replica: GroupId) -> bool {
        self.nodes.iter().all(|node| {
            let record = node.disk.grants.get(&replica);
            record.is_some_and(|record| record.request == GrantRequest::Arbiter)
        })
    }

    /// Returns whether the peer's last heartbeat acknowledges the node's running daemon. Otherwise it
    /// may be a replay from before the peer wrote alone.
    fn was_answered_by(&self, index: usize, peer: usize) -> bool {
        let node = &self.nodes[index];
        let generation = node.core.as_ref().and_then(NodeLogic::generation);
        let Some(beat) = &self.oracle.latest[index][peer].beat else {
            return false;
        };
        beat.acks
            .iter()
            .any(|ack| ack.node == node.name && Some(ack.generation) == generation)
    }
}
