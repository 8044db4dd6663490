//! Keeps the hands process supplied with a current goodbye: the final heartbeat that it sends to the peers if the heart
//! process crashes.

use super::Heart;
use std::sync::Arc;
use systole_core::Cluster;
use systole_protocol::bridge::ToHands;
use systole_sys::wait;
use systole_types::{Beat, Generation, Message, MessageBody, Sequence};

/// Tracks whether the stored goodbye is still valid. It inspects sent messages, because building a goodbye in each
/// iteration would cost as much as a heartbeat.
#[derive(Debug, Default)]
pub struct GoodbyeTracker {
    /// True if the hands process has no valid goodbye.
    stale: bool,
    /// The last heartbeat sent, and its generation.
    beat: Option<(Option<Generation>, Arc<Beat>)>,
    /// The goodbye uses future sequence numbers. It must be replaced when our heartbeats reach this one.
    until: Sequence,
    /// The earliest time for the next update.
    next_update_ns: u64,
}

/// After an update, wait this multiple of its duration. A failover of a thousand groups changes the goodbye a thousand
/// times, which is slow for both processes. With few groups the delay is negligible.
const BACKOFF_FACTOR: u64 = 50;

impl GoodbyeTracker {
    /// Forces an update for a restarted hands process.
    pub fn renew(&mut self) {
        self.stale = true;
        self.next_update_ns = 0;
    }

    /// Checks whether a sent message invalidates the goodbye. Every relevant change is sent in a heartbeat immediately.
    pub fn observe_sent(&mut self, message: &Message) {
        self.stale |= message.sequence.is_some_and(|number| number >= self.until);
        let MessageBody::Status { beat: Some(beat), .. } = &message.body else { return };
        let same = |(generation, old): &(Option<Generation>, Arc<Beat>)| {
            *generation == message.generation && old.claims == beat.claims && old.leaving == beat.leaving
        };
        self.stale |= !self.beat.as_ref().is_some_and(same);
        self.beat = Some((message.generation, Arc::clone(beat)));
    }
}

impl Heart {
    /// Sends a new goodbye to the hands process if the stored one is stale.
    pub(super) fn update_crash_goodbye(&mut self) {
        let begun_ns = wait::monotonic_ns();
        let too_soon = begun_ns < self.crash_goodbye.next_update_ns;
        if self.exit_deadline_ns.is_some() || too_soon || !std::mem::take(&mut self.crash_goodbye.stale) {
            return;
        }
        self.crash_goodbye.until = Sequence(self.core.newest_beat().0.saturating_add(Cluster::CRASH_NOTICE_VALID_FOR));
        self.hands.queue(&ToHands::CrashGoodbye { messages: self.core.crash_notice(), session_id: self.session.id() });
        let end_ns = wait::monotonic_ns();
        self.crash_goodbye.next_update_ns = end_ns + BACKOFF_FACTOR * (end_ns - begun_ns);
    }
}

#[cfg(test)]
mod tests;
