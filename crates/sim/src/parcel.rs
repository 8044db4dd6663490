//! Frames in flight, which are encoded only when their bytes are needed. Encoding and decoding every message would take
//! half of a run's time, and yield the same message.

use crate::network::Medium;
use crate::world::World;
use std::mem::{Discriminant, discriminant};
use std::sync::{Arc, OnceLock};
use systole_core::{Body, Message};
use systole_wire::{Frame, Keys, Stamp, encode_net, encode_text, message, text_weight};

/// Every n-th message goes through the encoder and decoder anyway, as does each one without a sequence number.
const SPELLED_EVERY: u64 = 32;

#[derive(Debug, Clone)]
pub(crate) enum Parcel {
    Bytes(Arc<[u8]>),
    Letter(Arc<Letter>, Form),
}

/// The encoding of a frame: netstring or text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Net,
    Text,
}

/// A message with everything needed to encode it later.
#[derive(Debug, Clone)]
pub(crate) struct Letter {
    said: Message,
    stamp: Stamp,
    keys: Arc<Keys>,
    /// The sender has a wrong key.
    wrong: bool,
    text_len: usize,
    spelled: [OnceLock<Arc<[u8]>>; 2],
}

impl Parcel {
    pub(crate) fn len(&self) -> usize {
        match self {
            Parcel::Letter(letter, Form::Text) => letter.text_len,
            _ => self.bytes().len(),
        }
    }

    pub(crate) fn bytes(&self) -> &Arc<[u8]> {
        match self {
            Parcel::Bytes(bytes) => bytes,
            Parcel::Letter(letter, form) => letter.spelled[*form as usize].get_or_init(|| letter.spell(*form)),
        }
    }

    /// Changes the message, unless it has been turned into bytes.
    pub(crate) fn edit(&mut self, edit: impl FnOnce(&mut Message)) {
        if let Parcel::Letter(letter, _) = self {
            let letter = Arc::make_mut(letter);
            letter.spelled = Default::default();
            edit(&mut letter.said);
        }
    }

    /// Returns the message without decoding, if it is undamaged and the receiver has the sender's key.
    pub(crate) fn said(&self, wrong: bool) -> Option<&Message> {
        match self {
            Parcel::Letter(letter, _) if letter.wrong == wrong => Some(&letter.said),
            _ => None,
        }
    }
}

impl Letter {
    fn spell(&self, form: Form) -> Arc<[u8]> {
        // Encoding succeeded when the length was computed, in a rehearsal for a message of the same shape.
        let frame = message::encode(&self.said, &self.stamp).unwrap_or_default();
        spell(&frame, &self.keys, form)
    }
}

fn spell(frame: &Frame, keys: &Keys, form: Form) -> Arc<[u8]> {
    match form {
        Form::Net => encode_net(frame, keys).into(),
        Form::Text => encode_text(frame, keys).into(),
    }
}

impl From<Vec<u8>> for Parcel {
    fn from(bytes: Vec<u8>) -> Parcel {
        Parcel::Bytes(bytes.into())
    }
}

/// The structure of a message. Messages of one shape differ in length by a few digits at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shape {
    body: Discriminant<Body>,
    to_one: bool,
    /// The numbers of acknowledged peers, claims and waits in a heartbeat.
    words: (usize, usize, usize),
}

impl Shape {
    fn of(said: &Message) -> Shape {
        let words = match &said.body {
            Body::Status { beat: Some(beat), .. } => (beat.hears.len(), beat.claims.len(), beat.waits.len()),
            _ => (0, 0, 0),
        };
        Shape { body: discriminant(&said.body), to_one: said.to.is_some(), words }
    }
}

impl World {
    /// Returns the frames of a message for a LAN and for a serial link.
    pub(crate) fn parcels(
        &mut self,
        from: usize,
        said: &Message,
        stamp: Stamp,
    ) -> Result<(Parcel, Parcel), message::EncodeError> {
        let keys = self.keys_of(from);
        let text_len = if self.rehearses {
            self.length_of_shape(said, &stamp)?
        } else {
            let frame = message::encode(said, &stamp)?;
            if said.sequence.is_none_or(|number| number.0 % SPELLED_EVERY == 0) {
                let [net, text] = [Form::Net, Form::Text].map(|form| Parcel::Bytes(spell(&frame, &keys, form)));
                return Ok((net, text));
            }
            self.around + text_weight(&frame)
        };
        let wrong = self.nodes[from].wrong_key > 0;
        let letter = Letter { said: said.clone(), stamp, keys, wrong, text_len, spelled: Default::default() };
        let letter = Arc::new(letter);
        Ok((Parcel::Letter(letter.clone(), Form::Net), Parcel::Letter(letter, Form::Text)))
    }

    /// Estimates a frame's length from the first message of its shape, which is exact enough for a rehearsal.
    fn length_of_shape(&mut self, said: &Message, stamp: &Stamp) -> Result<usize, message::EncodeError> {
        let shape = Shape::of(said);
        if let Some((_, length)) = self.lengths.iter().find(|(known, _)| *known == shape) {
            return Ok(*length);
        }
        let serial = self.links.iter().any(|(_, medium)| *medium != Medium::Lan);
        let length = if serial { self.around + text_weight(&message::encode(said, stamp)?) } else { 0 };
        self.lengths.push((shape, length));
        Ok(length)
    }
}
