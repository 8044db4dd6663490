//! The effect of the write grant on a group: whether it may start here, must stop, or cannot move here.
//!
//! See requests.rs for how the grant is acquired.

use super::promotion::PromotionDecision;
use super::{GrantOverride, GrantPersistence, LocalReplica};
use crate::cluster::Cluster;
use crate::group::safety::StartBlocker;
use crate::peer::Peer;
use systole_types::grant::{GrantRequest, GrantTerm};
use systole_types::names::GroupId;

impl Cluster {
    /// The local replica of a group, and the peer that it replicates with.
    pub(super) fn replica(&self, index: usize) -> Option<(&LocalReplica, &Peer)> {
        self.groups[index].replica.as_ref().zip(self.partner())
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = &LocalReplica> {
        self.groups.iter().filter_map(|group| group.replica.as_ref())
    }

    pub(super) fn replica_mut(&mut self, id: GroupId) -> Option<&mut LocalReplica> {
        self.groups.iter_mut().find(|group| group.settings.id == id)?.replica.as_mut()
    }

    /// The final check before a group starts: this node must have the write grant, persisted.
    pub(crate) fn check_write_grant(&self, index: usize) -> Result<(), StartBlocker> {
        let Some((copy, peer)) = self.replica(index) else { return Ok(()) };
        let has = copy.grant.has_grant() && matches!(self.grant_store, GrantPersistence::Written);
        let has = has && self.promotion(index, copy, peer) != PromotionDecision::Pending;
        if has || copy.bypasses_grants(peer) {
            Ok(())
        } else {
            Err(StartBlocker::NoWriteGrant { why: self.why_grant_is_pending(index) })
        }
    }

    /// Whether the peer has the write grant, in which case the group must stop here.
    pub(crate) fn peer_has_grant(&self, index: usize) -> bool {
        self.replica(index).is_some_and(|(copy, peer)| copy.grant.is_stale() && !copy.bypasses_grants(peer))
    }

    /// Whether the local data are stale, so that a request for the write grant would fail.
    pub(crate) fn is_replica_stale(&self, index: usize) -> bool {
        let Some((copy, peer)) = self.replica(index) else { return false };
        let group = &self.groups[index];
        let is_candidate = match self.promotion(index, copy, peer) {
            PromotionDecision::Refused(_) => return true,
            PromotionDecision::Preferred | PromotionDecision::Pending => true,
            // A node that has won the comparison stays a candidate while it waits for the grant.
            PromotionDecision::AsUsual => copy.settings.reports && copy.grant.record.asks != GrantRequest::Nobody,
        };
        // Before the first term, the home node is assumed to have the data.
        let begins = group.settings.home() == Some(&self.settings.me) || copy.settings.risk || !group.is_free();
        // The peer may be one term ahead: it has given the grant back, and this node is still persisting that.
        let is_near = |line: GrantTerm| line == copy.term() || line.number == copy.term().number + 1;
        let caught_up = copy.announcement_of(peer).is_some_and(|word| word.in_sync && is_near(word.term));
        let lacks = if copy.term().number == 0 {
            let known = copy.announcement_of(peer).is_some_and(|word| word.term.number > 0);
            !(begins || is_candidate) || known && copy.grant.record.asks == GrantRequest::Nobody
        } else {
            copy.grant.is_stale() && !caught_up
        };
        let overridden = copy.grant_override == Some(GrantOverride::Loss) && !peer.holds(group.settings.id);
        lacks && !overridden && !copy.bypasses_grants(peer)
    }

    /// Sets the override of `takeover --now`, which lasts until that command finishes.
    pub(crate) fn set_grant_override(&mut self, leave: Option<GrantOverride>) {
        self.groups.iter_mut().filter_map(|group| group.replica.as_mut()).for_each(|copy| copy.grant_override = leave);
    }

    /// Whether this node is a primary with a live peer. It then probes the peer's host, because writes block as soon as
    /// that fails.
    pub(crate) fn is_primary_for(&self, peer: &Peer) -> bool {
        peer.is_alive() && self.groups.iter().any(|group| group.replica.is_some() && group.has_addresses())
    }
}
