//! Lets the last node keep running after its peers have shut down cleanly.
//!
//! The last peer to leave gives up its vote: it persists a promise not to vote against the remaining node until they
//! are in contact again. No majority can then form against that node, so it needs no lease. See transitions.rs for how the
//! promise is persisted.

use super::RulePersistence;
use crate::cluster::Cluster;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::vote::{NodeIndex, QuorumRule, ThirdVoter};

/// How long a shutdown waits for the promise to be persisted.
const PERSIST_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn stays(peer: &Peer) -> bool {
    peer.is_alive() && !peer.is_leaving()
}

impl Cluster {
    /// Whether a node can give up its vote at shutdown. In a pair with a witness, both nodes must support that.
    fn knows_promises(&self) -> bool {
        let both_know = self.partner().is_some_and(|peer| self.is_extended_peer(peer));
        self.rule() == QuorumRule::Majority && (self.third_voter() == Some(&ThirdVoter::Node) || both_know)
    }

    /// Will a single node remain when this one has left? In a pair this node must have released everything first, since the witness
    /// would go on renewing its lease.
    fn leaves_one_node(&self) -> bool {
        if self.settings.is_pair() {
            !self.groups.iter().any(|group| group.claim_state().is_held())
        } else {
            self.peers.values().any(Peer::is_gone)
        }
    }

    /// The node that this one should promise not to vote against, if any.
    pub(super) fn next_spared(&self) -> Option<NodeIndex> {
        let spared = self.quorum.agreed.spares;
        let leaves = self.incarnation.is_leaving();
        if spared.is_some() {
            let heard_us =
                |peer: &Peer| Some(self.node_index(&peer.name)) == spared && self.answered_by(peer).is_some();
            return spared.filter(|_| leaves || !self.peers.values().any(heard_us));
        }
        let alone = leaves && self.knows_promises() && self.leaves_one_node();
        let last = self.peers.values().find(|peer| alone && stays(peer)).map(|peer| self.node_index(&peer.name));
        last.filter(|last| self.quorum.ballot.out != Some(*last))
    }

    /// Whether the shutdown must wait for the promise to be persisted, so that the last node receives it.
    pub(crate) fn is_promising(&self) -> bool {
        self.knows_promises()
            && matches!(self.quorum.disk, RulePersistence::Writing(since) if !self.clock.due(since + PERSIST_TIMEOUT))
    }

    /// Accepts a departing peer's promise, only at the moment it arrives. The promise ends when any peer returns, since
    /// that peer may then hold groups.
    pub(super) fn reconcile_last_node(&mut self) {
        let me = Some(self.node_index(&self.settings.me));
        let now = Some(self.clock.now);
        let promises = |peer: &Peer| {
            let fresh = peer.heard.last == now && self.answered_by(peer) >= Some(self.clock.now - self.deadtime());
            fresh && self.vote_of(peer).is_some_and(|word| word.spares == me)
        };
        let promised =
            self.knows_promises() && self.quorum.agreed.spares.is_none() && self.peers.values().any(promises);
        let before = self.quorum.overridden;
        let company = self.peers.values().any(stays);
        self.quorum.overridden = (before || promised) && !company;
        self.quorum.spared = (self.quorum.spared || promised) && !company && self.is_extended();
        if before && company {
            // Start a lease now. The returning peer has not replied yet, but its timeout for this node cannot have
            // started earlier.
            self.quorum.by_node = now;
        }
    }

    /// The node that has promised not to vote against the unreachable peer.
    pub(super) fn spared_by(&self, silent: &Peer) -> Option<&systole_types::NodeName> {
        let seat = Some(self.node_index(&silent.name));
        let other = self
            .peers
            .values()
            .find(|peer| peer.is_alive() && self.vote_of(peer).is_some_and(|word| word.spares == seat));
        if self.quorum.agreed.spares == seat { Some(&self.settings.me) } else { other.map(|peer| &peer.name) }
    }
}
