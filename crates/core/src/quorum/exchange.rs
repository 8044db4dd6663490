//! Exchanges votes with the other voters: reads their replies, builds our vote, and decides when to send it early.
//!
//! See transitions.rs for rule changes, lease.rs for the active node, and exclusion.rs for failover.

use super::ballot::VoterView;
use crate::cluster::Cluster;
use crate::node::FAST_INTERVAL;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::fastdead::{HOST_CHECK_TIME, PROBE_PAUSE};
use systole_types::message::beat::{Beat, ClaimState};
use systole_types::message::{Message, MessageBody};
use systole_types::time::Moment;
use systole_types::vote::{ExclusionCause, ExclusionRequest, QuorumRule, ThirdVoter, Vote};

/// How long a standby repeats its vote request rapidly. It then uses regular heartbeats, since a partition may last for
/// days.
const FAST_RETRY_PERIOD: Duration = Duration::from_secs(5);

impl Cluster {
    /// The send time of our heartbeat that `beat` acknowledges.
    fn acknowledged_in(&self, beat: &Beat) -> Option<Moment> {
        let me = &self.settings.me;
        let life = self.incarnation.identity.generation;
        self.quorum.sent_at(beat.acks.iter().find(|h| h.node == *me && h.generation == life)?.sequence)
    }

    pub(super) fn answered_by(&self, peer: &Peer) -> Option<Moment> {
        self.acknowledged_in(peer.incarnation.beat.as_ref()?)
    }

    /// Handles a reply of the witness daemon. Replays are harmless, because a lease starts when the acknowledged
    /// heartbeat was sent.
    pub(crate) fn on_witness_message(&mut self, message: &Message) {
        let MessageBody::Status { beat: Some(beat), .. } = &message.body else { return };
        if let Some(hears) = beat.acks.iter().find(|hears| hears.node == self.settings.me) {
            self.raise_generation_past(hears);
        }
        let mark = beat.vote.and_then(|word| word.store).map(|book| book.identity);
        // A granted term is never revoked, so accept it from a reply of any age.
        beat.copies.iter().for_each(|word| self.on_witness_term(word.replica, mark.map(|mark| (mark, word.term))));
        let (Some(word), said @ Some(_)) = (beat.vote, self.acknowledged_in(beat)) else { return };
        if said >= self.quorum.witness.answered {
            self.quorum.witness.answered = said;
            self.quorum.witness.out = word.excluded;
            self.quorum.witness.mark = mark;
            self.quorum.witness.extended = Some(word).filter(|word| word.extended && self.is_extended());
            if word.excluded != Some(self.node_index(&self.settings.me)) {
                self.quorum.by_witness = said;
            }
        }
    }

    /// Processes the voters' replies and updates our vote, the rule and the lease. Must run before the groups are
    /// reconciled.
    pub(crate) fn reconcile_quorum(&mut self) {
        if self.settings.third.is_none() {
            return;
        }
        let me = Some(self.node_index(&self.settings.me));
        let answers = self.peers.values().filter(|peer| self.vote_of(peer).is_none_or(|word| word.excluded != me));
        self.quorum.by_node = answers.map(|peer| self.answered_by(peer)).fold(self.quorum.by_node, Option::max);
        self.read_peer_store_head();
        self.read_response();
        self.read_peer_number();
        self.cast_vote();
        self.reconcile_quorum_rule();
        self.reconcile_last_node();
        self.reconcile_lease();
        self.reconcile_isolation();
    }

    /// Adopts the latest store entry from a peer that acknowledges our heartbeats. Such a peer will not fail over on
    /// the strength of an earlier entry.
    fn read_peer_store_head(&mut self) {
        let Some(peer) = self.partner().filter(|peer| peer.is_alive()) else { return };
        let fresh = peer.heard.last == Some(self.clock.now) && peer.incarnation.proof.given && !peer.incarnation.lags;
        let announced = self.vote_of(peer).and_then(|word| word.store);
        self.quorum.store.won &= self.exclusion_request().is_some();
        if fresh && let Some(newest) = announced {
            self.quorum.store.adopt_announced(newest);
        }
    }

    fn cast_vote(&mut self) {
        if self.third_voter() != Some(&ThirdVoter::Node) || self.clock.stalls.draining {
            return;
        }
        let voter = |peer: &Peer| {
            let timeout = peer.failure_timeout(self.deadtime());
            // Schedule a wake-up for when the peer times out, since our vote may change then.
            self.clock.due(peer.heard.silence.reaches(timeout));
            let silence = peer.heard.silence.lasting(self.clock.now);
            VoterView { seat: self.node_index(&peer.name), silence, timeout, vote: self.vote_of(peer) }
        };
        let mut voters = self.peers.values().map(voter);
        let (Some(one), Some(other)) = (voters.next(), voters.next()) else { return };
        self.quorum.ballot.update(one, other);
        self.quorum.ballot.update(other, one);
        self.quorum.ballot.out.take_if(|out| self.quorum.agreed.spares == Some(*out));
    }

