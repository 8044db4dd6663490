//! The sending side of encrypted frames: a short heartbeat if every peer has its template, otherwise the full message.

use super::WireSession;
use crate::frame::Frame;
use crate::message::EncodeError;
use crate::sealed::content::{NO_TEMPLATE, SealedContent};
use std::sync::Arc;
use systole_types::{Generation, Message, MessageBody, PeerAck, Sequence};

/// Send full heartbeats after this many unacknowledged messages: the peer may have restarted and lost the template.
const UNCONFIRMED_MAX: u64 = 4;

type SentNumber = (Generation, Sequence);

/// The latest message numbers that this node has sent.
#[derive(Debug, Default)]
pub(super) struct SentNumbers {
    newest: Option<SentNumber>,
    /// The latest message sent in plaintext. It carried no session ID, so its acknowledgement needs no echo.
    open: Option<SentNumber>,
}

impl SentNumbers {
    pub(super) fn note(&mut self, message: &Message, sealed: bool) {
        self.newest = self.newest.max(message.generation.zip(message.sequence));
        if !sealed {
            self.open = self.newest;
        }
    }

    /// Whether this acknowledges one of our encrypted messages, and so is valid only with an echo.
    pub(super) fn needs_echo(&self, hears: &PeerAck) -> bool {
        let named = Some((hears.generation, hears.sequence));
        self.newest.is_some_and(|(generation, _)| generation == hears.generation)
            && self.open < named
            && named <= self.newest
    }
}

/// The template of the current heartbeats, which short heartbeats refer to.
#[derive(Debug)]
pub(super) struct BeatTemplate {
    /// The first heartbeat with this content.
    first: SentNumber,
    /// The heartbeat with all sequence numbers set to zero.
    beat: Message,
    echoes: Vec<u64>,
}

/// The acknowledgements in a heartbeat. `None` for any other message.
pub(super) fn hears(message: &Message) -> Option<&[PeerAck]> {
    let MessageBody::Status { beat: Some(beat), .. } = &message.body else { return None };
    Some(&beat.acks)
}

pub(super) fn hears_mut(message: &mut Message) -> &mut [PeerAck] {
    let MessageBody::Status { beat: Some(beat), .. } = &mut message.body else { return &mut [] };
    &mut Arc::make_mut(beat).acks
}

/// Copies a heartbeat with new sequence numbers.
pub(super) fn numbered(beat: &Message, sequence: Sequence, heard: impl Iterator<Item = Sequence>) -> Message {
    let mut beat = Message { sequence: Some(sequence), ..beat.clone() };
    hears_mut(&mut beat).iter_mut().zip(heard).for_each(|(hears, number)| hears.sequence = number);
    beat
}

impl WireSession {
    /// Chooses between a full message and a short heartbeat. `bare` means that there is no informational field to
    /// attach.
    pub(super) fn content(
        &mut self,
        message: &Message,
        bare: bool,
        frame: impl FnOnce() -> Result<Frame, EncodeError>,
    ) -> Result<SealedContent, EncodeError> {
        let named = hears(message);
        let echo = |hears: &PeerAck| self.peers.iter().find_map(|peer| peer.session_of(hears)).unwrap_or_default();
        let echoes: Vec<u64> = named.unwrap_or_default().iter().map(echo).collect();
        let newest = message.generation.zip(message.sequence).filter(|number| Some(*number) == self.sent.newest);
        let (Some(named), Some(number @ (_, sequence))) = (named, newest) else {
            return Ok(SealedContent::Whole { word: NO_TEMPLATE, echoes, frame: frame()? });
        };
        let beat = numbered(message, Sequence(0), std::iter::repeat(Sequence(0)));
        match &self.template {
            Some(word) if word.beat != beat || word.echoes != echoes => self.begin_template(number, beat, &echoes),
            Some(word) if bare && self.all_have(word, number) => {
                let heard = named.iter().map(|hears| hears.sequence).collect();
                return Ok(SealedContent::Short { word: self.template_number, sequence, heard });
            }
            Some(_) => {}
            None => self.begin_template(number, beat, &echoes),
        }
        Ok(SealedContent::Whole { word: self.template_number, echoes, frame: frame()? })
    }

    fn begin_template(&mut self, first: SentNumber, beat: Message, echoes: &[u64]) {
        self.template_number = self.template_number.saturating_add(1);
        self.template = Some(BeatTemplate { first, beat, echoes: echoes.to_vec() });
    }

    fn all_have(&self, word: &BeatTemplate, (generation, sequence): SentNumber) -> bool {
        let lately = (generation, Sequence(sequence.0.saturating_sub(UNCONFIRMED_MAX)));
        self.peers.iter().all(|peer| peer.confirmed >= Some(word.first.max(lately)))
    }
}
