//! From one rule to the next: up when the witness works for both nodes, down when it does not. A number lies on disk before it
//! is followed or said. Not here: which step may follow (vote.rs).

use super::Disk;
use crate::cluster::Cluster;
use crate::output::{Event, Output};
use crate::peer::{Peer, Presence};
use crate::time::Moment;
use crate::vote::{Agreed, Rule, ThirdVoice, Vote};
use std::time::Duration;

/// A witness whose answer is late is asked ten times more before it counts as gone.
const LOST_AFTER: Duration = Duration::from_secs(1);
/// After a split the witness gets this long to be reached again, for a folder by a new connection. Otherwise a cable that comes
/// and goes would find the nodes as a pair.
const REACHED_AGAIN: Duration = Duration::from_secs(13);
/// No cluster counts so far, and nothing may overflow.
const NUMBER_MAX: u64 = 1 << 60;

impl Cluster {
    pub(crate) fn third_voice(&self) -> Option<&ThirdVoice> {
        self.settings.third.as_ref().map(|third| &third.voice)
    }

    /// The rule that this node follows.
    pub fn rule(&self) -> Rule {
        if self.settings.third.is_some() { Rule::of(self.voices.agreed.number) } else { Rule::Pair }
    }

    /// The mark of the witness, while it counts and keeps lines.
    pub(crate) fn witness_mark(&self) -> Option<u32> {
        let folder = || self.voices.agreed.folder.filter(|_| self.has_folder() && self.is_agreed_folder());
        self.voices.contact.mark.or_else(folder).filter(|_| self.rule() == Rule::Majority)
    }

    pub(crate) fn has_folder(&self) -> bool {
        matches!(self.third_voice(), Some(ThirdVoice::Folder { .. }))
    }

    /// The newest word of a peer, if it names the same third voice.
    pub(crate) fn word_of(&self, peer: &Peer) -> Option<Vote> {
        let third = self.settings.third.as_ref()?.digest;
        peer.life.beat.as_ref()?.vote.filter(|vote| vote.third == third && vote.number < NUMBER_MAX)
    }

    /// A living peer that follows no rule of ours: an earlier version, a Heartbeat, or one with another witness.
    pub(super) fn knows_no_rule(&self, peer: &Peer) -> bool {
        let speaks = peer.is_alive() && peer.life.proof.given && peer.life.beat.is_some();
        peer.is_old() || speaks && self.word_of(peer).is_none()
    }

    /// Nobody is blamed for the time in which this node did not run.
    pub(super) fn awake_since(&self) -> Moment {
        self.clock.stalls.woke.map_or(self.life.started, |(at, _)| at)
    }

    /// When a witness machine is asked, because its regular answer is missing.
    pub(super) fn witness_late_at(&self) -> Option<Moment> {
        let answered = self.voices.contact.answered.unwrap_or_default().max(self.awake_since());
        matches!(self.third_voice()?, ThirdVoice::Machine(_)).then(|| answered + self.settings.timing.suspicion())
    }

    pub(super) fn is_witness_lost(&self) -> bool {
        let overdue = self.witness_late_at().map(|at| at + LOST_AFTER).or_else(|| self.folder_overdue_at());
        self.voices.contact.trouble.is_some() || overdue.is_some_and(|at| self.clock.due(at))
    }

    /// To rise, the witness must have answered for a deadtime: one that comes and goes would otherwise wear the disk. The disk
    /// must work too, or the other node would be left on a middle step, where it takes nothing.
    pub(super) fn reaches_witness(&self) -> bool {
        let steady = |since: Moment| self.clock.due(since + self.deadtime());
        let node = self.third_voice() == Some(&ThirdVoice::Node);
        match self.rule() {
            Rule::Pair => {
                self.voices.disk == Disk::Written && (node || self.voices.contact.steady_since.is_some_and(steady))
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
        contact.steady_since = contact.steady_since.or(Some(now)).filter(|_| answers);
        let stranger = self.peers.values().find(|peer| self.knows_no_rule(peer));
        if let Some(node) = stranger.filter(|_| self.rule() != Rule::Pair).map(|peer| peer.name.clone()) {
            // That node takes as it always did, so there is nothing to wait for.
            self.voices.agreed.number = self.voices.agreed.number.next_multiple_of(4);
            self.voices.disk = Disk::Unknown;
            let why = format!("{node} does not name the same third voice, or runs an earlier version");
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
        if let Some(agreed) = next.filter(|_| self.life.hands.up) {
            self.voices.disk = Disk::Writing(now);
            self.outbox.push(Output::RememberRule { agreed });
        }
    }

    /// Nothing unless every other node is heard, and answers.
    fn next_agreed(&self) -> Option<Agreed> {
        let answers = |peer: &Peer| peer.is_alive() && peer.life.proof.given && !peer.life.lags && !peer.is_leaving();
        let (mut numbers, mut works, mut folder) = ((u64::MAX, 0), self.reaches_witness(), self.voices.agreed.folder);
        for peer in self.peers.values() {
            let word = self.word_of(peer).filter(|_| answers(peer))?;
            numbers = (numbers.0.min(word.number), numbers.1.max(word.number));
            let marks = word.folder.zip(self.voices.row.newest).map(|(theirs, ours)| (theirs.mark, ours.mark));
            works &= word.reaches && marks.is_none_or(|(theirs, ours)| theirs == ours);
            folder = marks.filter(|(theirs, ours)| theirs == ours).map(|(mark, _)| mark).or(folder);
        }
        // On a middle step only another node renews the lease.
        let leased = self.voices.by_node.is_some_and(|at| self.clock.now.since(at) < self.settings.timing.renewal());
        let number = self.voices.agreed.number;
        // A node that misses the witness may be cut off from the other node too, and would stay on a middle step alone.
        let heard =
            self.rule() != Rule::Majority || self.partner().is_none_or(|peer| peer.heard.last == Some(self.clock.now));
        let next = Rule::step(number, numbers, works).filter(|_| leased && heard && !self.life.is_leaving());
        Some(Agreed { number: next.unwrap_or(number), folder, ..self.voices.agreed })
    }

    /// Hands has it on disk.
    pub(crate) fn rule_written(&mut self, agreed: Agreed) {
        if !matches!(self.voices.disk, Disk::Writing(_)) || agreed.number < self.voices.agreed.number {
            return;
        }
        let before = self.rule();
        (self.voices.disk, self.voices.agreed) = (Disk::Written, agreed);
        let (rule, Some(voice)) = (self.rule(), self.third_voice()) else { return };
        let why = match rule {
            Rule::Majority if rule != before => format!("{voice} counts"),
            Rule::Pair if rule != before => format!("{voice} does not work for every node"),
            _ => return,
        };
        self.tell(Event::Rule { rule, why });
    }
}
