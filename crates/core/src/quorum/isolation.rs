//! Nodes whose consent is not needed: one that receives nothing from other voters, and a third node
//! that has never run.
//!
//! An isolated node announces in its heartbeats that it holds nothing. If these still arrive, as
//! with an interface that can only send, its peer requests a vote against it as if it were
//! unreachable. See exclusion.rs and ballot.rs for that vote.

use crate::cluster::RuleContext;
use crate::node::HeartbeatSender;
use crate::peer::Peer;
use crate::quorum::QuorumState;
use systole_types::names::Sequence;
use systole_types::time::Moment;
use systole_types::vote::{QuorumRule, ThirdVoter};

impl QuorumState {
    /// Whether this node needs a lease, has none, and reaches no voter that could grant one.
    pub(crate) fn lacks_quorum(&self, cx: RuleContext<'_>) -> bool {
        let no_witness = || {
            cx.third_voter() == Some(&ThirdVoter::Node)
                || self.is_witness_lost(cx)
                || !self.is_agreed_store()
        };
        cx.uses_extended_votes()
            && !cx.peers.values().any(Peer::is_alive)
            && !self.has_lease(cx)
            && no_witness()
    }

    /// Updates whether this node is isolated: it holds no group, lacks quorum, and has heard no
    /// peer for a deadtime.
    pub(crate) fn reconcile_isolation(&mut self, cx: RuleContext<'_>, sender: &HeartbeatSender) {
        let last_heard = cx
            .peers
            .values()
            .filter_map(|peer| peer.contact.last)
            .fold(cx.incarnation.started, Moment::max);
        let holds = cx.groups.iter().any(|group| group.claim_state().is_held());
        let isolated = !holds && self.lacks_quorum(cx) && cx.clock.due(last_heard + cx.deadtime());
        // A node that has yielded asks for no vote, so it starts nothing either.
        let isolated = isolated || !holds && self.has_yielded();
        let isolated = self.reconcile_abstention(cx) || isolated;
        if std::mem::replace(&mut self.isolated, isolated) && !isolated {
            self.rejoined = Some(Sequence(sender.last_sequence.0.saturating_add(1)));
        }
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.isolated
    }

    /// The first heartbeat after the last isolation. A peer that has not received it may start any
    /// group without this node's consent.
    pub(crate) fn rejoined(&self) -> Option<Sequence> {
        self.rejoined
    }

    /// Since when the peer reports reaching no voter, if a vote against it can replace its consent
    /// to a start.
    pub(crate) fn isolated_since(&self, cx: RuleContext<'_>, peer: &Peer) -> Option<Moment> {
        let can_vote = cx.uses_extended_votes()
            && self.rule(cx.settings) == QuorumRule::Majority
            && !self.overridden;
        let since = peer.isolated_since?;
        (can_vote && peer.is_alive() && !peer.holds_any(|_| true)).then_some(since)
    }

    /// Whether the peer was added to a pair's configuration and has never been seen. It cannot hold
    /// a group without a vote, so the other two act as a pair until all three have been in contact.
    pub(crate) fn is_newcomer(&self, cx: RuleContext<'_>, peer: &Peer) -> bool {
        is_unknown(peer) && self.has_newcomer(cx)
    }

    /// Whether one of the peers is such a third node.
    pub(crate) fn has_newcomer(&self, cx: RuleContext<'_>) -> bool {
        let is_growing = cx.uses_extended_votes()
            && cx.third_voter() == Some(&ThirdVoter::Node)
            && self.rule(cx.settings) == QuorumRule::Pair;
        is_growing && cx.peers.values().filter(|peer| is_unknown(peer)).count() == 1
    }
}

impl Peer {
    /// Whether the peer announces that it is isolated.
    pub(crate) fn announces_isolation(&self, cx: RuleContext<'_>) -> bool {
        // Ignore the `isolated` flag just after a partition ends: the peer's first heartbeats may
        // still carry it.
        self.vote(cx.settings).is_some_and(|vote| vote.isolated)
            && self
                .alive_since()
                .is_some_and(|since| cx.clock.due(since + cx.max_heartbeat_gap()))
    }
}

/// Returns whether no incarnation of the peer is known, not even an unverified one.
fn is_unknown(peer: &Peer) -> bool {
    peer.incarnation.generation.is_none() && peer.candidate.is_none()
}
