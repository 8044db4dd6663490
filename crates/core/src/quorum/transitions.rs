//! Changes the quorum rule: towards `Majority` when both nodes can use the witness, and back to `Pair` when they
//! cannot.
//!
//! A rule number is persisted before it is followed or announced. See vote.rs for the allowed steps.

use super::RulePersistence;
use crate::cluster::Cluster;
use crate::peer::{Peer, PeerPresence};
use std::time::Duration;
use systole_types::api::output::{Event, Output};
use systole_types::time::Moment;
use systole_types::vote::{QuorumRecord, QuorumRule, ThirdVoter, Vote};

/// How long a late witness is retried (ten attempts) before it counts as unreachable.
const LOST_AFTER: Duration = Duration::from_secs(1);
/// The time allowed to reconnect to the witness after a partition. Without it, a flapping link would switch the quorum
/// off.
const RECONNECT_GRACE: Duration = Duration::from_secs(13);
/// The minimum timeout for persisting a rule change.
const PERSIST_TIMEOUT: Duration = Duration::from_secs(2);
/// An upper limit that no real cluster reaches. Higher rule numbers are ignored, to rule out overflow.
const NUMBER_MAX: u64 = 1 << 60;

impl Cluster {
    pub(crate) fn third_voter(&self) -> Option<&ThirdVoter> {
        self.settings.third.as_ref().map(|third| &third.voter)
    }

    /// The rule that this node follows.
    pub fn rule(&self) -> QuorumRule {
        match self.settings.third {
            Some(_) => QuorumRule::in_force(self.quorum.agreed.number, self.quorum.peer_number),
            None => QuorumRule::Pair,
        }
    }

    pub(super) fn is_extended(&self) -> bool {
        self.settings.third.as_ref().is_some_and(|third| third.extended)
    }

    /// Whether both this node and the peer support [`Vote::extended`].
    pub(super) fn is_extended_peer(&self, peer: &Peer) -> bool {
        self.is_extended() && self.vote_of(peer).is_some_and(|word| word.extended)
    }

    /// Reads the peer's rule number. A new one is accepted only from a heartbeat proven to be fresh, and stays valid
    /// while the peer is unreachable.
    pub(super) fn read_peer_number(&mut self) {
        let Some(peer) = self.partner().filter(|peer| peer.incarnation.beat.is_some()) else { return };
        let is_known = |number: &u64| peer.incarnation.proof.given || self.quorum.peer_number == Some(*number);
        let number = self.vote_of(peer).filter(|_| self.is_extended_peer(peer)).map(|word| word.number);
        let number = number.filter(is_known);
        let before = self.rule();
        self.quorum.peer_number = number;
        self.emit_rule_change(before);
    }

    /// Whether both nodes are in the same transition, and the peer has not yet acknowledged our rule number.
    pub(super) fn is_step_unconfirmed(&self) -> bool {
        let number = self.quorum.agreed.number;
        let announced = self.quorum.announced;
        let confirmed = |peer: &Peer| announced.is_some_and(|sequence| self.has_acknowledged(peer, sequence));
        let awaits =
            |peer: &Peer| self.vote_of(peer).is_some_and(|word| QuorumRule::awaits_confirmation(number, word.number));
        self.partner().is_some_and(|peer| self.is_extended_peer(peer) && awaits(peer) && !confirmed(peer))
    }

    /// The identity of the witness, if it is part of the quorum and stores write grants.
    pub(crate) fn witness_identity(&self) -> Option<u32> {
        let folder = || self.quorum.agreed.store.filter(|_| self.has_witness_store() && self.is_agreed_store());
        self.quorum.witness.mark.or_else(folder).filter(|_| self.rule() == QuorumRule::Majority)
    }

    pub(crate) fn has_witness_store(&self) -> bool {
        matches!(self.third_voter(), Some(ThirdVoter::Store { .. }))
    }

    /// The peer's latest vote, if the peer has the same quorum configuration.
    pub(crate) fn vote_of(&self, peer: &Peer) -> Option<Vote> {
        let third = self.settings.third.as_ref()?.digest;
        peer.incarnation.beat.as_ref()?.vote.filter(|vote| vote.third == third && vote.number < NUMBER_MAX)
    }

