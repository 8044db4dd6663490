//! Exchanges votes with the other voters: reads their replies, builds our vote, and decides when to send it early.
//!
//! See stepping.rs for rule changes, lease.rs for the active node, and motion.rs for failover.

use super::ballot::Voter;
use crate::beat::{Beat, ClaimState};
use crate::cluster::Cluster;
use crate::fastdead::{EXAMINED, PROBE_PAUSE};
use crate::message::{Body, Message};
use crate::node::HURRY;
use crate::peer::Peer;
use crate::time::Moment;
use crate::vote::{Cause, Motion, Rule, ThirdVoice, Vote};
use std::time::Duration;

/// How long a standby repeats its vote request rapidly. It then uses regular heartbeats, since a partition may last for
/// days.
const HURRY_FOR: Duration = Duration::from_secs(5);

impl Cluster {
    /// The send time of our heartbeat that `beat` acknowledges.
    fn named_in(&self, beat: &Beat) -> Option<Moment> {
        let (me, life) = (&self.settings.me, self.life.identity.generation);
        self.voices.said_at(beat.hears.iter().find(|h| h.node == *me && h.generation == life)?.sequence)
    }

    pub(super) fn answered_by(&self, peer: &Peer) -> Option<Moment> {
        self.named_in(peer.life.beat.as_ref()?)
    }

    /// Handles a reply of the witness daemon. Replays are harmless, because a lease starts when the acknowledged
    /// heartbeat was sent.
    pub(crate) fn heard_witness(&mut self, message: &Message) {
        let Body::Status { beat: Some(beat), .. } = &message.body else { return };
        if let Some(hears) = beat.hears.iter().find(|hears| hears.node == self.settings.me) {
            self.outlive(hears);
        }
        let mark = beat.vote.and_then(|word| word.folder).map(|book| book.mark);
        // A granted term is never revoked, so accept it from a reply of any age.
        beat.copies.iter().for_each(|word| self.heard_line(word.copy, mark.map(|mark| (mark, word.line))));
        let (Some(word), said @ Some(_)) = (beat.vote, self.named_in(beat)) else { return };
        if said >= self.voices.contact.answered {
            (self.voices.contact.answered, self.voices.contact.out) = (said, word.out);
            self.voices.contact.mark = mark;
            self.voices.contact.extended = Some(word).filter(|word| word.extended && self.is_extended());
            if word.out != Some(self.seat(&self.settings.me)) {
                self.voices.by_witness = said;
            }
        }
    }

    /// Processes the voters' replies and updates our vote, the rule and the lease. Must run before the groups are
    /// reconciled.
    pub(crate) fn settle_voices(&mut self) {
        if self.settings.third.is_none() {
            return;
        }
        let me = Some(self.seat(&self.settings.me));
        let answers = self.peers.values().filter(|peer| self.word_of(peer).is_none_or(|word| word.out != me));
        self.voices.by_node = answers.map(|peer| self.answered_by(peer)).fold(self.voices.by_node, Option::max);
        self.read_folder_word();
        self.read_response();
        self.read_peer_number();
        self.cast_vote();
        self.settle_rule();
        self.settle_last();
        self.settle_lease();
        self.settle_isolation();
    }

    /// Adopts the latest store entry from a peer that acknowledges our heartbeats. Such a peer will not fail over on
    /// the strength of an earlier entry.
    fn read_folder_word(&mut self) {
        let Some(peer) = self.partner().filter(|peer| peer.is_alive()) else { return };
        let fresh = peer.heard.last == Some(self.clock.now) && peer.life.proof.given && !peer.life.lags;
        let announced = self.word_of(peer).and_then(|word| word.folder);
        self.voices.row.won &= self.motion().is_some();
        if fresh && let Some(newest) = announced {
            self.voices.row.told(newest);
        }
    }

    fn cast_vote(&mut self) {
        if self.third_voice() != Some(&ThirdVoice::Node) || self.clock.stalls.draining {
            return;
        }
        let voter = |peer: &Peer| {
            let patience = peer.patience(self.deadtime());
            // Schedule a wake-up for when the peer times out, since our vote may change then.
            self.clock.due(peer.heard.silence.reaches(patience));
            let silence = peer.heard.silence.lasting(self.clock.now);
            Voter { seat: self.seat(&peer.name), silence, patience, word: self.word_of(peer) }
        };
        let mut voters = self.peers.values().map(voter);
        let (Some(one), Some(other)) = (voters.next(), voters.next()) else { return };
        self.voices.ballot.weigh(one, other);
        self.voices.ballot.weigh(other, one);
        self.voices.ballot.out.take_if(|out| self.voices.agreed.spares == Some(*out));
    }

