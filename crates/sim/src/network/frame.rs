//! Frames in flight, which are encoded only when their bytes are needed. Encoding and decoding
//! every message would take half of a run's time, and yield the same message.

use crate::network::SimLinkKind;
use crate::network::length_cache::MeasuredMessage;
use crate::world::SimWorld;
use std::mem::{Discriminant, discriminant};
use std::sync::{Arc, OnceLock};
use systole_types::{Message, MessageBody};
use systole_wire::{Frame, KeyRing, MessageStamp, encode_net, encode_text, message, text_weight};

/// To save time, most simulated messages skip the real encoder and decoder. One in this many still
/// goes through them, as does each message without a sequence number.
const ENCODED_EVERY: u64 = 32;

#[derive(Debug, Clone)]
pub(crate) enum InFlightFrame {
    Bytes(Arc<[u8]>),
    Lazy(Arc<LazyFrame>, SimEncoding),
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
    message: Message,
    stamp: MessageStamp,
    keys: Arc<KeyRing>,
    /// The sender has a wrong key.
    wrong: bool,
    text_len: usize,
    encoded: [OnceLock<Arc<[u8]>>; 2],
}

impl InFlightFrame {
    pub(crate) fn len(&self) -> usize {
        match self {
            InFlightFrame::Lazy(lazy, SimEncoding::Text) => lazy.text_len,
            _ => self.bytes().len(),
        }
    }

    pub(crate) fn bytes(&self) -> &Arc<[u8]> {
        match self {
            InFlightFrame::Bytes(bytes) => bytes,
            InFlightFrame::Lazy(lazy, encoding) => {
                lazy.encoded[*encoding as usize].get_or_init(|| lazy.encode(*encoding))
            }
        }
    }

    /// Changes the message, unless it has been turned into bytes.
    pub(crate) fn edit(&mut self, edit: impl FnOnce(&mut Message)) {
        if let InFlightFrame::Lazy(lazy, _) = self {
            let lazy = Arc::make_mut(lazy);
            lazy.encoded = Default::default();
            edit(&mut lazy.message);
        }
    }

    /// Returns the message without decoding, if it is undamaged and the receiver has the sender's
    /// key.
    pub(crate) fn intact_message(&self, wrong: bool) -> Option<&Message> {
        match self {
            InFlightFrame::Lazy(lazy, _) if lazy.wrong == wrong => Some(&lazy.message),
            _ => None,
        }
    }
}

impl LazyFrame {
    fn encode(&self, encoding: SimEncoding) -> Arc<[u8]> {
        // Encoding cannot fail here: this message, or one with the same structure, was already
        // encoded to compute its length.
        let frame = message::encode(&self.message, &self.stamp).unwrap_or_default();
        encode_frame(&frame, &self.keys, encoding)
    }
}

fn encode_frame(frame: &Frame, keys: &KeyRing, encoding: SimEncoding) -> Arc<[u8]> {
    match encoding {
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
    /// The lengths of a heartbeat's three lists: acknowledged peers, group states (claims) and
    /// waits.
    counts: (usize, usize, usize),
}

impl MessageShape {
    fn of(message: &Message) -> MessageShape {
        let counts = match &message.body {
            MessageBody::Status {
                beat: Some(beat), ..
            } => (beat.acks.len(), beat.claims.len(), beat.waits.len()),
            _ => (0, 0, 0),
        };
        MessageShape {
            body: discriminant(&message.body),
            to_one: message.to.is_some(),
            counts,
        }
    }
}

impl SimWorld {
    /// Returns the frames of a message for a LAN and for a serial link.
    pub(crate) fn frames_of(
        &mut self,
        from: usize,
        message: &Message,
        stamp: MessageStamp,
    ) -> Result<(InFlightFrame, InFlightFrame), message::EncodeError> {
        let keys = self.keys_of(from);
        let text_len = if self.rehearses {
            self.length_of_shape(message, &stamp)?
        } else if message
            .sequence
            .is_none_or(|number| number.0 % ENCODED_EVERY == 0)
        {
            let frame = message::encode(message, &stamp)?;
            let net = InFlightFrame::Bytes(encode_frame(&frame, &keys, SimEncoding::Net));
            if !self.has_serial_link() {
                return Ok((net, Vec::new().into()));
            }
            let text = InFlightFrame::Bytes(encode_frame(&frame, &keys, SimEncoding::Text));
            return Ok((net, text));
        } else {
            self.exact_length(from, message, &stamp)?
        };
        let wrong = self.nodes[from].wrong_key > 0;
        let lazy = LazyFrame {
            message: message.clone(),
            stamp,
            keys,
            wrong,
            text_len,
            encoded: Default::default(),
        };
        let lazy = Arc::new(lazy);
        Ok((
            InFlightFrame::Lazy(lazy.clone(), SimEncoding::Net),
            InFlightFrame::Lazy(lazy, SimEncoding::Text),
        ))
    }

    fn has_serial_link(&self) -> bool {
        self.links.iter().any(|(_, kind)| *kind != SimLinkKind::Lan)
    }

    /// Returns the length of a message on a serial link, or why it cannot be encoded.
    fn exact_length(
        &mut self,
        from: usize,
        message: &Message,
        stamp: &MessageStamp,
    ) -> Result<usize, message::EncodeError> {
        let measure = || {
            message::encode(message, stamp).map(|frame| self.empty_frame_len + text_weight(&frame))
        };
        if let Some(known) = &mut self.measured[from]
            && let Some(length) = known.length_of(message, stamp)
        {
            debug_assert_eq!(measure(), Ok(length));
            return Ok(length);
        }

        let length = measure()?;
        if matches!(message.body, MessageBody::Status { .. }) {
            self.measured[from] = Some(MeasuredMessage::new(message, stamp, length));
        }
        Ok(length)
    }

    /// Estimates a frame's length from the first message with the same structure, which is exact
    /// enough for `systole rehearse`.
    fn length_of_shape(
        &mut self,
        message: &Message,
        stamp: &MessageStamp,
    ) -> Result<usize, message::EncodeError> {
        let shape = MessageShape::of(message);
        if let Some((_, length)) = self.lengths.iter().find(|(known, _)| *known == shape) {
            return Ok(*length);
        }
        let length = if self.has_serial_link() {
            self.empty_frame_len + text_weight(&message::encode(message, stamp)?)
        } else {
            0
        };
        self.lengths.push((shape, length));
        Ok(length)
    }
}
