//! What one group knows of the wire: the rounds of questions who has its addresses, and the answer that counts.
//! Not here: when a round is wanted (group/probing.rs), asking (hands).

use crate::question::Wire;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// After an answer the next round: soon while the address may just be expiring, later when that takes long.
const AGAIN: Duration = Duration::from_millis(200);
const AGAIN_LATER: Duration = Duration::from_secs(1);
/// After an answer that proves nothing.
const AGAIN_USELESS: Duration = Duration::from_secs(5);
/// Hands may overrun a round by this much. Then it is asked again.
const PATIENCE: Duration = Duration::from_secs(5);

/// What one group knows of the wire.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Probes {
    /// A round is under way since then.
    pub(crate) asked: Option<Moment>,
    /// It began before something that made it worthless. Its end is waited for all the same: a cable that flaps begins one
    /// round after the other, and never two at a time.
    pub(crate) void: bool,
    pub(crate) answer: Option<(Moment, Wire)>,
    /// Nobody answered in the last round, but in the one before it: asked once more at once, as a network that is slow for
    /// a moment looks the same.
    pub(crate) fell_silent: bool,
    /// The verdict of the node that is suspected, or its expected moment.
    pub(crate) since: Option<Moment>,
    pub(crate) told: Option<Wire>,
}

impl Probes {
    /// When the next round is due, if one is wanted.
    pub(crate) fn next_at(&self, span: Duration, now: Moment) -> Moment {
        if let Some(asked) = self.asked {
            return asked + span + PATIENCE;
        }
        match &self.answer {
            _ if self.fell_silent => now,
            None | Some((_, Wire::Silent)) => now,
            Some((at, Wire::Useless { .. })) => *at + AGAIN_USELESS,
            Some((at, Wire::Answered { .. })) => {
                let long = self.since.is_some_and(|since| now.since(since) > AGAIN_LATER * 10);
                *at + if long { AGAIN_LATER } else { AGAIN }
            }
        }
    }

    /// When it was first asked, and when the answer came that counts now.
    pub(crate) fn asked_and_answered(&self) -> Option<(Moment, Moment)> {
        self.since.zip(self.answer.as_ref().map(|(at, _)| *at))
    }

    /// Whatever came before proves nothing now.
    pub(crate) fn forget(&mut self) {
        *self = Probes { asked: self.asked, void: self.asked.is_some(), ..Probes::default() };
    }

    /// Hands is gone, and the round with it.
    pub(crate) fn lose_round(&mut self) {
        (self.asked, self.void) = (None, false);
    }
}
