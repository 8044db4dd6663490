//! How the write grant (one node's permission to write without its replica) affects a group:
//! whether it may start here, must stop, or cannot move here.
//!
//! See requests.rs for how the grant is acquired.

use super::promotion::PromotionDecision;
use super::{GrantOverride, GrantPersistence, LocalReplica};
use crate::cluster::{Cluster, RuleContext};
use crate::group::ManagedGroup;
use crate::group::safety::StartBlocker;
use crate::peer::Peer;
use crate::replica::report::why_grant_is_pending;
use systole_types::grant::GrantRequest;
use systole_types::message::beat::{ClaimState, Fitness};

impl ManagedGroup {
    /// The local replica of a group, and the peer that it replicates with.
    pub(super) fn replica_and_peer<'a>(
        &'a self,
        cx: RuleContext<'a>,
    ) -> Option<(&'a LocalReplica, &'a Peer)> {
        self.replica.as_ref().zip(cx.partner())
    }

    /// Whether the peer has the exclusive permission to write alone, in which case the group must
    /// stop here.
    pub(crate) fn peer_has_grant(&self, cx: RuleContext<'_>) -> bool {
        self.replica_and_peer(cx).is_some_and(|(replica, peer)| {
            replica.grant.is_stale() && !replica.bypasses_grants(peer)
        })
    }

    /// Whether this node's write grant keeps the peer from starting the group, unless an operator
    /// accepts data loss.
    pub(crate) fn is_reserved_by_grant(&self, cx: RuleContext<'_>) -> bool {
        let Some((replica, peer)) = self.replica_and_peer(cx) else {
            return false;
        };

        // A peer needs no grant with `alone=yes`, or if it does not have the replica configured.
        let lacks_replica = peer.is_legacy()
            || peer.incarnation.beat.is_some() && replica.last_announcement(peer).is_none();
        replica.grant.excludes_peer() && !replica.settings.grant_on_timeout && !lacks_replica
    }

    /// Whether this node has the write grant or has asked the witness for it, so that the peer's
    /// replica may be stale.
    pub(crate) fn may_have_grant(&self) -> bool {
        self.replica.as_ref().is_some_and(|replica| {
            replica.grant.has_grant() || replica.grant.record.request == GrantRequest::Arbiter
        })
    }

    /// Whether this node is a primary that cannot commit without its replica, and has not asked the
    /// witness to.
    pub(crate) fn depends_on_replica(&self) -> bool {
        self.replica.is_some() && self.hold().is_some() && !self.may_have_grant()
    }

    /// Whether the local primary reports that its replica is gone.
    pub(crate) fn misses_replica(&self) -> bool {
        self.replica
            .as_ref()
            .is_some_and(|replica| replica.has_lost_replica() || replica.has_waiting_handler())
    }

    /// Whether stale data keep the group from this node. A mirror becomes stale during any long
    /// pass, which must not end the switchover that waits for that pass while the peer serves.
    pub(crate) fn is_replica_stale(&self, cx: RuleContext<'_>) -> bool {
        let claim = cx
            .partner()
            .filter(|peer| peer.is_alive())
            .and_then(|peer| peer.claim(self.settings.id));
        let peer_serves =
            claim.is_some_and(|it| it.state == ClaimState::Running && it.fitness == Fitness::Fit);
        self.has_stale_data(cx) && !(self.moves.awaits_backlog() && peer_serves)
    }

    /// Whether the local data are stale, so that this node would be refused permission to write
    /// without its peer.
    pub(crate) fn has_stale_data(&self, cx: RuleContext<'_>) -> bool {
        let Some((replica, peer)) = self.replica_and_peer(cx) else {
            return false;
        };
        let is_candidate = match replica.promotion(cx, self, peer) {
            PromotionDecision::Refused(_) => return true,
            PromotionDecision::Preferred | PromotionDecision::Pending => true,
            // A node whose data were chosen for promotion stays eligible while it waits for
            // permission to write.
            PromotionDecision::AsUsual => {
                replica.settings.reports && replica.grant.record.request != GrantRequest::Nobody
            }
        };

        let accepts_loss = replica.grant_override == Some(GrantOverride::AcceptLoss)
            && !peer.holds(self.settings.id);
        if accepts_loss
            || replica.bypasses_grants(peer)
            || replica.may_reclaim_grant(cx, self, peer)
        {
            return false;
        }

        let term = replica.term();
        let announcement = replica.announcement_of(peer);
        if term.number > 0 {
            // The peer's record may be one term ahead: it gave up its write grant, and we are
            // persisting that.
            let caught_up = announcement.is_some_and(|theirs| {
                theirs.in_sync && (theirs.term == term || theirs.term.number == term.number + 1)
            });
            return replica.grant.is_stale() && !caught_up;
        }

        let peer_has_term = announcement.is_some_and(|theirs| theirs.term.number > 0);
        if peer_has_term && replica.grant.record.request == GrantRequest::Nobody {
            return true;
        }

        // Until the first write grant, the group's home node is assumed to have the data.
        let has_initial_data = self.settings.home() == Some(&cx.settings.me)
            || replica.settings.grant_on_timeout
            || !self.is_free();
        !has_initial_data && !is_candidate
    }
}

/// The final check before a replicated group starts: this node's permission to write alone must be
/// on disk.
pub(crate) fn check_write_grant(cluster: &Cluster, index: usize) -> Result<(), StartBlocker> {
    let Some((replica, peer)) = cluster.groups[index].replica_and_peer(cluster.context()) else {
        return Ok(());
    };
    let has = replica.grant.has_grant() && matches!(cluster.grant_store, GrantPersistence::Written);
    let has = has
        && replica.promotion(cluster.context(), &cluster.groups[index], peer)
            != PromotionDecision::Pending;
    if has || replica.bypasses_grants(peer) {
        Ok(())
    } else {
        Err(StartBlocker::NoWriteGrant {
            why: why_grant_is_pending(cluster, index),
        })
    }
}

/// Whether this node is a primary with a live peer. It then probes the peer's host, because writes
/// block as soon as that fails.
pub(crate) fn is_primary_for(groups: &[ManagedGroup], peer: &Peer) -> bool {
    peer.is_alive()
        && groups
            .iter()
            .any(|group| group.replica.is_some() && group.has_addresses())
}
