//! Exchanges votes with the other voters: reads their replies, builds our vote, and decides when to
//! send it early.
//!
//! See transitions.rs for rule changes, lease.rs for the active node, and exclusion.rs for
//! failover.

use super::ballot::VoterView;
use crate::cluster::{OutputQueue, RuleContext};
use crate::node::{FAST_INTERVAL, HeartbeatSender};
use crate::peer::Peer;
use crate::quorum::QuorumState;
use std::time::Duration;
use systole_types::fastdead::{HOST_CHECK_TIME, PROBE_PAUSE};
use systole_types::message::beat::{Beat, ClaimState};
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;
use systole_types::time::Moment;
use systole_types::vote::{ExclusionCause, ExclusionRequest, QuorumRule, ThirdVoter, Vote};

/// How long a standby repeats its vote request rapidly. It then uses regular heartbeats, since a
/// partition may last for days.
const FAST_RETRY_PERIOD: Duration = Duration::from_secs(5);

impl QuorumState {
    /// The send time of our heartbeat that `beat` acknowledges.
    fn acknowledged_in(&self, cx: RuleContext<'_>, beat: &Beat) -> Option<Moment> {
        let me = &cx.settings.me;
        let generation = cx.incarnation.identity.generation;
        self.sent_at(
            beat.acks
                .iter()
                .find(|h| h.node == *me && h.generation == generation)?
                .sequence,
        )
    }

    pub(super) fn answered_by(&self, cx: RuleContext<'_>, peer: &Peer) -> Option<Moment> {
        self.acknowledged_in(cx, peer.incarnation.beat.as_ref()?)
    }

    /// Handles a reply of the witness daemon. Replays are harmless, because a lease starts when the
    /// acknowledged heartbeat was sent.
    pub(crate) fn on_witness_reply(
        &mut self,
        cx: RuleContext<'_>,
        beat: &Beat,
        identity: Option<u32>,
    ) {
        let (Some(vote), sent_at @ Some(_)) = (beat.vote, self.acknowledged_in(cx, beat)) else {
            return;
        };
        if sent_at >= self.witness.answered {
            self.witness.answered = sent_at;
            self.witness.excluded = vote.excluded;
            self.witness.identity = identity;
            self.receive_signal(cx, vote.signal);
            self.witness.extended =
                Some(vote).filter(|vote| vote.extended && cx.uses_extended_votes());
            if vote.excluded != Some(cx.node_index(&cx.settings.me)) {
                self.renewed_by_witness = sent_at;
            }
        }
    }

    /// Processes the other voters' replies, and updates our vote and the quorum mode.
    pub(crate) fn process_votes(&mut self, cx: RuleContext<'_>, outbox: &mut OutputQueue) {
        let me = Some(cx.node_index(&cx.settings.me));
        let answers = cx.peers.values().filter(|peer| {
            peer.vote(cx.settings)
                .is_none_or(|vote| vote.excluded != me)
        });
        self.renewed_by_node = answers
            .map(|peer| self.answered_by(cx, peer))
            .fold(self.renewed_by_node, Option::max);
        self.read_peer_store_head(cx);
        self.read_response(cx);
        self.read_peer_number(cx, outbox);
        self.cast_vote(cx);
        self.reconcile_rule(cx, outbox);
        self.reconcile_last_node(cx);
    }

    /// Learns the witness store's newest lease entry from a peer that acknowledges our heartbeats.
    /// Such a peer will not fail over on the strength of an earlier entry.
    fn read_peer_store_head(&mut self, cx: RuleContext<'_>) {
        let Some(peer) = cx.partner().filter(|peer| peer.is_alive()) else {
            return;
        };
        let fresh = peer.contact.last == Some(cx.clock.now)
            && peer.incarnation.proof.given
            && !peer.incarnation.lags
            && !has_voted_us_out(cx, peer);
        let announced = peer.vote(cx.settings).and_then(|vote| vote.store);
        self.store.excludes_peer &= self.exclusion_request(cx).is_some();
        if fresh && let Some(newest) = announced {
            self.store.adopt_announced(newest);
        }

        // A new daemon that has not read the store cannot announce the entry of its predecessor, nor rely on it.
        let knows_no_entry = peer
            .vote(cx.settings)
            .is_some_and(|vote| vote.store.is_none());
        if fresh
            && knows_no_entry
            && self.answered_by(cx, peer) > Some(self.store.changed_at)
            && cx.settings.rules.include(Rules::LateEvidence)
        {
            self.store.excludes_us = false;
        }
    }

