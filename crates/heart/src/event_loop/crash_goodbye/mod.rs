//! Keeps the hands process supplied with a current goodbye: the final heartbeat that it sends to the peers if the heart
//! process crashes.

use super::Heart;
use std::sync::Arc;
use systole_core::Cluster;
use systole_protocol::bridge::ToHands;
use systole_sys::wait;
use systole_types::{Beat, Generation, Message, MessageBody, Sequence};

/// Tracks whether the crash notice, which is sent to the peers if this process dies, is still current. It inspects sent
/// messages, because rebuilding the notice in each loop iteration would cost as much as a heartbeat.
#[derive(Debug, Default)]
pub struct GoodbyeTracker {
    /// True if the hands process has no current notice to send to the peers if this process crashes.
    stale: bool,
    /// The last heartbeat sent, and its generation.
    beat: Option<(Option<Generation>, Arc<Beat>)>,
    /// The prepared crash notice uses future sequence numbers. It must be rebuilt when our heartbeats reach this
    /// number.
    until: Sequence,
    /// The earliest time at which the crash notice may be rebuilt.
    next_update_ns: u64,
}

/// After rebuilding the crash notice, wait this multiple of the time that it took. A failover of a thousand groups
/// would otherwise rebuild it a thousand times. With few groups the delay is negligible.
const BACKOFF_FACTOR: u64 = 50;

impl GoodbyeTracker {
    /// Forces the crash notice to be rebuilt, because a restarted hands process has no copy of it.
    pub fn renew(&mut self) {
        self.stale = true;
        self.next_update_ns = 0;
    }

    /// Checks whether a sent message makes the prepared crash notice out of date. That is enough, because every
    /// relevant change is sent in a heartbeat immediately.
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
    /// Updates the notice that the hands process sends to the peers if this process crashes, if it is out of date.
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
