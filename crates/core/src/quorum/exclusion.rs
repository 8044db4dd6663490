//! Asks the third voter to exclude an unreachable node, and blocks the failover until it has.
//!
//! See ballot.rs and store_view.rs for the vote, and group/safety/mod.rs for the other conditions of a failover.

use crate::cluster::Cluster;
use crate::group::safety::StartBlocker;
use crate::peer::{Peer, PeerPresence};
use systole_types::api::decision::SilenceTimeline;
use systole_types::message::beat::ClaimState;
use systole_types::names::NodeName;
use systole_types::status::TimeoutReason;
use systole_types::time::Moment;
use systole_types::vote::{ExclusionCause, ExclusionRequest, NodeIndex, QuorumRule, ThirdVoter};

impl Cluster {
    pub(super) fn node_index(&self, node: &NodeName) -> NodeIndex {
        NodeIndex::of(node, &self.settings.nodes)
    }

    /// Since when the peer has been absent, so that only a vote can establish that it holds no group.
    pub(crate) fn gone_since(&self, peer: &Peer) -> Option<Moment> {
        match peer.presence {
            PeerPresence::Dead(SilenceTimeline { verdict, .. }) => Some(verdict),
            PeerPresence::Left if !self.is_shutdown_recent(peer) => peer.heard.last,
            PeerPresence::Alive { .. } => self.isolated_since(peer),
            PeerPresence::Left | PeerPresence::NeverHeard => None,
        }
    }

    pub(super) fn exclusion_request(&self) -> Option<ExclusionRequest> {
        let wishes = self.groups.iter().any(|g| g.claim_state() == ClaimState::Want || g.leftover().is_some());
        let gone = self.peers.values().find(|peer| wishes && self.gone_since(peer).is_some());
        let asked = gone
            .filter(|_| self.rule() == QuorumRule::Majority)
            .and_then(|peer| Some((&peer.name, self.exclusion_cause(peer)?)));
        let taken = || {
            let mut holds = self.groups.iter().filter_map(|group| group.hold());
            let from = holds
                .find_map(|hold| hold.taken_from.as_ref().map(|(node, _)| node).or(hold.conflicting_peer.as_ref()));
            from.map(|node| (node, ExclusionCause::Taken))
        };
        asked.or_else(taken).map(|(node, cause)| ExclusionRequest { against: self.node_index(node), cause })
    }

    fn exclusion_cause(&self, peer: &Peer) -> Option<ExclusionCause> {
        if self.isolated_since(peer).is_some() || self.clock.due(peer.heard.silence.reaches(self.deadtime())) {
            return Some(ExclusionCause::Silence);
        }
        // A peer that had already lost contact with this node may have renewed its lease with the third voter since.
        let unaware = self.vote_of(peer).is_some_and(|word| !word.misses(self.node_index(&self.settings.me)));
        (unaware && (peer.is_down() || peer.is_dead_by(TimeoutReason::Early))).then_some(ExclusionCause::Sign)
    }

    /// Whether the third voter excludes the peer, in reply to a recent request sent after the peer was lost.
    pub(crate) fn is_excluded_by_vote(&self, peer: &Peer) -> bool {
        let (Some(since), out) = (self.gone_since(peer), Some(self.node_index(&peer.name))) else { return false };
        let lately = since.max(self.clock.now - self.settings.timing.lease());
        match self.third_voter() {
            Some(ThirdVoter::Daemon(_)) => self.quorum.witness.out == out && self.quorum.by_witness >= Some(lately),
            Some(ThirdVoter::Store { .. }) => self.quorum.store.won && self.quorum.by_witness >= Some(lately),
            Some(ThirdVoter::Node) => self.third_node(peer).is_some_and(|third| {
                self.vote_of(third).is_some_and(|word| word.excluded == out) && self.answered_by(third) >= Some(lately)
            }),
            None => false,
        }
    }

    fn third_node(&self, beside: &Peer) -> Option<&Peer> {
        self.peers.values().find(|third| third.name != beside.name && third.is_alive())
    }