    /// Builds the vote for the next heartbeat and sends any due store request. Must run after the groups are
    /// reconciled.
    pub(crate) fn request_votes(&mut self) {
        // Send no vote while there is a legacy peer. The witness answers only votes, so Heartbeat never receives its
        // messages.
        let third = self.settings.third.as_ref().filter(|_| !self.peers.values().any(Peer::is_legacy));
        let word = third.map(|third| self.own_vote(third.digest));
        // A new store entry needs no extra heartbeat: an active node without its peer creates them constantly.
        let urgent = |word: Option<Vote>| word.map(|word| Vote { store: None, asks: false, ..word });
        let before = self.quorum.vote;
        let asks = word.is_some_and(|word| word.asks);
        let begins = asks
            && before.is_none_or(|before| {
                !before.asks || Some(before.exclusion_request) != word.map(|w| w.exclusion_request)
            });
        if begins || urgent(word) != urgent(before) {
            self.sender.send_now();
        }
        self.quorum.vote = word;
        self.quorum.asks_since = match self.quorum.asks_since {
            _ if !asks => None,
            Some(since) if !begins => Some(since),
            _ => Some(self.clock.now),
        };
        self.send_store_request();
    }

    /// Is that peer silent, suspected, or unable to answer?
    pub(super) fn is_missed(&self, peer: &Peer) -> bool {
        let late = || self.clock.due(peer.heard.silence.reaches(self.settings.timing.suspicion_timeout()));
        let unprobed = || self.quorum.probes_lost.is_some_and(|lost| self.answered_by(peer) < Some(lost));
        !peer.is_alive()
            || late()
            || self.first_sign(peer).is_some()
            || unprobed()
            || self.isolated_since(peer).is_some()
    }

    fn own_vote(&self, third: u32) -> Vote {
        let missed = self.peers.values().filter(|peer| self.is_missed(peer));
        let (challenge, response) = self.challenge_fields();
        let motion = self.exclusion_request();
        let me = self.node_index(&self.settings.me);
        Vote {
            third,
            number: self.quorum.agreed.number,
            reaches: self.reaches_witness(),
            asks: self.needs_answer(motion),
            misses: missed.fold(0, |bits, peer| bits | self.node_index(&peer.name).bit()),
            missed: self.peers.values().any(|p| p.is_alive() && self.vote_of(p).is_some_and(|word| word.misses(me))),
            exclusion_request: motion,
            excluded: self.quorum.ballot.out,
            spares: self.quorum.agreed.spares,
            withdrawal_ms: self.withdrawal_ms(),
            store: self.quorum.store.newest,
            extended: self.is_extended(),
            isolated: self.quorum.isolated,
            disk_failed: false,
            challenge,
            response,
        }
    }

    fn needs_answer(&self, motion: Option<ExclusionRequest>) -> bool {
        let needs_lease =
            self.groups.iter().any(|group| !matches!(group.claim_state(), ClaimState::Idle | ClaimState::Blocked));
        let moves = motion.is_some_and(|motion| motion.cause != ExclusionCause::Taken)
            && self
                .peers
                .values()
                .any(|peer| (peer.is_gone() || self.isolated_since(peer).is_some()) && !self.is_excluded_by_vote(peer));
        let witness_late = self.witness_late_at().is_some_and(|at| self.clock.due(at)) && !self.is_witness_lost();
        self.rule() != QuorumRule::Pair
            && (self.quorum.doubt.is_some()
                || needs_lease && self.is_lease_old(Duration::ZERO)
                || moves
                || self.is_step_unconfirmed() && self.partner().is_some_and(Peer::is_alive)
                || witness_late)
    }

    /// When to repeat a heartbeat that no voter has answered.
    pub(crate) fn next_vote_retry(&self) -> Option<Moment> {
        let since = self.quorum.asks_since?;
        let since = self.quorum.doubt.map_or(since, |doubt| doubt.max(since));
        let pause = match self.clock.now.since(since) {
            asked if asked < HOST_CHECK_TIME => PROBE_PAUSE,
            asked if asked < FAST_RETRY_PERIOD || self.groups.iter().any(|group| group.has_addresses()) => {
                FAST_INTERVAL
            }
            _ => return None,
        };
        Some(self.sender.last_sent_at + pause.min(self.keepalive()))
    }

    /// Whether to reply to this heartbeat immediately. Rate-limited, so that two nodes that both ask do not loop.
    pub(crate) fn asks_for_answer(&self, beat: &Beat) -> bool {
        beat.vote.is_some_and(|word| word.asks) && self.clock.now.since(self.sender.last_sent_at) >= PROBE_PAUSE / 2
    }
}
