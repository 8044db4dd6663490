//! Changes the quorum rule: towards `Majority` when both nodes can use the witness, and back to `Pair` when they
//! cannot.
//!
//! A rule number is persisted before it is followed or announced. See vote.rs for the allowed steps.

use super::Disk;
use crate::cluster::Cluster;
use crate::output::{Event, Output};
use crate::peer::{Peer, Presence};
use crate::time::Moment;
use crate::vote::{Agreed, Rule, ThirdVoice, Vote};
use std::time::Duration;

/// How long a late witness is retried (ten attempts) before it counts as unreachable.
const LOST_AFTER: Duration = Duration::from_secs(1);
/// The time allowed to reconnect to the witness after a partition. Without it, a flapping link would switch the quorum
/// off.
const REACHED_AGAIN: Duration = Duration::from_secs(13);
/// The minimum timeout for persisting a rule change.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);
/// An upper limit that no real cluster reaches. Higher rule numbers are ignored, to rule out overflow.
const NUMBER_MAX: u64 = 1 << 60;

impl Cluster {
    pub(crate) fn third_voice(&self) -> Option<&ThirdVoice> {
        self.settings.third.as_ref().map(|third| &third.voice)
    }

    /// The rule that this node follows.
    pub fn rule(&self) -> Rule {
        match self.settings.third {
            Some(_) => Rule::in_force(self.voices.agreed.number, self.voices.peer_number),
            None => Rule::Pair,
        }
    }

    pub(super) fn is_extended(&self) -> bool {
        self.settings.third.as_ref().is_some_and(|third| third.extended)
    }

    /// Whether both this node and the peer support [`Vote::extended`].
    pub(super) fn is_extended_peer(&self, peer: &Peer) -> bool {
        self.is_extended() && self.word_of(peer).is_some_and(|word| word.extended)
    }

    /// Reads the peer's rule number. A new one is accepted only from a heartbeat proven to be fresh, and stays valid
    /// while the peer is unreachable.
    pub(super) fn read_peer_number(&mut self) {
        let Some(peer) = self.partner().filter(|peer| peer.life.beat.is_some()) else { return };
        let is_known = |number: &u64| peer.life.proof.given || self.voices.peer_number == Some(*number);
        let number = self.word_of(peer).filter(|_| self.is_extended_peer(peer)).map(|word| word.number);
        let (number, before) = (number.filter(is_known), self.rule());
        self.voices.peer_number = number;
        self.tell_rule(before);
    }

    /// Whether both nodes are in the same transition, and the peer has not yet acknowledged our rule number.
    pub(super) fn is_step_unconfirmed(&self) -> bool {
        let (number, announced) = (self.voices.agreed.number, self.voices.announced);
        let confirmed = |peer: &Peer| announced.is_some_and(|sequence| self.has_reached(peer, sequence));
        let awaits =
            |peer: &Peer| self.word_of(peer).is_some_and(|word| Rule::awaits_confirmation(number, word.number));
        self.partner().is_some_and(|peer| self.is_extended_peer(peer) && awaits(peer) && !confirmed(peer))
    }

    /// The identity of the witness, if it is part of the quorum and stores write grants.
    pub(crate) fn witness_mark(&self) -> Option<u32> {
        let folder = || self.voices.agreed.folder.filter(|_| self.has_folder() && self.is_agreed_folder());
        self.voices.contact.mark.or_else(folder).filter(|_| self.rule() == Rule::Majority)
    }

    pub(crate) fn has_folder(&self) -> bool {
        matches!(self.third_voice(), Some(ThirdVoice::Folder { .. }))
    }

    /// The peer's latest vote, if the peer has the same quorum configuration.
    pub(crate) fn word_of(&self, peer: &Peer) -> Option<Vote> {
        let third = self.settings.third.as_ref()?.digest;
        peer.life.beat.as_ref()?.vote.filter(|vote| vote.third == third && vote.number < NUMBER_MAX)
    }