    /// Checks that the quorum allows a failover from the peer. Returns the name of the consenting voter, if a vote was
    /// needed.
    pub(crate) fn vote_on(&self, peer: &Peer) -> Result<Option<String>, StartBlocker> {
        let rule = self.rule();
        let silent = peer.name.clone();
        let Some(third) = self.third_voter().filter(|_| rule != QuorumRule::Pair && !self.quorum.overridden) else {
            return Ok(None);
        };
        let node = self.third_node(peer);
        let voter = node.map_or_else(|| third.to_string(), |node| node.name.to_string());
        if let Some(by) = self.spared_by(peer) {
            return Err(StartBlocker::LeftAlone { silent, by: by.clone() });
        }
        if rule.allows_failover(self.is_excluded_by_vote(peer)) {
            return Ok(Some(voter));
        }
        let unreached = self.is_witness_lost() || *third == ThirdVoter::Node && node.is_none();
        // The third voter may have received the peer's last heartbeat later than this node, so its timeout may end
        // later too.
        let asked = peer.heard.silence.reaches(self.deadtime()).max(self.gone_since(peer).unwrap_or_default());
        let asked = self.isolated_since(peer).unwrap_or(asked);
        // A refusal means nothing until the witness has been reachable for a deadtime.
        let watched = match third {
            ThirdVoter::Node => Some(asked),
            _ => self.quorum.witness.steady_since.map(|since| asked.max(since + self.deadtime())),
        };
        let over = |watched: Moment| {
            self.clock.due(watched + self.max_heartbeat_gap() + self.settings.timing.witness_timeout())
        };
        Err(match rule {
            _ if peer.is_alive() && (unreached || watched.is_some_and(over)) => StartBlocker::Deaf { node: silent },
            QuorumRule::Majority if unreached || !self.is_agreed_store() => StartBlocker::NoVote { silent, voter },
            QuorumRule::Majority if node.is_some_and(|third| self.misses_too(third, peer)) => {
                StartBlocker::AwaitingVote
            }
            QuorumRule::Majority if watched.is_some_and(over) => StartBlocker::HeardBy { silent, voter },
            QuorumRule::Majority => StartBlocker::AwaitingVote,
            _ => StartBlocker::BetweenRules { silent },
        })
    }

    /// Whether a failover needs a vote that is unavailable until a node or the witness returns, or an operator
    /// overrides the quorum.
    pub(crate) fn lacks_vote_against(&self, peer: &Peer) -> bool {
        matches!(
            self.vote_on(peer),
            Err(StartBlocker::NoVote { .. } | StartBlocker::LeftAlone { .. } | StartBlocker::BetweenRules { .. })
        )
    }

    /// Does a failover need a witness that has not answered since this node started?
    pub(crate) fn awaits_witness(&self) -> bool {
        self.settings.is_pair() && self.lease_from().is_some() && self.quorum.witness.answered.is_none()
    }

    /// The reason why the quorum refuses a failover, unless it is transient.
    pub(crate) fn vote_refused(&self) -> Option<StartBlocker> {
        let gone = self.peers.values().filter(|peer| self.gone_since(peer).is_some());
        gone.filter_map(|peer| self.vote_on(peer).err())
            .find(|doubt| !doubt.is_transient() && self.quorum.override_requested.is_none())
    }

    pub(crate) fn misses_too(&self, third: &Peer, silent: &Peer) -> bool {
        self.vote_of(third).is_some_and(|word| word.misses(self.node_index(&silent.name)))
    }

    /// Whether this node has lost a peer that the third node still reaches. It would get no vote, so it leaves
    /// unassigned groups to the third node.
    pub(crate) fn is_partly_partitioned(&self) -> bool {
        let speaks = |third: &&Peer| self.vote_of(third).is_some();
        let heard =
            |peer: &Peer| self.third_node(peer).filter(speaks).is_some_and(|third| !self.misses_too(third, peer));
        self.rule() == QuorumRule::Majority
            && self.peers.values().any(|peer| self.gone_since(peer).is_some() && heard(peer))
    }
}
