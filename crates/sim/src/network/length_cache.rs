//! Remembers the encoded length of a node's last heartbeat. Most heartbeats repeat the previous one
//! with higher sequence numbers, and need not be encoded only to be measured.

use std::sync::Arc;
use systole_types::{Beat, Message, MessageBody};
use systole_wire::MessageStamp;

/// A message that the real encoder has accepted, and its length on a serial link.
#[derive(Debug, Clone)]
pub(crate) struct MeasuredMessage {
    message: Message,
    sent_at_s: u64,
    text_len: usize,
}

impl MeasuredMessage {
    pub(super) fn new(message: &Message, stamp: &MessageStamp, text_len: usize) -> MeasuredMessage {
        MeasuredMessage {
            message: message.clone(),
            sent_at_s: stamp.sent_at_s,
            text_len,
        }
    }

    /// Returns the length of `next`, if only its counters differ, and none has more or fewer digits.
    pub(super) fn length_of(&mut self, next: &Message, stamp: &MessageStamp) -> Option<usize> {
        advance(&mut self.sent_at_s, stamp.sent_at_s);
        advance(&mut self.message.sequence.as_mut()?.0, next.sequence?.0);
        if let MessageBody::Status {
            beat: Some(known), ..
        } = &mut self.message.body
            && let MessageBody::Status {
                beat: Some(beat), ..
            } = &next.body
        {
            advance_acks(Arc::make_mut(known), beat);
        }
        (self.message == *next && self.sent_at_s == stamp.sent_at_s).then_some(self.text_len)
    }
}

fn advance_acks(known: &mut Beat, next: &Beat) {
    for (known, next) in known.acks.iter_mut().zip(&next.acks) {
        advance(&mut known.sequence.0, next.sequence.0);
    }
}

/// Replaces a number with one that has as many hexadecimal digits.
fn advance(known: &mut u64, next: u64) {
    if known.leading_zeros() / 4 == next.leading_zeros() / 4 {
        *known = next;
    }
}
