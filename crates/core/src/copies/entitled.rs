//! The effect of the write grant on a group: whether it may start here, must stop, or cannot move here.
//!
//! See asking.rs for how the grant is acquired.

use super::comparing::Promotion;
use super::{Leave, Replica, Shelf};
use crate::cluster::Cluster;
use crate::group::safety::Doubt;
use crate::names::GroupId;
use crate::peer::Peer;
use crate::right::{Asking, Line};

impl Cluster {
    /// The local replica of a group, and the peer that it replicates with.
    pub(super) fn replica(&self, index: usize) -> Option<(&Replica, &Peer)> {
        self.groups[index].copy.as_ref().zip(self.partner())
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.groups.iter().filter_map(|group| group.copy.as_ref())
    }

    pub(super) fn replica_mut(&mut self, id: GroupId) -> Option<&mut Replica> {
        self.groups.iter_mut().find(|group| group.settings.id == id)?.copy.as_mut()
    }

    /// The final check before a group starts: this node must have the write grant, persisted.
    pub(crate) fn right_to_start(&self, index: usize) -> Result<(), Doubt> {
        let Some((copy, peer)) = self.replica(index) else { return Ok(()) };
        let has = copy.standing.has_right() && matches!(self.shelf, Shelf::Written);
        let has = has && self.promotion(index, copy, peer) != Promotion::Pending;
        if has || copy.is_unruled(peer) { Ok(()) } else { Err(Doubt::NoRight { why: self.awaits_right(index) }) }
    }

    /// Whether the peer has the write grant, in which case the group must stop here.
    pub(crate) fn is_overruled(&self, index: usize) -> bool {
        self.replica(index).is_some_and(|(copy, peer)| copy.standing.is_outdated() && !copy.is_unruled(peer))
    }

    /// Whether the local data are stale, so that a request for the write grant would fail.
    pub(crate) fn is_outdated(&self, index: usize) -> bool {
        let Some((copy, peer)) = self.replica(index) else { return false };
        let group = &self.groups[index];
        let is_candidate = match self.promotion(index, copy, peer) {
            Promotion::Refused(_) => return true,
            Promotion::Preferred | Promotion::Pending => true,
            // A node that has won the comparison stays a candidate while it waits for the grant.
            Promotion::AsUsual => copy.settings.reports && copy.standing.record.asks != Asking::Nobody,
        };
        // Before the first term, the home node is assumed to have the data.
        let begins = group.settings.home() == Some(&self.settings.me) || copy.settings.risk || !group.is_free();
        // The peer may be one term ahead: it has given the grant back, and this node is still persisting that.
        let is_near = |line: Line| line == copy.line() || line.number == copy.line().number + 1;
        let caught_up = copy.word_of(peer).is_some_and(|word| word.complete && is_near(word.line));
        let lacks = if copy.line().number == 0 {
            let known = copy.word_of(peer).is_some_and(|word| word.line.number > 0);
            !(begins || is_candidate) || known && copy.standing.record.asks == Asking::Nobody
        } else {
            copy.standing.is_outdated() && !caught_up
        };
        let overridden = copy.leave == Some(Leave::Loss) && !peer.holds(group.settings.id);
        lacks && !overridden && !copy.is_unruled(peer)
    }

    /// Sets the override of `takeover --now`, which lasts until that command finishes.
    pub(crate) fn give_leave(&mut self, leave: Option<Leave>) {
        self.groups.iter_mut().filter_map(|group| group.copy.as_mut()).for_each(|copy| copy.leave = leave);
    }

    /// Whether this node is a primary with a live peer. It then probes the peer's host, because writes block as soon as
    /// that fails.
    pub(crate) fn writes_with(&self, peer: &Peer) -> bool {
        peer.is_alive() && self.groups.iter().any(|group| group.copy.is_some() && group.has_addresses())
    }
}
