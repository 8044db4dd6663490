//! One node's end of the wire: messages to bytes and back, in the form that its keys ask for.
//! Not here: the forms themselves, sockets. The open forms need no memory; the sealed one has what follows (decision 41).
//!
//! - **Short beats.** A beat that repeats a word is short once every peer has confirmed that word. So a lost frame never makes
//!   later ones unreadable.
//! - **Freshness.** "I hear you" counts only from a sender that has echoed the life which this node drew. Without the echo the
//!   core still hears a living peer, as over a link that works one way, but gets no confirmation from it.

mod hearing;
mod speaking;

use crate::auth::Method;
use crate::datagram::decode_datagram;
use crate::frame::Frame;
use crate::keys::Keys;
use crate::message::{self, EncodeError, Stamp};
use crate::netstring::{encode_both, encode_net};
use crate::reject::Reject;
use crate::sealed::content::Content;
use crate::sealed::{self, Ciphers, Header};
use crate::serial::TextStream;
use crate::verified::Verified;
use crate::{remarks, text};
use hearing::Peer;
use speaking::{Said, Word};
use systole_core::observer::Remarks;
use systole_core::{Message, NodeName};

/// The frames of a life stay below this number. At a thousand a second that takes 17 years.
const POSTHUMOUS: u64 = sealed::NUMBERS / 2;

/// A message that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heard {
    pub message: Message,
    pub remarks: Option<Remarks>,
    /// A short beat that follows its sender's last frame, or is a copy of that: nothing has changed, and nothing was lost.
    pub steady: bool,
}

/// One message for each kind of link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    pub datagram: Vec<u8>,
    /// Empty unless it was asked for.
    pub line: Vec<u8>,
    /// A short beat: nothing has changed, and every peer answers.
    pub steady: bool,
}

#[derive(Debug)]
pub struct Session {
    keys: Keys,
    ciphers: Ciphers,
    me: NodeName,
    /// That of the last frame sealed.
    header: Header,
    said: Said,
    word: Option<Word>,
    /// The number of the newest word.
    words: u64,
    peers: Vec<Peer>,
}

impl Session {
    /// `life` must be drawn at random for each session: the keys of its frames are derived from it.
    pub fn new(keys: Keys, me: &NodeName, nodes: &[NodeName], life: u64) -> Session {
        let peers = nodes.iter().filter(|node| *node != me).map(Peer::new).collect();
        let header = Header { sender: sealed::sender(me), life, number: 0 };
        let (ciphers, said) = (Ciphers::default(), Said::default());
        Session { keys, ciphers, me: me.clone(), header, said, word: None, words: 0, peers }
    }

    /// The same life, for its last words after it has ended. Each process gets numbers of its own, which the life never reached.
    #[must_use]
    pub fn posthumous(self, process: u32) -> Session {
        let number = POSTHUMOUS | (u64::from(process) << 7);
        Session { header: Header { number, ..self.header }, words: number, ..self }
    }

    /// Goes on under another random `life`, and so under other keys. A process that was restored from a memory snapshot would
    /// otherwise use its nonces a second time.
    pub fn begin_life(&mut self, life: u64) {
        self.header = Header { life, number: 0, ..self.header };
        (self.word, self.words) = (None, 0);
        self.peers.iter_mut().for_each(|peer| peer.confirmed = None);
    }

    pub fn life(&self) -> u64 {
        self.header.life
    }

    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    fn seals(&self) -> bool {
        self.keys.active().1 == Method::Sealed
    }

    /// Numbers and words go on under other keys, so a change costs no frame.
    pub fn use_keys(&mut self, keys: Keys) {
        (self.keys, self.ciphers) = (keys, Ciphers::default());
    }

    /// `line`: a serial link wants it too.
    ///
    /// # Errors
    /// A receiver would have to refuse the message.
    pub fn write(
        &mut self,
        message: &Message,
        stamp: &Stamp,
        remarks: Option<&Remarks>,
        line: bool,
    ) -> Result<Written, EncodeError> {
        let frame = || {
            let mut frame = message::encode(message, stamp)?;
            remarks.into_iter().for_each(|remarks| remarks::add(&mut frame, remarks));
            Ok(frame)
        };
        self.said.note(message, self.seals());
        if !self.seals() {
            self.word = None;
            let (datagram, line) =
                if line { encode_both(&frame()?, &self.keys) } else { (encode_net(&frame()?, &self.keys), Vec::new()) };
            return Ok(Written { datagram, line, steady: false });
        }
        let content = self.content(message, remarks.is_none(), frame)?;
        let next = self.header.number.checked_add(1).filter(|next| *next != POSTHUMOUS);
        self.header.number = next.ok_or(EncodeError::Exhausted)?;
        let datagram = sealed::seal_by(&mut self.ciphers, self.header, &content.bytes(), &self.keys)
            .ok_or(EncodeError::Exhausted)?;
        let line = if line { sealed::line(&datagram) } else { Vec::new() };
        Ok(Written { datagram, line, steady: matches!(content, Content::Short { .. }) })
    }

    /// Nothing for a true frame that has nothing to say here: a short beat of an unknown word, or an unnumbered message that is
    /// not fresh.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn read_datagram(&mut self, bytes: &[u8]) -> Result<Option<Heard>, Reject> {
        if sealed::is_sealed(bytes) { self.hear(bytes) } else { heard(decode_datagram(bytes, &self.keys)?).map(Some) }
    }

    /// The next frame of a serial link, as [`Session::read_datagram`] gives it; `None` when more bytes are needed.
    pub fn read_line(&mut self, stream: &mut TextStream) -> Option<Result<Option<Heard>, Reject>> {
        stream.next_by(|body| match sealed::of_line(body) {
            Some(bytes) => self.hear(&bytes),
            None => heard(text::decode_body(body, &self.keys)?).map(Some),
        })
    }
}

fn heard(frame: Verified<Frame>) -> Result<Heard, Reject> {
    let remarks = remarks::read(&frame);
    Ok(Heard { message: message::decode(frame)?.into_inner().0, remarks, steady: false })
}

#[cfg(test)]
mod tests;
