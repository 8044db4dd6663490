//! The numbers under which this node speaks, and when it may.
//! Not here: what it says (node/speaking.rs).

use crate::clock::Clock;
use crate::message::Message;
use crate::names::Sequence;
use crate::node::history::History;
use crate::output::Event;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;

/// Beats out of turn within a tenth of a second: more than any decision needs, and no more than a flood of changes or
/// of forged frames may make us send.
const OUT_OF_TURN_MAX: u32 = 20;
const OUT_OF_TURN_SPAN: Duration = Duration::from_millis(100);
/// More than a silent node is asked until its dead time is over.
const OTHERS_MAX: usize = 64;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Voice {
    /// The number before the first one of this life.
    pub(crate) before_first: Sequence,
    /// The newest one said.
    pub(crate) said: Sequence,
    pub(crate) newest_beat: Sequence,
    /// What old peers may ask for again.
    pub(crate) history: History,
    next_beat: Moment,
    /// Something changed that the others must know now.
    say_now: bool,
    /// When the last beat was said.
    pub(crate) last_said: Moment,
    /// Since when, and how many beats were said out of turn.
    out_of_turn: (Moment, u32),
    /// Two beats, the second one at least two keepalives after the first.
    #[serde(default)]
    marks: [(Moment, Sequence); 2],
    /// The newest numbers under which something else than a beat was said.
    #[serde(default)]
    others: VecDeque<Sequence>,
}

impl Voice {
    pub(crate) fn starting(before_first: Sequence, now: Moment) -> Voice {
        Voice {
            before_first,
            said: before_first,
            newest_beat: Sequence(0),
            history: History::default(),
            next_beat: now,
            say_now: true,
            last_said: now,
            out_of_turn: (now, 0),
            marks: Default::default(),
            others: VecDeque::new(),
        }
    }

    /// A new life has numbers of its own; its beats go on.
    pub(crate) fn begin_life(&mut self, before_first: Sequence) {
        (self.before_first, self.said, self.say_now) = (before_first, before_first, true);
        self.marks = Default::default();
        self.others.clear();
        self.history.clear();
    }

    /// The next beat does not wait for its turn.
    pub(crate) fn speak_now(&mut self) {
        self.say_now = true;
    }

    pub(crate) fn has_news(&self) -> bool {
        self.say_now
    }

    /// The events that the other nodes must hear of at once.
    pub(crate) fn note(&mut self, event: &Event) {
        self.say_now |= matches!(
            event,
            Event::LocalState { .. }
                | Event::ShutdownBegun
                // After a cable is back, the peer must hear us before the neighbours do.
                | Event::Carrier { .. }
                | Event::MediumOpen { .. }
                | Event::PeerDead { .. }
                | Event::PeerRestarting { .. }
                // Our beat names the life that we know, so the peer can step past it.
                | Event::OldGeneration { .. }
                // Until the loser hears us, two machines answer.
                | Event::BothHold { .. }
        );
    }

    pub(crate) fn first(&self) -> Sequence {
        Sequence(self.before_first.0.saturating_add(1))
    }

    fn advance(&mut self) -> Sequence {
        self.said = Sequence(self.said.0.saturating_add(1));
        self.said
    }

    /// The number of anything but a beat.
    pub(crate) fn next_number(&mut self) -> Sequence {
        if self.others.len() >= OTHERS_MAX {
            self.others.pop_front();
        }
        let number = self.advance();
        self.others.push_back(number);
        number
    }

    /// Was something else than a beat said under that number?
    pub(crate) fn is_no_beat(&self, number: Sequence) -> bool {
        self.others.contains(&number)
    }

    /// The number of a beat that is said now.
    pub(crate) fn next_beat_number(&mut self, keepalive: Duration, now: Moment) -> Sequence {
        (self.say_now, self.last_said) = (false, now);
        self.newest_beat = self.advance();
        let [_, last] = self.marks;
        if now.since(last.0) >= keepalive * 2 {
            self.marks = [last, (now, self.newest_beat)];
        }
        self.newest_beat
    }

    /// Every peer that hears this node has this beat by now, or a later one.
    pub(crate) fn arrived(&self) -> Sequence {
        self.marks[0].1
    }

    /// Keeps what was said, if somebody may ask for it again.
    pub(crate) fn keep(&mut self, message: &Message, asked_again: bool) {
        if asked_again {
            self.history.keep(message);
        } else {
            self.history.clear();
        }
    }

    /// Is a beat to be said? `hurry_at`: when to say it again although nothing changed, because somebody has to answer.
    pub(crate) fn has_to_speak(&mut self, keepalive: Duration, hurry_at: Option<Moment>, clock: &Clock) -> bool {
        if clock.due(self.next_beat) {
            // Keep the rhythm; beats that were missed are not made up for in a burst.
            let behind = clock.now.since(self.next_beat).as_nanos() / keepalive.as_nanos().max(1);
            let steps = u32::try_from(behind).unwrap_or(u32::MAX).saturating_add(1);
            self.next_beat = self.next_beat + keepalive.saturating_mul(steps);
            return true;
        }
        (self.say_now || hurry_at.is_some_and(|at| clock.due(at))) && self.has_a_turn(clock)
    }

    /// Is there room for one more beat out of turn?
    fn has_a_turn(&mut self, clock: &Clock) -> bool {
        let (since, said) = self.out_of_turn;
        let begins = clock.now.since(since) >= OUT_OF_TURN_SPAN;
        if begins {
            self.out_of_turn = (clock.now, 1);
        } else if said < OUT_OF_TURN_MAX {
            self.out_of_turn = (since, said + 1);
        }
        begins || said < OUT_OF_TURN_MAX || clock.due(since + OUT_OF_TURN_SPAN)
    }
}
