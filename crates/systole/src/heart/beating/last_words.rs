//! The last words of this node, left with hands: what it says when heart has died without one and all is released.
//! Not here: what they are (core, node/last_words.rs), saying them (hands, last_words.rs).

use super::Heart;
use crate::bridge::ToHands;
use std::sync::Arc;
use systole_core::{Beat, Body, Cluster, Generation, Message, Sequence};
use systole_sys::wait;

/// Whether what was left with hands still holds. Asked of each message that is said, not of the core in each turn: to make
/// the words costs as much as a beat.
#[derive(Debug, Default)]
pub struct LastWords {
    /// Hands has none, or none that hold.
    stale: bool,
    /// The last beat that was said, and by which life.
    beat: Option<(Option<Generation>, Arc<Beat>)>,
    /// From this number on they are no longer ahead of ours by enough.
    until: Sequence,
    /// Not again before.
    rests_until_ns: u64,
}

/// A takeover of a thousand groups changes the words a thousand times, and to make them is slow for heart and slower for hands. So
/// they rest for this multiple of the time they took. With a few groups that is negligible.
const REST: u64 = 50;

impl LastWords {
    /// Another hands is there, which knows of none.
    pub fn renew(&mut self) {
        (self.stale, self.rests_until_ns) = (true, 0);
    }

    /// Would hands have to say something else from now on? What changes here is said in a beat at once.
    pub fn heard(&mut self, message: &Message) {
        self.stale |= message.sequence.is_some_and(|number| number >= self.until);
        let Body::Status { beat: Some(beat), .. } = &message.body else { return };
        let same = |(life, old): &(Option<Generation>, Arc<Beat>)| {
            *life == message.generation && old.claims == beat.claims && old.leaving == beat.leaving
        };
        self.stale |= !self.beat.as_ref().is_some_and(same);
        self.beat = Some((message.generation, Arc::clone(beat)));
    }
}

impl Heart {
    /// Leaves other last words with hands, if the ones before do not hold any more.
    pub(super) fn leave_last_words(&mut self) {
        let begun_ns = wait::monotonic_ns();
        let rests = begun_ns < self.last_words.rests_until_ns;
        if self.farewell_ns.is_some() || rests || !std::mem::take(&mut self.last_words.stale) {
            return;
        }
        self.last_words.until = Sequence(self.core.newest_beat().0.saturating_add(Cluster::LAST_WORDS_HOLD));
        self.hands.say(&ToHands::LastWords { messages: self.core.last_words(), life: self.session.life() });
        let end_ns = wait::monotonic_ns();
        self.last_words.rests_until_ns = end_ns + REST * (end_ns - begun_ns);
    }
}

#[cfg(test)]
mod tests;