    /// Whether a live peer takes no part in our quorum: it runs an older version or Heartbeat, or has another witness.
    pub(super) fn ignores_quorum(&self, peer: &Peer) -> bool {
        let speaks = peer.is_alive() && peer.incarnation.proof.given && peer.incarnation.beat.is_some();
        peer.is_legacy() || speaks && self.vote_of(peer).is_none()
    }

    /// The end of this node's last stall, or its start time. Timeouts of other voters never start earlier.
    pub(super) fn awake_since(&self) -> Moment {
        self.clock.stalls.woke.map_or(self.incarnation.started, |(at, _)| at)
    }

    /// When the regular reply of the witness daemon is overdue, and retries begin.
    pub(super) fn witness_late_at(&self) -> Option<Moment> {
        let answered = self.quorum.witness.answered.unwrap_or_default().max(self.awake_since());
        matches!(self.third_voter()?, ThirdVoter::Daemon(_))
            .then(|| answered + self.settings.timing.suspicion_timeout())
    }

    pub(super) fn is_witness_lost(&self) -> bool {
        let overdue = self.witness_late_at().map(|at| at + LOST_AFTER).or_else(|| self.store_deadline());
        let failed = self.quorum.witness.trouble.is_some() || self.quorum.challenges.has_failed();
        failed || self.unheard_by_witness().is_some() || overdue.is_some_and(|at| self.clock.due(at))
    }

    /// The peer, if its heartbeats have reached this node for a deadtime but do not reach the witness daemon.
    pub(super) fn unheard_by_witness(&self) -> Option<&Peer> {
        let answer = self.quorum.witness.extended?;
        let peer = self.partner()?;
        let now = self.clock.now;
        let is_steady = now.since(peer.alive_since()?) > self.deadtime() + self.max_heartbeat_gap()
            && peer.heard.silence.lasting(now) < self.max_heartbeat_gap();
        (is_steady && answer.misses(self.node_index(&peer.name))).then_some(peer)
    }

    /// Whether to announce the witness as usable.
    ///
    /// To enable the quorum, the witness must have answered for a deadtime, so that a flapping one does not cause
    /// constant disk writes. The local disk must work too, or the peer would be stuck in a transition, where it cannot
    /// fail over.
    pub(super) fn reaches_witness(&self) -> bool {
        let steady = |since: Moment| self.clock.due(since + self.deadtime());
        let node = self.third_voter() == Some(&ThirdVoter::Node);
        match self.rule() {
            QuorumRule::Pair => {
                let works = || self.quorum.witness.steady_since.is_some_and(steady) && self.is_store_verified();
                self.quorum.disk == RulePersistence::Written && (node || works())
            }
            _ => {
                !self.is_witness_lost()
                    || self.quorum.witness.apart_at.is_some_and(|at| !self.clock.due(at + RECONNECT_GRACE))
            }
        }
    }

    pub(super) fn reconcile_quorum_rule(&mut self) {
        let answers = self.quorum.witness.answered.is_some() && !self.is_witness_lost();
        let now = self.clock.now;
        let missed = |peer: &Peer| {
            peer.heard.last.is_some() && peer.heard.silence.lasting(now) > self.max_heartbeat_gap() + LOST_AFTER / 2
        };
        let apart = self.partner().is_some_and(|peer| peer.presence != PeerPresence::Left && missed(peer));
        let apart = apart || !self.quorum.withheld.is_empty();
        let contact = &mut self.quorum.witness;
        contact.apart_at = contact.apart_at.max(apart.then_some(now));
        contact.steady_since = answers.then_some(contact.steady_since.unwrap_or(now));
        let stranger = self.peers.values().find(|peer| self.ignores_quorum(peer));
        if let Some(node) = stranger.map(|peer| peer.name.clone())
            && self.rule() != QuorumRule::Pair
        {
            // Go straight to `Pair`: that peer ignores the quorum anyway, so a transition would protect nothing.
            self.quorum.agreed.number = self.quorum.agreed.number.next_multiple_of(4);
            self.quorum.disk = RulePersistence::Unknown;
            self.quorum.announced = None;
            let why = format!("{node} has different witness settings or runs an earlier version");
            self.emit(Event::Rule { rule: QuorumRule::Pair, why });
        }
        let next = match self.quorum.disk {
            RulePersistence::Unknown => Some(self.quorum.agreed),
            RulePersistence::Writing(_) => None,
            RulePersistence::Written => {
                let next = QuorumRecord {
                    spares: self.next_spared(),
                    ..self.next_quorum_record().unwrap_or(self.quorum.agreed)
                };
                (next != self.quorum.agreed).then_some(next)
            }
        };
        if let Some(agreed) = next
            && self.incarnation.hands.up
        {
            self.quorum.disk = RulePersistence::Writing(now);
            self.outbox.push(Output::PersistRule { agreed });
        }
    }

