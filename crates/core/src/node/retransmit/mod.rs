//! The retransmission buffer: sent messages that a legacy peer may request again.

use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::time::Duration;
use systole_types::message::{Message, MessageBody};
use systole_types::names::Sequence;
use systole_types::time::Moment;

/// Maximum number of buffered messages, as in Heartbeat.
const KEPT_MAX: usize = 500;
/// Maximum total of group states and acknowledgements in all heartbeats kept for retransmission (about 2 MB). It bounds
/// memory when there are many groups.
const WEIGHT_MAX: usize = 20_000;
/// Minimum interval between two retransmissions of the same message.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(240);
/// Maximum number of messages sent in response to one retransmission request.
const PER_REQUEST: u64 = 50;
/// Maximum number of responses to all peers per [`WINDOW`], so that a flood of requests is not amplified. The window is
/// Heartbeat's retry interval.
const PER_WINDOW: u32 = 50;
const WINDOW: Duration = Duration::from_millis(250);

/// The response to a retransmission request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RetransmitResponse {
    /// Send this message again, unchanged.
    Resend(Box<Message>),
    /// The message is no longer buffered. The string is the reason as the legacy protocol spells it.
    Gone(Sequence, &'static str),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct BufferedMessage {
    number: u64,
    message: Message,
    resent_at: Option<Moment>,
}

/// The most recent messages that this daemon has sent, oldest first, kept for retransmission.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct RetransmitBuffer {
    messages: VecDeque<BufferedMessage>,
    weight: usize,
    window: Moment,
    responses: u32,
}

impl RetransmitBuffer {
    /// Buffers a message that has a sequence number, evicting the oldest ones if necessary.
    pub(crate) fn keep(&mut self, message: &Message) {
        let Some(number) = message.sequence else { return };
        self.weight += weight(message);
        self.messages.push_back(BufferedMessage { number: number.0, message: message.clone(), resent_at: None });
        while self.messages.len() > KEPT_MAX || (self.weight > WEIGHT_MAX && self.messages.len() > 1) {
            let Some(oldest) = self.messages.pop_front() else { return };
            self.weight = self.weight.saturating_sub(weight(&oldest.message));
        }
    }

    /// Empties the retransmission buffer, when no peer needs it or our sequence numbers restart.
    pub(crate) fn clear(&mut self) {
        self.messages.clear();
        self.weight = 0;
    }

    /// Returns the responses to a retransmission request. `sent` is the first and last sequence number that this daemon
    /// has used.
    pub(crate) fn retransmit(
        &mut self,
        from: Sequence,
        to: Sequence,
        sent: (Sequence, Sequence),
        now: Moment,
    ) -> Vec<RetransmitResponse> {
        if now.since(self.window) >= WINDOW {
            self.window = now;
            self.responses = 0;
        }
        let to = to.0.min(sent.1.0).min(from.0.saturating_add(PER_REQUEST - 1));
        let mut answers = Vec::new();
        for number in from.0..=to {
            if self.responses >= PER_WINDOW {
                break;
            }
            if let Some(answer) = self.retransmit_one(number, sent.0, now) {
                self.responses += 1;
                answers.push(answer);
            }
        }
        answers
    }

    fn retransmit_one(&mut self, number: u64, first: Sequence, now: Moment) -> Option<RetransmitResponse> {
        let oldest = self.messages.front().map(|k| k.number);
        let found = self.messages.binary_search_by_key(&number, |k| k.number).ok();
        match found.and_then(|index| self.messages.get_mut(index)) {
            Some(kept) if kept.resent_at.is_some_and(|at| now.since(at) < RETRANSMIT_INTERVAL) => None,
            Some(kept) => {
                kept.resent_at = Some(now);
                Some(RetransmitResponse::Resend(Box::new(kept.message.clone())))
            }
            None if number < first.0 || oldest.is_none_or(|oldest| number < oldest) => {
                Some(RetransmitResponse::Gone(Sequence(number), "seqno too low"))
            }
            None => Some(RetransmitResponse::Gone(Sequence(number), "seqno not found")),
        }
    }
}

fn weight(message: &Message) -> usize {
    match &message.body {
        MessageBody::Status { beat: Some(beat), .. } => 1 + beat.claims.len() + beat.acks.len(),
        _ => 1,
    }
}

#[cfg(test)]
mod tests;
