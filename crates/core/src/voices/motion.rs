//! Asks the third voter to exclude an unreachable node, and blocks the failover until it has.
//!
//! See ballot.rs and row.rs for the vote, and group/safety.rs for the other conditions of a failover.

use crate::beat::ClaimState;
use crate::cluster::Cluster;
use crate::decision::Silent;
use crate::group::safety::Doubt;
use crate::names::NodeName;
use crate::peer::{Peer, Presence};
use crate::status::Verdict;
use crate::time::Moment;
use crate::vote::{Cause, Motion, Rule, Seat, ThirdVoice};

impl Cluster {
    pub(super) fn seat(&self, node: &NodeName) -> Seat {
        Seat::of(node, &self.settings.nodes)
    }

    /// Since when the peer has been absent, so that only a vote can establish that it holds no group.
    pub(crate) fn gone_since(&self, peer: &Peer) -> Option<Moment> {
        match peer.presence {
            Presence::Dead(Silent { verdict, .. }) => Some(verdict),
            Presence::Left if !self.counts_alone(peer) => peer.heard.last,
            Presence::Alive { .. } => self.isolated_since(peer),
            Presence::Left | Presence::NeverHeard => None,
        }
    }

    pub(super) fn motion(&self) -> Option<Motion> {
        let wishes = self.groups.iter().any(|g| g.here() == ClaimState::Want || g.leftover().is_some());
        let gone = self.peers.values().find(|peer| wishes && self.gone_since(peer).is_some());
        let asked =
            gone.filter(|_| self.rule() == Rule::Majority).and_then(|peer| Some((&peer.name, self.cause(peer)?)));
        let taken = || {
            let mut holds = self.groups.iter().filter_map(|group| group.hold());
            let from = holds.find_map(|hold| hold.taken_from.as_ref().map(|(node, _)| node).or(hold.rival.as_ref()));
            from.map(|node| (node, Cause::Taken))
        };
        asked.or_else(taken).map(|(node, cause)| Motion { against: self.seat(node), cause })
    }

    fn cause(&self, peer: &Peer) -> Option<Cause> {
        if self.isolated_since(peer).is_some() || self.clock.due(peer.heard.silence.reaches(self.deadtime())) {
            return Some(Cause::Silence);
        }
        // A peer that had already lost contact with this node may have renewed its lease with the third voter since.
        let unaware = self.word_of(peer).is_some_and(|word| !word.misses(self.seat(&self.settings.me)));
        (unaware && (peer.is_down() || peer.is_dead_by(Verdict::Early))).then_some(Cause::Sign)
    }

    /// Whether the third voter excludes the peer, in reply to a recent request sent after the peer was lost.
    pub(crate) fn is_seconded(&self, peer: &Peer) -> bool {
        let (Some(since), out) = (self.gone_since(peer), Some(self.seat(&peer.name))) else { return false };
        let lately = since.max(self.clock.now - self.settings.timing.lease());
        match self.third_voice() {
            Some(ThirdVoice::Machine(_)) => self.voices.contact.out == out && self.voices.by_witness >= Some(lately),
            Some(ThirdVoice::Folder { .. }) => self.voices.row.won && self.voices.by_witness >= Some(lately),
            Some(ThirdVoice::Node) => self.third_node(peer).is_some_and(|third| {
                self.word_of(third).is_some_and(|word| word.out == out) && self.answered_by(third) >= Some(lately)
            }),
            None => false,
        }
    }

    fn third_node(&self, beside: &Peer) -> Option<&Peer> {
        self.peers.values().find(|third| third.name != beside.name && third.is_alive())
    }

    /// Checks that the quorum allows a failover from the peer. Returns the name of the consenting voter, if a vote was
    /// needed.
    pub(crate) fn vote_on(&self, peer: &Peer) -> Result<Option<String>, Doubt> {
        let (rule, silent) = (self.rule(), peer.name.clone());
        let Some(third) = self.third_voice().filter(|_| rule != Rule::Pair && !self.voices.vouched) else {
            return Ok(None);
        };
        let node = self.third_node(peer);
        let voice = node.map_or_else(|| third.to_string(), |node| node.name.to_string());
        if let Some(by) = self.spared_by(peer) {
            return Err(Doubt::LeftAlone { silent, by: by.clone() });
        }
        if rule.takes(self.is_seconded(peer)) {
            return Ok(Some(voice));
        }
        let unreached = self.is_witness_lost() || *third == ThirdVoice::Node && node.is_none();
        // The third voter may have received the peer's last heartbeat later than this node, so its timeout may end
        // later too.
        let asked = peer.heard.silence.reaches(self.deadtime()).max(self.gone_since(peer).unwrap_or_default());
        let asked = self.isolated_since(peer).unwrap_or(asked);
        // A refusal means nothing until the witness has been reachable for a deadtime.
        let watched = match third {
            ThirdVoice::Node => Some(asked),
            _ => self.voices.contact.steady_since.map(|since| asked.max(since + self.deadtime())),
        };
        let over = |watched: Moment| self.clock.due(watched + self.patience() + self.settings.timing.witness_within());
        Err(match rule {
            _ if peer.is_alive() && (unreached || watched.is_some_and(over)) => Doubt::Deaf { node: silent },
            Rule::Majority if unreached || !self.is_agreed_folder() => Doubt::NoVoice { silent, voice },
            Rule::Majority if node.is_some_and(|third| self.misses_too(third, peer)) => Doubt::AsksVoice,
            Rule::Majority if watched.is_some_and(over) => Doubt::HeardBy { silent, voice },
            Rule::Majority => Doubt::AsksVoice,
            _ => Doubt::BetweenRules { silent },
        })
    }

    /// Whether a failover needs a vote that is unavailable until a node or the witness returns, or an operator
    /// overrides the quorum.
    pub(crate) fn lacks_vote_against(&self, peer: &Peer) -> bool {
        matches!(self.vote_on(peer), Err(Doubt::NoVoice { .. } | Doubt::LeftAlone { .. } | Doubt::BetweenRules { .. }))
    }

    /// Does a failover need a witness that has not answered since this node started?
    pub(crate) fn awaits_witness(&self) -> bool {
        self.settings.is_pair() && self.lease_from().is_some() && self.voices.contact.answered.is_none()
    }

    /// The reason why the quorum refuses a failover, unless it is transient.
    pub(crate) fn vote_refused(&self) -> Option<Doubt> {
        let gone = self.peers.values().filter(|peer| self.gone_since(peer).is_some());
        gone.filter_map(|peer| self.vote_on(peer).err())
            .find(|doubt| !doubt.is_passing() && self.voices.vouching.is_none())
    }

    pub(crate) fn misses_too(&self, third: &Peer, silent: &Peer) -> bool {
        self.word_of(third).is_some_and(|word| word.misses(self.seat(&silent.name)))
    }

    /// Whether this node has lost a peer that the third node still reaches. It would get no vote, so it leaves
    /// unassigned groups to the third node.
    pub(crate) fn is_half_deaf(&self) -> bool {
        let speaks = |third: &&Peer| self.word_of(third).is_some();
        let heard =
            |peer: &Peer| self.third_node(peer).filter(speaks).is_some_and(|third| !self.misses_too(third, peer));
        self.rule() == Rule::Majority && self.peers.values().any(|peer| self.gone_since(peer).is_some() && heard(peer))
    }
}
