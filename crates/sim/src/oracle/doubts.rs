//! Decides for how long lost quorum state, a clone or a freeze excuses the nodes.

use crate::actions::pairs;
use crate::run::nanos;
use crate::world::SimWorld;

impl SimWorld {
    /// Returns whether a node's lost record or a faulty witness store has voided the quorum's
    /// agreement. No node can know that before it is in contact with all others.
    pub(crate) fn is_misled(&self) -> bool {
        self.witness.misled_at.is_some()
    }

    /// Returns whether the node's clock has stood still at any time from `since` until now.
    pub(crate) fn was_frozen_since(&self, index: usize, since: u64) -> bool {
        let node = &self.nodes[index];
        node.frozen.is_some() || node.freeze_ended_at >= Some(since)
    }

    /// Ends the exemptions whose causes the nodes have had the chance to overcome.
    pub(crate) fn end_doubts(&mut self) {
        if self
            .witness
            .misled_at
            .is_some_and(|at| self.have_agreed_since(at))
        {
            self.witness.misled_at = None;
        }
        for index in 0..self.nodes.len() {
            if self.has_outlasted_clone(index) {
                self.oracle.cloned_at[index] = None;
            }
        }
    }

    /// Returns whether all nodes have exchanged the same quorum record, after any lease from the
    /// time `since` has ended.
    fn have_agreed_since(&self, since: u64) -> bool {
        if self.plan.third_voter().is_none() {
            return true;
        }
        if self.witness.is_forked() {
            return false;
        }

        let expired_at = since + nanos(self.plan.timing().deadtime());
        pairs(self.nodes.len()).all(|(one, other)| {
            self.has_accepted_since(one, other, expired_at)
                && self.announced_number(one) == self.announced_number(other)
        })
    }

    fn announced_number(&self, index: usize) -> Option<u64> {
        Some(self.oracle.observations[index].beat.as_ref()?.vote?.number)
    }

    /// Returns whether the node's clone has fallen silent, and every running peer has since read what
    /// it had queued, and accepted the real node.
    fn has_outlasted_clone(&self, index: usize) -> bool {
        let Some(cloned_at) = self.oracle.cloned_at[index] else {
            return false;
        };
        if self.oracle.is_cloned(index, self.now) {
            return false;
        }

        let timeout = 2 * nanos(self.plan.timing().deadtime());
        self.nodes.iter().enumerate().all(|(other, peer)| {
            let read_at = cloned_at.max(peer.away_at.unwrap_or(0));
            other == index
                || peer.core.is_none()
                || self.has_accepted_since(other, index, read_at + timeout)
        })
    }

    /// Returns whether `index` has accepted a message that `other` sent after the time `since`.
    fn has_accepted_since(&self, index: usize, other: usize, since: u64) -> bool {
        self.now > since
            && self.oracle.last_received_sent_at(index, other) > Some(since)
            && self.oracle.trusts_incarnation(index, other)
    }
}