    /// The next quorum record. `None` unless every peer is alive and acknowledges our heartbeats.
    fn next_quorum_record(&self) -> Option<QuorumRecord> {
        let answers = |peer: &Peer| {
            peer.is_alive() && peer.incarnation.proof.given && !peer.incarnation.lags && !peer.is_leaving()
        };
        let mut numbers = (u64::MAX, 0);
        let mut works = self.reaches_witness();
        let mut folder = self.quorum.agreed.store;
        for peer in self.peers.values() {
            if !answers(peer) {
                return None;
            }
            let word = self.vote_of(peer)?;
            numbers = (numbers.0.min(word.number), numbers.1.max(word.number));
            let marks = word.store.zip(self.quorum.store.newest).map(|(theirs, ours)| (theirs.identity, ours.identity));
            works &= word.reaches && marks.is_none_or(|(theirs, ours)| theirs == ours);
            folder = marks.filter(|(theirs, ours)| theirs == ours).map(|(mark, _)| mark).or(folder);
        }
        // Require a fresh lease from a node, because the witness cannot renew it during a transition.
        let leased = self.quorum.by_node.is_some_and(|at| self.clock.now.since(at) < self.settings.timing.renewal());
        let number = self.quorum.agreed.number;
        // Enter a transition only at the moment a heartbeat arrives. A node that has lost the witness may have lost its
        // peer too, or the peer may just have died, and a node cannot finish a transition alone.
        let joins = self.is_extended() && !QuorumRule::of(number).is_transition() && numbers.1 > number;
        let heard = self.rule() != QuorumRule::Majority && !joins
            || self.partner().is_none_or(|peer| peer.heard.last == Some(self.clock.now));
        let may_step = leased && heard && !self.incarnation.is_leaving() && !self.is_step_unconfirmed();
        let next = if may_step { QuorumRule::step(number, numbers, works) } else { None };
        Some(QuorumRecord { number: next.unwrap_or(number), store: folder, ..self.quorum.agreed })
    }

    /// Applies a quorum record once the hands process has persisted it.
    pub(crate) fn rule_written(&mut self, agreed: QuorumRecord) {
        if !matches!(self.quorum.disk, RulePersistence::Writing(_)) || agreed.number < self.quorum.agreed.number {
            return;
        }
        if self.is_step_abandoned(agreed.number) {
            // The new number was never announced, so the previous one can be written back.
            self.quorum.agreed = QuorumRecord { number: self.quorum.agreed.number, ..agreed };
            self.quorum.disk = RulePersistence::Unknown;
            return;
        }
        let before = self.rule();
        self.quorum.announced.take_if(|_| agreed.number != self.quorum.agreed.number);
        self.quorum.disk = RulePersistence::Written;
        self.quorum.agreed = agreed;
        self.emit_rule_change(before);
    }

    /// Has the write of the rule missed its deadline, as on a disk that is full or hangs?
    pub(super) fn is_write_overdue(&self) -> bool {
        let RulePersistence::Writing(since) = self.quorum.disk else { return false };
        self.clock.now.since(since.max(self.awake_since())) > self.deadtime().max(PERSIST_TIMEOUT)
    }

    /// Whether to abandon a transition because a peer may have died during the write. A node cannot finish a transition
    /// without its peers.
    fn is_step_abandoned(&self, number: u64) -> bool {
        let enters = QuorumRule::of(number).is_transition() && number == self.quorum.agreed.number + 1;
        enters
            && self.is_extended()
            && (self.is_write_overdue() || self.peers.values().any(|peer| self.is_missed(peer)))
    }

    fn emit_rule_change(&mut self, before: QuorumRule) {
        let (rule, Some(voter)) = (self.rule(), self.third_voter()) else { return };
        let why = match rule {
            QuorumRule::Majority if rule != before => format!("{voter} has a vote"),
            QuorumRule::Pair if rule != before => format!("{voter} is not usable by every node"),
            _ => return,
        };
        self.emit(Event::Rule { rule, why });
    }
}