    fn cast_vote(&mut self, cx: RuleContext<'_>) {
        if cx.third_voter() != Some(&ThirdVoter::Node) || cx.clock.stalls.draining {
            return;
        }
        let voter = |peer: &Peer| {
            let timeout = peer.failure_timeout(cx.deadtime());
            // Schedule a wake-up for when the peer times out, since our vote may change then.
            cx.clock.due(peer.contact.silence.reaches(timeout));
            let silence = peer.contact.silence.lasting(cx.clock.now);
            VoterView {
                index: cx.node_index(&peer.name),
                silence,
                timeout,
                vote: peer.vote(cx.settings),
            }
        };
        let mut voters = cx.peers.values().map(voter);
        let (Some(one), Some(other)) = (voters.next(), voters.next()) else {
            return;
        };
        self.ballot.update(one, other);
        self.ballot.update(other, one);
        self.ballot
            .excluded
            .take_if(|out| self.agreed.spares == Some(*out));
    }

    /// Builds the vote for the next heartbeat and sends any due store request. Must run after the
    /// groups are reconciled.
    pub(crate) fn request_votes(
        &mut self,
        cx: RuleContext<'_>,
        sender: &mut HeartbeatSender,
        outbox: &mut OutputQueue,
    ) {
        self.track_withdrawal_promise(cx);

        // Send no vote while there is a legacy peer. The witness answers only votes, so Heartbeat
        // never receives its messages.
        let third = if cx.peers.values().any(Peer::is_legacy) {
            None
        } else {
            cx.settings.quorum.as_ref()
        };
        let vote = third.map(|third| self.own_vote(cx, third.digest));
        // A new witness store entry needs no extra heartbeat: an active node without its peer
        // creates many.
        let urgent = |vote: Option<Vote>| {
            vote.map(|vote| Vote {
                store: None,
                wants_reply: false,
                ..vote
            })
        };
        let before = self.vote;
        let needs_reply = vote.is_some_and(|vote| vote.wants_reply);
        let begins = needs_reply
            && before.is_none_or(|before| {
                !before.wants_reply
                    || Some(before.exclusion_request) != vote.map(|w| w.exclusion_request)
            });
        if begins || urgent(vote) != urgent(before) {
            sender.send_now();
        }
        self.vote = vote;
        self.requesting_since = match self.requesting_since {
            _ if !needs_reply => None,
            Some(since) if !begins => Some(since),
            _ => Some(cx.clock.now),
        };
        self.send_store_request(cx, outbox);
    }

    /// Whether the peer is silent, suspected of having failed, or unable to answer.
    pub(super) fn is_missed(&self, cx: RuleContext<'_>, peer: &Peer) -> bool {
        if !peer.is_alive() {
            return true;
        }

        let timeout = cx.settings.timing.suspicion_timeout();
        let is_late = cx.clock.due(peer.contact.silence.reaches(timeout));
        if is_late || peer.first_sign(cx, self).is_some() {
            return true;
        }

        if let Some(lost_at) = self.probes_lost
            && self.answered_by(cx, peer) < Some(lost_at)
        {
            return true;
        }
        self.isolated_since(cx, peer).is_some()
    }