    /// Whether a live peer takes no part in our quorum: it runs an older version or Heartbeat, or has another witness.
    pub(super) fn knows_no_rule(&self, peer: &Peer) -> bool {
        let speaks = peer.is_alive() && peer.life.proof.given && peer.life.beat.is_some();
        peer.is_old() || speaks && self.word_of(peer).is_none()
    }

    /// The end of this node's last stall, or its start time. Timeouts of other voters never start earlier.
    pub(super) fn awake_since(&self) -> Moment {
        self.clock.stalls.woke.map_or(self.life.started, |(at, _)| at)
    }

    /// When the regular reply of the witness daemon is overdue, and retries begin.
    pub(super) fn witness_late_at(&self) -> Option<Moment> {
        let answered = self.voices.contact.answered.unwrap_or_default().max(self.awake_since());
        matches!(self.third_voice()?, ThirdVoice::Machine(_)).then(|| answered + self.settings.timing.suspicion())
    }

    pub(super) fn is_witness_lost(&self) -> bool {
        let overdue = self.witness_late_at().map(|at| at + LOST_AFTER).or_else(|| self.folder_overdue_at());
        let failed = self.voices.contact.trouble.is_some() || self.voices.challenges.has_failed();
        failed || self.unheard_by_witness().is_some() || overdue.is_some_and(|at| self.clock.due(at))
    }

    /// The peer, if its heartbeats have reached this node for a deadtime but do not reach the witness daemon.
    pub(super) fn unheard_by_witness(&self) -> Option<&Peer> {
        let (answer, peer, now) = (self.voices.contact.extended?, self.partner()?, self.clock.now);
        let is_steady = now.since(peer.alive_since()?) > self.deadtime() + self.patience()
            && peer.heard.silence.lasting(now) < self.patience();
        (is_steady && answer.misses(self.seat(&peer.name))).then_some(peer)
    }

    /// Whether to announce the witness as usable.
    ///
    /// To enable the quorum, the witness must have answered for a deadtime, so that a flapping one does not cause
    /// constant disk writes. The local disk must work too, or the peer would be stuck in a transition, where it cannot
    /// fail over.
    pub(super) fn reaches_witness(&self) -> bool {
        let steady = |since: Moment| self.clock.due(since + self.deadtime());
        let node = self.third_voice() == Some(&ThirdVoice::Node);
        match self.rule() {
            Rule::Pair => {
                let works = || self.voices.contact.steady_since.is_some_and(steady) && self.is_store_verified();
                self.voices.disk == Disk::Written && (node || works())
            }
            _ => {
                !self.is_witness_lost()
                    || self.voices.contact.apart_at.is_some_and(|at| !self.clock.due(at + REACHED_AGAIN))
            }
        }
    }

    pub(super) fn settle_rule(&mut self) {
        let (answers, now) = (self.voices.contact.answered.is_some() && !self.is_witness_lost(), self.clock.now);
        let missed = |peer: &Peer| {
            peer.heard.last.is_some() && peer.heard.silence.lasting(now) > self.patience() + LOST_AFTER / 2
        };
        let apart = self.partner().is_some_and(|peer| peer.presence != Presence::Left && missed(peer));
        let (apart, contact) = (apart || !self.voices.withheld.is_empty(), &mut self.voices.contact);
        contact.apart_at = contact.apart_at.max(apart.then_some(now));
        contact.steady_since = answers.then_some(contact.steady_since.unwrap_or(now));
        let stranger = self.peers.values().find(|peer| self.knows_no_rule(peer));
        if let Some(node) = stranger.map(|peer| peer.name.clone())
            && self.rule() != Rule::Pair
        {
            // Go straight to `Pair`: that peer ignores the quorum anyway, so a transition would protect nothing.
            self.voices.agreed.number = self.voices.agreed.number.next_multiple_of(4);
            (self.voices.disk, self.voices.announced) = (Disk::Unknown, None);
            let why = format!("{node} has different witness settings or runs an earlier version");
            self.tell(Event::Rule { rule: Rule::Pair, why });
        }
        let next = match self.voices.disk {
            Disk::Unknown => Some(self.voices.agreed),
            Disk::Writing(_) => None,
            Disk::Written => {
                let next = Agreed { spares: self.next_spared(), ..self.next_agreed().unwrap_or(self.voices.agreed) };
                (next != self.voices.agreed).then_some(next)
            }
        };
        if let Some(agreed) = next
            && self.life.hands.up
        {
            self.voices.disk = Disk::Writing(now);
            self.outbox.push(Output::RememberRule { agreed });
        }
    }

