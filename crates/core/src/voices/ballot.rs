//! The vote of a third voice that hears beats, be it a witness or a node: which of the two others it counts out.
//! Not here: hearing them (witness.rs, asking.rs).

use crate::fastdead::EXAMINED;
use crate::vote::{Cause, Motion, Seat, Vote};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// One of the two, as the voice hears it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Voter {
    pub(super) seat: Seat,
    /// Counted from the start of the voice at the earliest: it may have answered a lease just before.
    pub(super) silence: Duration,
    /// After this silence its lease is over.
    pub(super) patience: Duration,
    pub(super) word: Option<Vote>,
}

/// One field, so that never both are out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Ballot {
    pub(super) out: Option<Seat>,
}

impl Ballot {
    /// Weighs the newest word of `mover`.
    pub(super) fn weigh(&mut self, mover: Voter, other: Voter) {
        let Some(word) = mover.word.filter(|_| mover.silence < mover.patience) else { return };
        let undecided = self.out.is_none();
        let Some(Motion { cause, .. }) = word.motion.filter(|motion| motion.against == other.seat) else {
            // Only the node that may have used the vote can give it back.
            self.out = self.out.filter(|out| *out != other.seat || word.misses(other.seat));
            return;
        };
        let granted = match cause {
            _ if other.silence >= other.patience => true,
            // A node that knows of the split has outlived the sign, and may have been answered since.
            Cause::Sign => {
                let unaware = other.word.is_some_and(|word| !word.misses(mover.seat) && !word.missed);
                undecided && other.silence >= EXAMINED / 2 && unaware
            }
            Cause::Silence => undecided && !word.isolated && other.word.is_some_and(|word| word.isolated),
            Cause::Taken => undecided,
        };
        if granted {
            self.out = Some(other.seat);
        }
    }
}
