//! Buffers messages with a new generation or a large jump in sequence numbers, until it is clear whether the peer
//! restarted or the messages are forged or replayed.
//!
//! See freshness.rs for that decision.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use systole_types::message::{Message, MessageBody};
use systole_types::names::{Generation, LinkName, Sequence};

/// The largest jump in a live peer's sequence numbers that is accepted immediately. No peer sends this many messages
/// within deadtime.
pub(crate) const JUMP_MAX: u64 = 500;
/// The maximum number of buffered messages. Dropped ones are later treated as lost and requested again.
const KEPT_MAX: usize = 16;

/// The buffered messages of one unconfirmed incarnation, and the highest sequence number seen on each link.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PendingIncarnation {
    generation: Generation,
    messages: BTreeMap<u64, Message>,
    links: BTreeMap<LinkName, Sequence>,
}

impl PendingIncarnation {
    /// Buffers a message in `candidate`, first discarding the buffered ones if its generation or sequence number does
    /// not fit them. Returns false if the message was ignored.
    pub(crate) fn offer(candidate: &mut Option<PendingIncarnation>, link: &LinkName, message: Message) -> bool {
        let (Some(generation), Some(number)) = (message.generation, message.sequence) else { return false };
        let fits = candidate.as_ref().is_some_and(|c| c.fits(generation, number.0));
        // Only a heartbeat may displace a buffered heartbeat, because no other message can establish a restart.
        if !fits && !is_status(&message) && candidate.as_ref().is_some_and(PendingIncarnation::has_status) {
            return false;
        }
        let fitting = if fits { candidate.take() } else { None };
        let chosen = candidate.insert(fitting.unwrap_or_else(|| PendingIncarnation::of(generation)));
        let newest = chosen.links.entry(link.clone()).or_insert(number);
        *newest = number.max(*newest);
        if chosen.messages.contains_key(&number.0) {
            return false;
        }
        chosen.messages.insert(number.0, message);
        chosen.make_room();
        true
    }

    fn of(generation: Generation) -> PendingIncarnation {
        PendingIncarnation { generation, messages: BTreeMap::new(), links: BTreeMap::new() }
    }

    fn fits(&self, generation: Generation, number: u64) -> bool {
        let near = self.messages.keys().all(|n| n.abs_diff(number) <= JUMP_MAX);
        generation == self.generation && near
    }

    /// Drops a message if the buffer is full. Superseded heartbeats go first; the latest is always kept, because it
    /// says what the peer holds.
    fn make_room(&mut self) {
        if self.messages.len() <= KEPT_MAX {
            return;
        }
        let newest = self.messages.iter().rev().find(|(_, m)| is_status(m)).map(|(n, _)| *n);
        let others = || self.messages.iter().filter(|(n, _)| Some(**n) != newest);
        let spare = others().find(|(_, m)| is_status(m)).or_else(|| others().next()).map(|(n, _)| *n);
        if let Some(number) = spare {
            self.messages.remove(&number);
        }
    }

    /// Whether a heartbeat is buffered. No other message can start an incarnation.
    pub(super) fn has_status(&self) -> bool {
        self.messages.values().any(is_status)
    }

    /// Whether at least two messages are buffered. A single one does not prove that the peer has restarted.
    pub(super) fn is_rising(&self) -> bool {
        self.messages.len() >= 2
    }

    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    /// The highest sequence number seen on each link, including dropped messages.
    pub(crate) fn links(&self) -> impl Iterator<Item = (&LinkName, Sequence)> {
        self.links.iter().map(|(link, newest)| (link, *newest))
    }

    /// The buffered messages, in sequence order.
    pub(super) fn into_messages(self) -> impl Iterator<Item = Message> {
        self.messages.into_values()
    }
}

fn is_status(message: &Message) -> bool {
    matches!(message.body, MessageBody::Status { .. })
}
