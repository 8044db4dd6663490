//! The receive window for one run of a peer's daemon: which sequence numbers have arrived, are missing, or need
//! acknowledging.

use crate::clock::CoreClock;
use crate::peer::candidate::JUMP_MAX;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use systole_types::names::Sequence;
use systole_types::time::Moment;

/// If more messages than this are lost at once, the window is reset without retransmission, as in Heartbeat.
pub(crate) const MISSING_MAX: u64 = 250;
/// The delay before a missing message is requested. Heartbeat sends some messages out of order, and on a serial link
/// they arrive 100 ms apart.
const FIRST_REQUEST_DELAY: Duration = Duration::from_millis(100);
/// The interval between retransmission requests for the same message.
const REQUEST_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of requests in one batch. Batches are [`BATCH_INTERVAL`] apart.
const BATCH_MAX: usize = 32;
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// Give up on a message after this many requests (ten seconds). Heartbeat itself never gives up.
const REQUESTS_MAX: u32 = 40;
/// Every tenth message is acknowledged.
pub(crate) const ACK_EVERY: u64 = 10;

/// The position of a sequence number in the receive window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SequencePosition {
    /// Already received, or too old to matter.
    Repeated,
    /// Missing until now.
    Late,
    /// Higher than any number received so far.
    Next,
}

/// The retry state of a missing message.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct MissingMessage {
    requests: u32,
    next_request: Moment,
}

/// The retransmission requests that are due.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RetransmitRequests {
    /// The sequence numbers to request, each in its own message.
    pub(crate) numbers: Vec<Sequence>,
    /// Inclusive ranges of the numbers that are requested for the first time.
    pub(crate) lost: Vec<(Sequence, Sequence)>,
    /// The sequence numbers of the missing messages that are no longer requested from now on.
    pub(crate) gone: Vec<Sequence>,
}

/// The sequence numbers received from one run of a peer's daemon. Tracks at most [`MISSING_MAX`] missing messages.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ReceiveWindow {
    /// The highest sequence number received. `None` before the first message.
    last: Option<u64>,
    missing: BTreeMap<u64, MissingMessage>,
    acknowledged: u64,
    /// No retransmission is requested before this time.
    pause_until: Moment,
    /// Whether a retransmission request is outstanding.
    asked: bool,
}

impl ReceiveWindow {
    /// Classifies a sequence number without recording it.
    pub(super) fn place(&self, number: Sequence) -> SequencePosition {
        match self.last {
            Some(last) if number.0 <= last && self.missing.contains_key(&number.0) => SequencePosition::Late,
            Some(last) if number.0 <= last => SequencePosition::Repeated,
            _ => SequencePosition::Next,
        }
    }

    /// Whether the number jumps further ahead than is plausible for a live peer.
    pub(super) fn is_far(&self, number: Sequence) -> bool {
        number.0.saturating_sub(self.last().0) > JUMP_MAX
    }

    /// Whether the jump to this sequence number is small enough for the skipped messages to be accepted later.
    pub(super) fn is_near(&self, number: Sequence) -> bool {
        number.0.saturating_sub(self.last().0) <= MISSING_MAX
    }

    /// Records a sequence number; duplicates change nothing. A peer's first message may have any number.
    pub(crate) fn count(&mut self, number: Sequence, now: Moment) -> SequencePosition {
        let place = self.place(number);
        match (place, self.last) {
            (SequencePosition::Repeated, _) => {}
            (SequencePosition::Late, _) => drop(self.missing.remove(&number.0)),
            (SequencePosition::Next, None) => {
                self.last = Some(number.0);
                self.acknowledged = number.0.saturating_sub(1);
            }
            (SequencePosition::Next, Some(last)) => {
                self.note_hole(last, number.0, now);
                self.last = Some(number.0);
            }
        }
        place
    }

    fn note_hole(&mut self, last: u64, number: u64, now: Moment) {
        let lost = number.saturating_sub(last).saturating_sub(1);
        if lost > MISSING_MAX {
            self.forget_missing();
            self.acknowledged = number.saturating_sub(1);
            return;
        }
        let unasked = MissingMessage { requests: 0, next_request: now + FIRST_REQUEST_DELAY };
        self.missing.extend((last.saturating_add(1)..number).map(|n| (n, unasked)));
        while self.missing.len() > usize::try_from(MISSING_MAX).unwrap_or(usize::MAX) {
            self.missing.pop_first();
        }
    }

    /// The highest sequence number received, or zero before the first.
    pub(crate) fn last(&self) -> Sequence {
        Sequence(self.last.unwrap_or(0))
    }

    /// Whether any message has arrived from this run of the peer's daemon.
    pub(super) fn has_begun(&self) -> bool {
        self.last.is_some()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Stops waiting for a message. Returns true if it was missing.
    pub(crate) fn give_up(&mut self, number: Sequence) -> bool {
        self.missing.remove(&number.0).is_some()
    }

    /// Stops waiting for all missing messages, as when the peer is gone.
    pub(super) fn forget_missing(&mut self) {
        self.missing.clear();
        self.asked = false;
    }

    /// The number to acknowledge now, if one has become due. `trigger` (0 to 9) spreads the acknowledgements of several
    /// nodes. An acknowledgement says that nothing up to its number is missing, so the highest one stands for all.
    pub(super) fn due_ack(&mut self, trigger: u64) -> Option<Sequence> {
        let whole = match self.missing.first_key_value() {
            Some((first, _)) => first.saturating_sub(1),
            None => self.last?,
        };
        let back = (whole % ACK_EVERY + ACK_EVERY - trigger % ACK_EVERY) % ACK_EVERY;
        let number = whole.checked_sub(back)?;
        if number <= self.acknowledged {
            return None;
        }
        self.acknowledged = number;
        Some(Sequence(number))
    }

    /// Returns the retransmission requests that are due, and marks them as sent.
    pub(crate) fn requests(&mut self, clock: &CoreClock) -> RetransmitRequests {
        let mut requests = RetransmitRequests::default();
        // The final `due` call of this loop schedules the wake-up for the next request.
        while self.next_request().is_some_and(|at| clock.due(at)) {
            self.request(&mut requests, clock.now);
        }
        requests
    }

    fn request(&mut self, requests: &mut RetransmitRequests, now: Moment) {
        for (number, missing) in self.missing.iter_mut().filter(|(_, m)| m.next_request <= now) {
            if missing.requests >= REQUESTS_MAX {
                requests.gone.push(Sequence(*number));
                continue;
            }
            if requests.numbers.len() >= BATCH_MAX {
                break;
            }
            if missing.requests == 0 {
                note_run(&mut requests.lost, *number);
            }
            missing.requests += 1;
            missing.next_request = now + REQUEST_INTERVAL;
            requests.numbers.push(Sequence(*number));
        }
        for number in &requests.gone {
            self.missing.remove(&number.0);
        }
        if !requests.numbers.is_empty() {
            self.asked = true;
            self.pause_until = now + BATCH_INTERVAL;
        }
    }

    /// Returns true once when every requested message has arrived or been given up.
    pub(super) fn became_complete(&mut self) -> bool {
        self.is_complete() && std::mem::take(&mut self.asked)
    }

    fn next_request(&self) -> Option<Moment> {
        self.missing.values().map(|m| m.next_request).min().map(|at| at.max(self.pause_until))
    }
}

fn note_run(runs: &mut Vec<(Sequence, Sequence)>, number: u64) {
    match runs.last_mut() {
        Some((_, last)) if last.0.saturating_add(1) == number => *last = Sequence(number),
        _ => runs.push((Sequence(number), Sequence(number))),
    }
}

#[cfg(test)]
mod tests;
