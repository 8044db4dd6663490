//! Nodes whose consent is not needed: one that receives nothing from other voters, and a third node that has never run.
//!
//! An isolated node announces in its heartbeats that it holds nothing. If these still arrive, as with an interface that
//! can only send, its peer requests a vote against it as if it were unreachable. See exclusion.rs and ballot.rs for that
//! vote.

use crate::cluster::Cluster;
use crate::peer::Peer;
use systole_types::names::Sequence;
use systole_types::time::Moment;
use systole_types::vote::{QuorumRule, ThirdVoter};

impl Cluster {
    /// Whether this node needs a lease, has none, and reaches no voter that could grant one.
    pub(crate) fn lacks_quorum(&self) -> bool {
        let no_witness =
            || self.third_voter() == Some(&ThirdVoter::Node) || self.is_witness_lost() || !self.is_agreed_store();
        self.is_extended() && !self.peers.values().any(Peer::is_alive) && !self.has_lease() && no_witness()
    }

    /// Notes whether this node is isolated, and which peers say that they are.
    pub(super) fn reconcile_isolation(&mut self) {
        let last_heard =
            self.peers.values().filter_map(|peer| peer.heard.last).fold(self.incarnation.started, Moment::max);
        let holds = self.groups.iter().any(|group| group.claim_state().is_held());
        let isolated = !holds && self.lacks_quorum() && self.clock.due(last_heard + self.deadtime());
        if std::mem::replace(&mut self.quorum.isolated, isolated) && !isolated {
            self.quorum.rejoined = Some(Sequence(self.sender.last_sequence.0.saturating_add(1)));
        }
        // Ignore the flag just after a partition ends: the peer's first heartbeats may still carry it.
        let lasts =
            |peer: &Peer| peer.alive_since().is_some_and(|since| self.clock.due(since + self.max_heartbeat_gap()));
        let says_so = |peer: &Peer| self.vote_of(peer).is_some_and(|word| word.isolated) && lasts(peer);
        if self.peers.values().all(|peer| peer.isolated_since.is_some() == says_so(peer)) {
            return;
        }
        let says_so: Vec<bool> = self.peers.values().map(says_so).collect();
        for (peer, isolated) in self.peers.values_mut().zip(says_so) {
            peer.isolated_since = isolated.then_some(peer.isolated_since.unwrap_or(self.clock.now));
        }
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.quorum.isolated
    }

    /// The first heartbeat after the last isolation. A peer that has not received it may start any group without this
    /// node's consent.
    pub(crate) fn rejoined(&self) -> Option<Sequence> {
        self.quorum.rejoined
    }

    /// Since when that peer is isolated, if a vote against it can replace its consent.
    pub(crate) fn isolated_since(&self, peer: &Peer) -> Option<Moment> {
        let can_vote = self.is_extended() && self.rule() == QuorumRule::Majority && !self.quorum.overridden;
        peer.isolated_since.filter(|_| can_vote && peer.is_alive() && !peer.holds_any(|_| true))
    }

    /// Whether the peer was added to a pair's configuration and has never been seen. It cannot hold a group without a
    /// vote, so the other two act as a pair until all three have been in contact.
    pub(crate) fn is_newcomer(&self, peer: &Peer) -> bool {
        let unknown = |peer: &Peer| peer.incarnation.generation.is_none() && peer.candidate.is_none();
        let grows =
            || self.is_extended() && self.third_voter() == Some(&ThirdVoter::Node) && self.rule() == QuorumRule::Pair;
        unknown(peer) && grows() && self.peers.values().filter(|peer| unknown(peer)).count() == 1
    }
}
