//! Which content a sealed frame gets: a short beat where every peer is known to have its word, else the whole message.
//! Not here: how peers confirm (hearing.rs).

use super::Session;
use crate::frame::Frame;
use crate::message::EncodeError;
use crate::sealed::content::{Content, NO_WORD};
use std::sync::Arc;
use systole_core::{Body, Generation, Hears, Message, Sequence};

/// A peer that has confirmed none of the last few messages may have been restarted, and have lost the word.
const UNCONFIRMED_MAX: u64 = 4;

type Number = (Generation, Sequence);

/// How far this node has spoken.
#[derive(Debug, Default)]
pub(super) struct Said {
    newest: Option<Number>,
    /// The newest one that went in an open form. A peer heard it without our life, so it cannot echo that.
    open: Option<Number>,
}

impl Said {
    pub(super) fn note(&mut self, message: &Message, sealed: bool) {
        self.newest = self.newest.max(message.generation.zip(message.sequence));
        if !sealed {
            self.open = self.newest;
        }
    }

    /// Would the core take this for the confirmation of a sealed message?
    pub(super) fn needs_echo(&self, hears: &Hears) -> bool {
        let named = Some((hears.generation, hears.sequence));
        self.newest.is_some_and(|(generation, _)| generation == hears.generation)
            && self.open < named
            && named <= self.newest
    }
}

/// What the newest beats say.
#[derive(Debug)]
pub(super) struct Word {
    /// The first beat that said it.
    first: Number,
    /// With all its numbers zero.
    beat: Message,
    echoes: Vec<u64>,
}

/// Whom a beat hears; nothing for any other message.
pub(super) fn hears(message: &Message) -> Option<&[Hears]> {
    let Body::Status { beat: Some(beat), .. } = &message.body else { return None };
    Some(&beat.hears)
}

pub(super) fn hears_mut(message: &mut Message) -> &mut [Hears] {
    let Body::Status { beat: Some(beat), .. } = &mut message.body else { return &mut [] };
    &mut Arc::make_mut(beat).hears
}

/// The same beat with other numbers.
pub(super) fn numbered(beat: &Message, sequence: Sequence, heard: impl Iterator<Item = Sequence>) -> Message {
    let mut beat = Message { sequence: Some(sequence), ..beat.clone() };
    hears_mut(&mut beat).iter_mut().zip(heard).for_each(|(hears, number)| hears.sequence = number);
    beat
}

impl Session {
    /// `bare`: no remarks have to go with it.
    pub(super) fn content(
        &mut self,
        message: &Message,
        bare: bool,
        frame: impl FnOnce() -> Result<Frame, EncodeError>,
    ) -> Result<Content, EncodeError> {
        let named = hears(message);
        let echo = |hears: &Hears| self.peers.iter().find_map(|peer| peer.life_of(hears)).unwrap_or_default();
        let echoes: Vec<u64> = named.unwrap_or_default().iter().map(echo).collect();
        let newest = message.generation.zip(message.sequence).filter(|number| Some(*number) == self.said.newest);
        let (Some(named), Some(number @ (_, sequence))) = (named, newest) else {
            return Ok(Content::Whole { word: NO_WORD, echoes, frame: frame()? });
        };
        let beat = numbered(message, Sequence(0), std::iter::repeat(Sequence(0)));
        match &self.word {
            Some(word) if word.beat != beat || word.echoes != echoes => self.begin_word(number, beat, &echoes),
            Some(word) if bare && self.all_have(word, number) => {
                let heard = named.iter().map(|hears| hears.sequence).collect();
                return Ok(Content::Short { word: self.words, sequence, heard });
            }
            Some(_) => {}
            None => self.begin_word(number, beat, &echoes),
        }
        Ok(Content::Whole { word: self.words, echoes, frame: frame()? })
    }

    fn begin_word(&mut self, first: Number, beat: Message, echoes: &[u64]) {
        self.words = self.words.saturating_add(1);
        self.word = Some(Word { first, beat, echoes: echoes.to_vec() });
    }

    fn all_have(&self, word: &Word, (generation, sequence): Number) -> bool {
        let lately = (generation, Sequence(sequence.0.saturating_sub(UNCONFIRMED_MAX)));
        self.peers.iter().all(|peer| peer.confirmed >= Some(word.first.max(lately)))
    }
}
