//! The guard's record of one peer: its current incarnation, candidates for the next one, and what we have acknowledged.

use super::word::Word;
use crate::beat::ClaimState;
use crate::message::{Body, Message};
use crate::names::{Generation, GroupId, NodeName, Sequence};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A message that is more than this many sequence numbers ahead does not replace a live peer's claims by itself.
const FAR: u64 = 500;
/// Maximum number of candidate incarnations per peer. More can only come from forged messages.
const LIVES_MAX: usize = 4;

type Number = (Generation, Sequence);

/// The reason why a sequence number of a peer must not be acknowledged or persisted.
#[derive(Debug)]
pub(super) enum SequenceError {
    Decreased { number: Number, before: Number },
    NeverReceived { number: Number, highest: Number },
}

impl fmt::Display for SequenceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |(generation, sequence): Number| format!("{} (generation {})", sequence.0, generation.0);
        match *self {
            Self::Decreased { number, before } => {
                write!(f, "{} is below the previous number, {}", show(number), show(before))
            }
            Self::NeverReceived { number, highest } => {
                write!(f, "{} is above the highest number received, {}", show(number), show(highest))
            }
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Speaker {
    pub(super) name: NodeName,
    /// The last message received before this daemon started.
    floor: Number,
    highest: Number,
    word: Option<Word>,
    /// Candidates: other generations, or numbers far ahead. They are tracked separately, as some may be replayed or
    /// forged.
    next: Vec<Word>,
    /// Our heartbeats have acknowledged the peer's newest message since its incarnation began.
    settled: bool,
    named: Number,
    remembered: Number,
    /// The shortest failure timeout that the observed heartbeat gaps allow.
    pub(super) early: Option<Duration>,
    /// The shortest failure timeout allowed while the peer is silent and its host reports the heartbeat port as closed.
    #[serde(default)]
    pub(super) refused: Option<Duration>,
    /// The shortest failure timeout allowed after a host probe. If the host answered, it is the lifetime of its
    /// addresses.
    #[serde(default, alias = "powerless")]
    pub(super) examined: Option<Duration>,
}

impl Speaker {
    pub(super) fn new(name: NodeName, floor: Number) -> Speaker {
        let nothing = Number::default();
        Speaker {
            name,
            floor,
            highest: floor,
            word: None,
            next: Vec::new(),
            settled: false,
            named: nothing,
            remembered: nothing,
            early: None,
            refused: None,
            examined: None,
        }
    }

    /// Records a message. Returns true if it is a duplicate or outdated, and so must have no effect. `said` is the
    /// range of our sequence numbers that it may acknowledge.
    pub(super) fn hear(
        &mut self,
        message: &Message,
        now: Moment,
        deadtime: Duration,
        said: Option<(Sequence, Sequence)>,
    ) -> bool {
        let Some(generation) = message.generation else { return false };
        let Some(sequence) = message.sequence else {
            self.hear_aside(message, generation, said);
            return false;
        };
        let number = (generation, sequence);
        if number <= self.floor {
            return true;
        }
        let before = self.highest;
        self.highest = before.max(number);
        let Some(word) = &mut self.word else {
            self.word = Word::begun(message, number, now);
            if let Some(word) = &mut self.word
                && before.0 == generation
            {
                // Later messages may have arrived before this first heartbeat. Everything below their numbers counts as
                // late.
                word.overtake(before.1.0, FAR);
            }
            return false;
        };
        if generation < word.life {
            let known = generation <= self.named.0;
            if !known {
                // The higher generation may have been forged. Track both until our heartbeats acknowledge one.
                self.hear_next(message, number, now);
            }
            return known;
        }
        if generation == word.life && sequence.0 <= word.top {
            if word.was_heard(sequence.0) {
                return true;
            }
            word.supplement(message, sequence.0);
            return false;
        }
        let fresh = now.since(word.at) < deadtime;
        if generation == word.life && (!fresh || sequence.0 - word.top <= FAR) {
            word.advance(message, sequence.0, now);
            // Only a new message of the current incarnation proves that the daemon is up. An older one may be replayed.
            (self.refused, self.examined) = (None, None);
            self.next.clear();
            return false;
        }
        self.settled = false;
        self.hear_next(message, number, now);
        if !fresh {
            self.go_on_in(|next| is_near(next, number));
        }
        false
    }

    /// Makes the first candidate that matches `it` the current incarnation.
    fn go_on_in(&mut self, it: impl Fn(&Word) -> bool) {
        if let Some(place) = self.next.iter().position(it) {
            let word = self.next.swap_remove(place);
            self.next.retain(|next| next.life > word.life);
            self.word = Some(word);
        }
    }

    fn hear_next(&mut self, message: &Message, number: Number, now: Moment) {
        let sequence = number.1.0;
        // Match candidates by sequence number too: a message far ahead within the same generation may be forged.
        if let Some(next) = self.next.iter_mut().find(|next| is_near(next, number)) {
            if sequence > next.top {
                next.advance(message, sequence, now);
            } else {
                // A shutdown notice may have overtaken the heartbeat that releases the groups.
                next.supplement(message, sequence);
            }
        } else if let Some(begun) = Word::begun(message, number, now) {
            self.next.push(begun);
            // Evict the candidate with the fewest messages: a real incarnation sends many consecutive ones.
            if self.next.len() > LIVES_MAX
                && let Some((least, _)) = self.next.iter().enumerate().min_by_key(|(_, next)| next.heard())
            {
                self.next.remove(least);
            }
        }
    }

    fn hear_aside(&mut self, message: &Message, generation: Generation, said: Option<(Sequence, Sequence)>) {
        let addressed = message.to.is_some() || message.to_uuid.is_some();
        let (Body::Ack { sequence }, Some((above, up_to))) = (&message.body, said) else { return };
        if let Some(word) = self.word.as_mut().filter(|w| w.life == generation)
            && addressed
            && *sequence > above
            && *sequence <= up_to
        {
            word.answers();
        }
    }

    /// Discounts a stall of this node, during which it could not receive anything.
    pub(super) fn excuse(&mut self, now: Moment, stall: Duration) {
        for word in self.word.iter_mut().chain(&mut self.next) {
            word.at = (word.at + stall).min(now);
        }
    }

    /// Returns the peer's claim on a group and its age, if it is younger than `deadtime`. The group counts as held only
    /// if all candidate incarnations agree.
    pub(super) fn claim(
        &self,
        group: GroupId,
        at_home: bool,
        judges_halves: bool,
        now: Moment,
        deadtime: Duration,
    ) -> Option<(ClaimState, Duration)> {
        let ago = |word: &Word| Some(now.since(word.at)).filter(|ago| *ago < deadtime);
        let says = |word: &Word| Some((word.state(group, at_home, judges_halves), ago(word)?));
        let known = self.word.as_ref().and_then(says);
        let mut next = self.next.iter().filter_map(says);
        match known {
            Some((state, _)) if !state.is_held() => known,
            _ => next.clone().find(|(state, _)| !state.is_held()).or(known).or_else(|| next.next()),
        }
    }

    /// Returns whether the peer's current incarnation is accepted, with no candidate pending.
    pub(super) fn is_settled(&self) -> bool {
        self.settled
    }

    /// Records that our heartbeat acknowledges the peer's message `number`.
    ///
    /// # Errors
    /// Fails if `number` is above the highest one received, or below the previous one.
    pub(super) fn is_named(&mut self, number: Number) -> Result<(), SequenceError> {
        let before = std::mem::replace(&mut self.named, number);
        // `top` may exceed `number`: only heartbeats are acknowledged, and other messages may have followed.
        self.go_on_in(|next| is_near(next, number) && next.top >= number.1.0);
        self.settled |= number == self.highest && self.next.is_empty();
        self.in_order(before, number)
    }

    /// Records that `number` is about to be persisted as the last message received from the peer.
    ///
    /// # Errors
    /// Fails in the same cases as [`Speaker::is_named`].
    pub(super) fn is_remembered(&mut self, number: Number) -> Result<(), SequenceError> {
        let before = self.remembered.max(self.floor);
        self.remembered = before.max(number);
        self.in_order(before, number)
    }

    fn in_order(&self, before: Number, number: Number) -> Result<(), SequenceError> {
        if number < before {
            Err(SequenceError::Decreased { number, before })
        } else if number > self.highest {
            Err(SequenceError::NeverReceived { number, highest: self.highest })
        } else {
            Ok(())
        }
    }
}

/// Returns whether a message has the candidate's generation and a sequence number close to its newest one.
fn is_near(next: &Word, (life, sequence): Number) -> bool {
    next.life == life && next.top.abs_diff(sequence.0) <= FAR
}