    fn own_vote(&self, cx: RuleContext<'_>, third: u32) -> Vote {
        let missed = cx.peers.values().filter(|peer| self.is_missed(cx, peer));
        let (challenge, response) = self.challenge_fields(cx);
        let exclusion = self.exclusion_request(cx);
        let me = cx.node_index(&cx.settings.me);
        Vote {
            quorum_digest: third,
            number: self.agreed.number,
            reaches_witness: self.reaches_witness(cx),
            wants_reply: self.needs_answer(cx, exclusion),
            misses: missed.fold(0, |bits, peer| bits | cx.node_index(&peer.name).bit()),
            missed: cx
                .peers
                .values()
                .any(|p| p.is_alive() && p.vote(cx.settings).is_some_and(|vote| vote.misses(me))),
            exclusion_request: exclusion,
            excluded: self.ballot.excluded,
            spares: self.agreed.spares,
            withdrawal_ms: self.withdrawal_ms(cx),
            store: self.store.newest,
            extended: cx.uses_extended_votes(),
            isolated: self.isolated,
            disk_failed: false,
            signal: self.signal(),
            challenge,
            response,
        }
    }

    fn needs_answer(&self, cx: RuleContext<'_>, exclusion: Option<ExclusionRequest>) -> bool {
        let needs_lease = cx
            .groups
            .iter()
            .any(|group| !matches!(group.claim_state(), ClaimState::Idle | ClaimState::Blocked));
        let moves = exclusion.is_some_and(|exclusion| exclusion.cause != ExclusionCause::Taken)
            && cx.peers.values().any(|peer| {
                (peer.is_gone() || self.isolated_since(cx, peer).is_some())
                    && !self.is_excluded_by_vote(cx, peer)
            });
        let witness_late = self.witness_late_at(cx).is_some_and(|at| cx.clock.due(at))
            && !self.is_witness_lost(cx);
        self.rule(cx.settings) != QuorumRule::Pair
            && (self.must_prove_contact(cx)
                || needs_lease && self.is_lease_old(cx, Duration::ZERO)
                || moves
                || !cx.has_witness_store() && self.awaits_offer(cx)
                || self.is_step_unconfirmed(cx) && cx.partner().is_some_and(Peer::is_alive)
                || witness_late)
    }

    /// When to repeat a heartbeat that no voter has answered.
    pub(crate) fn next_vote_retry(
        &self,
        cx: RuleContext<'_>,
        sender: &HeartbeatSender,
    ) -> Option<Moment> {
        let since = self.requesting_since?;
        let since = self
            .unanswered_sign_at
            .map_or(since, |blocker| blocker.max(since));
        let pause = match cx.clock.now.since(since) {
            asked if asked < HOST_CHECK_TIME => PROBE_PAUSE,
            asked
                if asked < FAST_RETRY_PERIOD
                    || cx.groups.iter().any(|group| group.has_addresses()) =>
            {
                FAST_INTERVAL
            }
            _ => return None,
        };
        Some(sender.last_sent_at + pause.min(cx.keepalive()))
    }

    /// Whether to reply to this heartbeat immediately. Rate-limited, so that two nodes that both
    /// ask do not loop. A serial link limits the rate by itself, and the next request would cross it
    /// too late for the peer's lease.
    pub(crate) fn requests_response(
        &self,
        cx: RuleContext<'_>,
        sender: &HeartbeatSender,
        from: &NodeName,
        beat: &Beat,
    ) -> bool {
        if !beat.vote.is_some_and(|vote| vote.wants_reply) {
            return false;
        }
        if cx.clock.now.since(sender.last_sent_at) >= PROBE_PAUSE / 2 {
            return true;
        }

        let peer = cx.peers.get(from);
        cx.settings.rules.include(Rules::LateEvidence)
            && peer.is_some_and(|peer| peer.links.is_serial_only())
    }
}

/// Whether the peer has lost this node, and relies on its exclusion. After a pause that has stopped
/// this node's clock, the peer's last acknowledgement still looks recent.
fn has_voted_us_out(cx: RuleContext<'_>, peer: &Peer) -> bool {
    let Some(vote) = peer.vote(cx.settings) else {
        return false;
    };

    let me = cx.node_index(&cx.settings.me);
    let is_against_us = vote.exclusion_request.is_some_and(|it| it.against == me);
    is_against_us && vote.misses(me) && cx.settings.rules.include(Rules::LateEvidence)
}
