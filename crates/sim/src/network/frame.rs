//! Frames in flight, which are encoded only when their bytes are needed. Encoding and decoding every message would take
//! half of a run's time, and yield the same message.

use crate::network::SimLinkKind;
use crate::world::SimWorld;
use std::mem::{Discriminant, discriminant};
use std::sync::{Arc, OnceLock};
use systole_types::{Message, MessageBody};
use systole_wire::{Frame, KeyRing, MessageStamp, encode_net, encode_text, message, text_weight};

/// Every n-th message goes through the encoder and decoder anyway, as does each one without a sequence number.
const ENCODED_EVERY: u64 = 32;

#[derive(Debug, Clone)]
pub(crate) enum InFlightFrame {
    Bytes(Arc<[u8]>),
    Letter(Arc<LazyFrame>, SimEncoding),
}

/// The encoding of a frame: netstring or text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimEncoding {
    Net,
    Text,
}

/// A message with everything needed to encode it later.
#[derive(Debug, Clone)]
pub(crate) struct LazyFrame {
    said: Message,
    stamp: MessageStamp,
    keys: Arc<KeyRing>,
    /// The sender has a wrong key.
    wrong: bool,
    text_len: usize,
    spelled: [OnceLock<Arc<[u8]>>; 2],
}

impl InFlightFrame {
    pub(crate) fn len(&self) -> usize {
        match self {
            InFlightFrame::Letter(letter, SimEncoding::Text) => letter.text_len,
            _ => self.bytes().len(),
        }
    }

    pub(crate) fn bytes(&self) -> &Arc<[u8]> {
        match self {
            InFlightFrame::Bytes(bytes) => bytes,
            InFlightFrame::Letter(letter, form) => letter.spelled[*form as usize].get_or_init(|| letter.encode(*form)),
        }
    }

    /// Changes the message, unless it has been turned into bytes.
    pub(crate) fn edit(&mut self, edit: impl FnOnce(&mut Message)) {
        if let InFlightFrame::Letter(letter, _) = self {
            let letter = Arc::make_mut(letter);
            letter.spelled = Default::default();
            edit(&mut letter.said);
        }
    }

    /// Returns the message without decoding, if it is undamaged and the receiver has the sender's key.
    pub(crate) fn intact_message(&self, wrong: bool) -> Option<&Message> {
        match self {
            InFlightFrame::Letter(letter, _) if letter.wrong == wrong => Some(&letter.said),
            _ => None,
        }
    }
}

impl LazyFrame {
    fn encode(&self, form: SimEncoding) -> Arc<[u8]> {
        // This cannot fail: the message was already encoded to compute its length (in a rehearsal, one of the same
        // shape was).
        let frame = message::encode(&self.said, &self.stamp).unwrap_or_default();
        encode_frame(&frame, &self.keys, form)
    }
}

fn encode_frame(frame: &Frame, keys: &KeyRing, form: SimEncoding) -> Arc<[u8]> {
    match form {
        SimEncoding::Net => encode_net(frame, keys).into(),
        SimEncoding::Text => encode_text(frame, keys).into(),
    }
}

impl From<Vec<u8>> for InFlightFrame {
    fn from(bytes: Vec<u8>) -> InFlightFrame {
        InFlightFrame::Bytes(bytes.into())
    }
}

/// The structure of a message. Messages of one shape differ in length by a few digits at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MessageShape {
    body: Discriminant<MessageBody>,
    to_one: bool,
    /// The numbers of acknowledged peers, claims and waits in a heartbeat.
    words: (usize, usize, usize),
}

impl MessageShape {
    fn of(said: &Message) -> MessageShape {
        let words = match &said.body {
            MessageBody::Status { beat: Some(beat), .. } => (beat.acks.len(), beat.claims.len(), beat.waits.len()),
            _ => (0, 0, 0),
        };
        MessageShape { body: discriminant(&said.body), to_one: said.to.is_some(), words }
    }
}

impl SimWorld {
    /// Returns the frames of a message for a LAN and for a serial link.
    pub(crate) fn parcels(
        &mut self,
        from: usize,
        said: &Message,
        stamp: MessageStamp,
    ) -> Result<(InFlightFrame, InFlightFrame), message::EncodeError> {
        let keys = self.keys_of(from);
        let text_len = if self.rehearses {
            self.length_of_shape(said, &stamp)?
        } else {
            let frame = message::encode(said, &stamp)?;
            if said.sequence.is_none_or(|number| number.0 % ENCODED_EVERY == 0) {
                let [net, text] = [SimEncoding::Net, SimEncoding::Text]
                    .map(|form| InFlightFrame::Bytes(encode_frame(&frame, &keys, form)));
                return Ok((net, text));
            }
            self.empty_frame_len + text_weight(&frame)
        };
        let wrong = self.nodes[from].wrong_key > 0;
        let letter = LazyFrame { said: said.clone(), stamp, keys, wrong, text_len, spelled: Default::default() };
        let letter = Arc::new(letter);
        Ok((InFlightFrame::Letter(letter.clone(), SimEncoding::Net), InFlightFrame::Letter(letter, SimEncoding::Text)))
    }

    /// Estimates a frame's length from the first message of its shape, which is exact enough for a rehearsal.
    fn length_of_shape(&mut self, said: &Message, stamp: &MessageStamp) -> Result<usize, message::EncodeError> {
        let shape = MessageShape::of(said);
        if let Some((_, length)) = self.lengths.iter().find(|(known, _)| *known == shape) {
            return Ok(*length);
        }
        let serial = self.links.iter().any(|(_, medium)| *medium != SimLinkKind::Lan);
        let length = if serial { self.empty_frame_len + text_weight(&message::encode(said, stamp)?) } else { 0 };
        self.lengths.push((shape, length));
        Ok(length)
    }
}
