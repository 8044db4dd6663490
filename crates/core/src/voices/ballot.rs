//! How a witness daemon or a third node decides which of the two other nodes to exclude from the quorum.

use crate::fastdead::EXAMINED;
use crate::vote::{Cause, Motion, Seat, Vote};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// One of the two other nodes, as seen by the third voter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Voter {
    pub(super) seat: Seat,
    /// The time since the node's last heartbeat, at most the third voter's uptime: it may have granted a lease just
    /// before it restarted.
    pub(super) silence: Duration,
    /// The time without heartbeats after which the node's lease has certainly expired.
    pub(super) patience: Duration,
    pub(super) word: Option<Vote>,
}

/// The third voter's decision. It has a single field, so that both nodes can never be excluded at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Ballot {
    pub(super) out: Option<Seat>,
}

impl Ballot {
    /// Updates the decision from the latest vote of `mover`, which may ask to exclude `other`.
    pub(super) fn weigh(&mut self, mover: Voter, other: Voter) {
        let Some(word) = mover.word.filter(|_| mover.silence < mover.patience) else { return };
        let undecided = self.out.is_none();
        let Some(Motion { cause, .. }) = word.motion.filter(|motion| motion.against == other.seat) else {
            // Only the node that may have acted on an exclusion can lift it.
            self.out = self.out.filter(|out| *out != other.seat || word.misses(other.seat));
            return;
        };
        let granted = match cause {
            _ if other.silence >= other.patience => true,
            // A node that already knows of the partition was alive after the sign of failure, and may have renewed its
            // lease.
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
