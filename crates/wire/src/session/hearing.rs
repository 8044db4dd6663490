//! The receiving side of encrypted frames: each peer's sessions, their heartbeat templates, and their freshness.
//!
//! As with the plaintext formats, the core decides whether a message is new and which incarnation is current.

use super::speaking::{hears, hears_mut, numbered};
use super::{Heard, Session, heard};
use crate::reject::Reject;
use crate::sealed::content::{Content, NO_WORD};
use crate::sealed::{self, Header};
use crate::verified::Verified;
use systole_core::{Generation, Hears, Message, NodeName, Sequence};

/// The number of sessions tracked per peer. Replays of old sessions are authentic too, so one is not enough.
const LIVES_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Peer {
    name: NodeName,
    lives: Vec<Life>,
    /// Our latest message that the peer has acknowledged.
    pub(super) confirmed: Option<(Generation, Sequence)>,
}

#[derive(Debug, Default)]
struct Life {
    drawn: u64,
    /// The highest message number received. `frame` is the highest frame number, and `unnumbered` the highest of an
    /// unsequenced message.
    newest: Option<(Generation, Sequence)>,
    frame: u64,
    unnumbered: u64,
    /// The first frame that echoed our session ID. All later frames were sent after this node started.
    fresh_from: Option<u64>,
    word: Option<(u64, Message)>,
}

impl Peer {
    pub(super) fn new(name: &NodeName) -> Peer {
        Peer { name: name.clone(), lives: Vec::new(), confirmed: None }
    }

    /// The ID of the session that sent the acknowledged message. The core picks that message, so a replay cannot make
    /// us echo an old session.
    pub(super) fn life_of(&self, hears: &Hears) -> Option<u64> {
        if self.name != hears.node {
            return None;
        }
        let said = |life: &&Life| {
            life.newest.is_some_and(|(generation, newest)| generation == hears.generation && newest >= hears.sequence)
        };
        let lives = self.lives.iter().filter(said);
        lives.min_by_key(|life| life.newest).map(|life| life.drawn)
    }

    /// Finds or adds a session. The oldest is evicted, so replays never displace the current one.
    fn life(&mut self, drawn: u64) -> Option<&mut Life> {
        if self.lives.iter().all(|life| life.drawn != drawn) {
            self.lives.sort_by_key(|life| std::cmp::Reverse(life.newest));
            self.lives.truncate(LIVES_MAX.saturating_sub(1));
            self.lives.push(Life { drawn, ..Life::default() });
        }
        self.lives.iter_mut().find(|life| life.drawn == drawn)
    }

    /// Expands a short heartbeat from its template.
    fn repeated(&self, header: Header, word: u64, sequence: Sequence, heard: &[Sequence]) -> Option<Heard> {
        let life = self.lives.iter().find(|life| life.drawn == header.life)?;
        let (_, beat) = life.word.as_ref().filter(|(known, _)| *known == word)?;
        let steady = header.number.abs_diff(life.frame) <= 1;
        (hears(beat)?.len() == heard.len()).then(|| Heard {
            message: numbered(beat, sequence, heard.iter().copied()),
            remarks: None,
            steady,
        })
    }
}

impl Session {
    pub(super) fn hear(&mut self, bytes: &[u8]) -> Result<Option<Heard>, Reject> {
        let opened = sealed::open(&mut self.ciphers, bytes, &self.keys)?;
        let proof = opened.proof();
        let (header, content) = opened.into_inner();
        let (heard, word, echoed) = match content {
            Content::Short { word, sequence, heard } => {
                let repeated = self.peers.iter().find_map(|peer| peer.repeated(header, word, sequence, &heard));
                let Some(repeated) = repeated else { return Ok(None) };
                (repeated, NO_WORD, false)
            }
            Content::Whole { word, echoes, frame } => {
                let heard = heard(Verified::new(frame, proof))?;
                if sealed::sender(&heard.message.from) != header.sender {
                    return Err(Reject::BadValue("src"));
                }
                let mut echoes = hears(&heard.message).unwrap_or_default().iter().zip(echoes);
                let echoed = echoes.any(|(hears, echo)| hears.node == self.me && echo == self.header.life);
                (heard, word, echoed)
            }
        };
        Ok(self.weigh(header, heard, word, echoed))
    }

    /// Records an authentic frame, and removes whatever in it is not proven to be fresh.
    fn weigh(&mut self, header: Header, mut heard: Heard, word: u64, echoed: bool) -> Option<Heard> {
        let (message, seals) = (&mut heard.message, self.seals());
        // Pass on messages from unknown senders: the core reports unknown and cloned nodes.
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.name == message.from) else { return Some(heard) };
        let life = peer.life(header.life)?;
        let latest = header.number >= life.frame;
        life.frame = life.frame.max(header.number);
        life.newest = life.newest.max(message.generation.zip(message.sequence));
        if word > life.word.as_ref().map_or(NO_WORD, |(known, _)| *known) {
            life.word = Some((word, message.clone()));
        }
        if echoed {
            life.fresh_from = Some(life.fresh_from.map_or(header.number, |from| from.min(header.number)));
        }
        // While this node does not encrypt, peers have no session ID to echo.
        let fresh = !seals || life.fresh_from.is_some_and(|from| header.number >= from);
        if message.sequence.is_none() {
            // The core cannot detect duplicates of unsequenced messages, so drop them here.
            let new = fresh && header.number > life.unnumbered;
            life.unnumbered = life.unnumbered.max(header.number);
            return new.then_some(heard);
        }
        if !fresh {
            // The peer may have restarted and lost our template.
            peer.confirmed = None;
            let unproven = |hears: &&mut Hears| hears.node == self.me && self.said.needs_echo(hears);
            hears_mut(message).iter_mut().filter(unproven).for_each(|hears| hears.sequence = Sequence(0));
        } else if latest && let Some(named) = hears(message) {
            let ours = named.iter().find(|hears| hears.node == self.me && self.said.needs_echo(hears));
            peer.confirmed = ours.map(|hears| (hears.generation, hears.sequence));
        }
        Some(heard)
    }
}