    /// The next quorum record. `None` unless every peer is alive and acknowledges our heartbeats.
    fn next_agreed(&self) -> Option<Agreed> {
        let answers = |peer: &Peer| peer.is_alive() && peer.life.proof.given && !peer.life.lags && !peer.is_leaving();
        let (mut numbers, mut works, mut folder) = ((u64::MAX, 0), self.reaches_witness(), self.voices.agreed.folder);
        for peer in self.peers.values() {
            if !answers(peer) {
                return None;
            }
            let word = self.word_of(peer)?;
            numbers = (numbers.0.min(word.number), numbers.1.max(word.number));
            let marks = word.folder.zip(self.voices.row.newest).map(|(theirs, ours)| (theirs.mark, ours.mark));
            works &= word.reaches && marks.is_none_or(|(theirs, ours)| theirs == ours);
            folder = marks.filter(|(theirs, ours)| theirs == ours).map(|(mark, _)| mark).or(folder);
        }
        // Require a fresh lease from a node, because the witness cannot renew it during a transition.
        let leased = self.voices.by_node.is_some_and(|at| self.clock.now.since(at) < self.settings.timing.renewal());
        let number = self.voices.agreed.number;
        // Enter a transition only at the moment a heartbeat arrives. A node that has lost the witness may have lost its
        // peer too, or the peer may just have died, and a node cannot finish a transition alone.
        let joins = self.is_extended() && !Rule::of(number).is_middle() && numbers.1 > number;
        let heard = self.rule() != Rule::Majority && !joins
            || self.partner().is_none_or(|peer| peer.heard.last == Some(self.clock.now));
        let may_step = leased && heard && !self.life.is_leaving() && !self.is_step_unconfirmed();
        let next = if may_step { Rule::step(number, numbers, works) } else { None };
        Some(Agreed { number: next.unwrap_or(number), folder, ..self.voices.agreed })
    }

    /// Applies a quorum record once the hands process has persisted it.
    pub(crate) fn rule_written(&mut self, agreed: Agreed) {
        if !matches!(self.voices.disk, Disk::Writing(_)) || agreed.number < self.voices.agreed.number {
            return;
        }
        if self.is_step_abandoned(agreed.number) {
            // The new number was never announced, so the previous one can be written back.
            self.voices.agreed = Agreed { number: self.voices.agreed.number, ..agreed };
            self.voices.disk = Disk::Unknown;
            return;
        }
        let before = self.rule();
        self.voices.announced.take_if(|_| agreed.number != self.voices.agreed.number);
        (self.voices.disk, self.voices.agreed) = (Disk::Written, agreed);
        self.tell_rule(before);
    }

    /// Has the write of the rule missed its deadline, as on a disk that is full or hangs?
    pub(super) fn is_write_overdue(&self) -> bool {
        let Disk::Writing(since) = self.voices.disk else { return false };
        self.clock.now.since(since.max(self.awake_since())) > self.deadtime().max(WRITTEN_WITHIN)
    }

    /// Whether to abandon a transition because a peer may have died during the write. A node cannot finish a transition
    /// without its peers.
    fn is_step_abandoned(&self, number: u64) -> bool {
        let enters = Rule::of(number).is_middle() && number == self.voices.agreed.number + 1;
        enters
            && self.is_extended()
            && (self.is_write_overdue() || self.peers.values().any(|peer| self.is_missed(peer)))
    }

    fn tell_rule(&mut self, before: Rule) {
        let (rule, Some(voice)) = (self.rule(), self.third_voice()) else { return };
        let why = match rule {
            Rule::Majority if rule != before => format!("{voice} has a vote"),
            Rule::Pair if rule != before => format!("{voice} is not usable by every node"),
            _ => return,
        };
        self.tell(Event::Rule { rule, why });
    }
}