    /// Builds the vote for the next heartbeat and sends any due store request. Must run after the groups are
    /// reconciled.
    pub(crate) fn ask_voices(&mut self) {
        // Send no vote while there is a legacy peer. The witness answers only votes, so Heartbeat never receives its
        // messages.
        let third = self.settings.third.as_ref().filter(|_| !self.peers.values().any(Peer::is_old));
        let word = third.map(|third| self.own_word(third.digest));
        // A new store entry needs no extra heartbeat: an active node without its peer creates them constantly.
        let urgent = |word: Option<Vote>| word.map(|word| Vote { folder: None, asks: false, ..word });
        let (before, asks) = (self.voices.word, word.is_some_and(|word| word.asks));
        let begins = asks && before.is_none_or(|before| !before.asks || Some(before.motion) != word.map(|w| w.motion));
        if begins || urgent(word) != urgent(before) {
            self.voice.speak_now();
        }
        self.voices.word = word;
        self.voices.asks_since = match self.voices.asks_since {
            _ if !asks => None,
            Some(since) if !begins => Some(since),
            _ => Some(self.clock.now),
        };
        self.ask_folder();
    }

    /// Is that peer silent, suspected, or unable to answer?
    pub(super) fn is_missed(&self, peer: &Peer) -> bool {
        let late = || self.clock.due(peer.heard.silence.reaches(self.settings.timing.suspicion()));
        let unprobed = || self.voices.probes_lost.is_some_and(|lost| self.answered_by(peer) < Some(lost));
        !peer.is_alive()
            || late()
            || self.first_sign(peer).is_some()
            || unprobed()
            || self.isolated_since(peer).is_some()
    }

    fn own_word(&self, third: u32) -> Vote {
        let missed = self.peers.values().filter(|peer| self.is_missed(peer));
        let (challenge, response) = self.challenge_word();
        let (motion, me) = (self.motion(), self.seat(&self.settings.me));
        Vote {
            third,
            number: self.voices.agreed.number,
            reaches: self.reaches_witness(),
            asks: self.needs_answer(motion),
            misses: missed.fold(0, |bits, peer| bits | self.seat(&peer.name).bit()),
            missed: self.peers.values().any(|p| p.is_alive() && self.word_of(p).is_some_and(|word| word.misses(me))),
            motion,
            out: self.voices.ballot.out,
            spares: self.voices.agreed.spares,
            backs_ms: self.backs_ms(),
            folder: self.voices.row.newest,
            extended: self.is_extended(),
            isolated: self.voices.isolated,
            disk_failed: false,
            challenge,
            response,
        }
    }

    fn needs_answer(&self, motion: Option<Motion>) -> bool {
        let needs_lease =
            self.groups.iter().any(|group| !matches!(group.here(), ClaimState::Idle | ClaimState::Blocked));
        let moves = motion.is_some_and(|motion| motion.cause != Cause::Taken)
            && self
                .peers
                .values()
                .any(|peer| (peer.is_gone() || self.isolated_since(peer).is_some()) && !self.is_seconded(peer));
        let witness_late = self.witness_late_at().is_some_and(|at| self.clock.due(at)) && !self.is_witness_lost();
        self.rule() != Rule::Pair
            && (self.voices.doubt.is_some()
                || needs_lease && self.is_lease_old(Duration::ZERO)
                || moves
                || self.is_step_unconfirmed() && self.partner().is_some_and(Peer::is_alive)
                || witness_late)
    }

    /// When to repeat a heartbeat that no voter has answered.
    pub(crate) fn ask_voices_at(&self) -> Option<Moment> {
        let since = self.voices.asks_since?;
        let since = self.voices.doubt.map_or(since, |doubt| doubt.max(since));
        let pause = match self.clock.now.since(since) {
            asked if asked < EXAMINED => PROBE_PAUSE,
            asked if asked < HURRY_FOR || self.groups.iter().any(|group| group.has_addresses()) => HURRY,
            _ => return None,
        };
        Some(self.voice.last_said + pause.min(self.keepalive()))
    }

    /// Whether to reply to this heartbeat immediately. Rate-limited, so that two nodes that both ask do not loop.
    pub(crate) fn asks_for_answer(&self, beat: &Beat) -> bool {
        beat.vote.is_some_and(|word| word.asks) && self.clock.now.since(self.voice.last_said) >= PROBE_PAUSE / 2
    }
}
