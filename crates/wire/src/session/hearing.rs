//! What is remembered of each peer's sealed frames: its lives, their words, and from when each is fresh.
//! Not here: whether a message is new, and which life counts. The core decides that as in the open forms.

use super::speaking::{hears, hears_mut, numbered};
use super::{Heard, Session, heard};
use crate::reject::Reject;
use crate::sealed::content::{Content, NO_WORD};
use crate::sealed::{self, Header};
use crate::verified::Verified;
use systole_core::{Generation, Hears, Message, NodeName, Sequence};

/// Recordings of earlier lives are true frames too, so the present life is kept beside a few others.
const LIVES_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Peer {
    name: NodeName,
    lives: Vec<Life>,
    /// The newest message of ours that it has.
    pub(super) confirmed: Option<(Generation, Sequence)>,
}

#[derive(Debug, Default)]
struct Life {
    drawn: u64,
    /// The highest numbers heard: of a message, of a frame, and of a frame with an unnumbered message.
    newest: Option<(Generation, Sequence)>,
    frame: u64,
    unnumbered: u64,
    /// The first frame that echoed our life. All later ones were sent after this node started.
    fresh_from: Option<u64>,
    word: Option<(u64, Message)>,
}

impl Peer {
    pub(super) fn new(name: &NodeName) -> Peer {
        Peer { name: name.clone(), lives: Vec::new(), confirmed: None }
    }

    /// The drawn life that said what the core names. The core chooses, so a recording cannot draw the echo to itself.
    pub(super) fn life_of(&self, hears: &Hears) -> Option<u64> {
        let said = |life: &&Life| {
            life.newest.is_some_and(|(generation, newest)| generation == hears.generation && newest >= hears.sequence)
        };
        let lives = self.lives.iter().filter(|_| self.name == hears.node).filter(said);
        lives.min_by_key(|life| life.newest).map(|life| life.drawn)
    }

    /// Makes room by forgetting the oldest life, so recordings never push out the present one.
    fn life(&mut self, drawn: u64) -> Option<&mut Life> {
        if self.lives.iter().all(|life| life.drawn != drawn) {
            self.lives.sort_by_key(|life| std::cmp::Reverse(life.newest));
            self.lives.truncate(LIVES_MAX.saturating_sub(1));
            self.lives.push(Life { drawn, ..Life::default() });
        }
        self.lives.iter_mut().find(|life| life.drawn == drawn)
    }

    /// The beat that a short one stands for.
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

    /// Notes a true frame, and leaves of it what is fresh.
    fn weigh(&mut self, header: Header, mut heard: Heard, word: u64, echoed: bool) -> Option<Heard> {
        let (message, seals) = (&mut heard.message, self.seals());
        // The core tells of strangers and clones.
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
        // A node that does not seal has shown no life to echo.
        let fresh = !seals || life.fresh_from.is_some_and(|from| header.number >= from);
        if message.sequence.is_none() {
            // The core keeps no count of these, so a copy would be acted on again.
            let new = fresh && header.number > life.unnumbered;
            life.unnumbered = life.unnumbered.max(header.number);
            return new.then_some(heard);
        }
        if !fresh {
            // It may be a new life, which has no word of ours.
            peer.confirmed = None;
            let unproven = |hears: &&mut Hears| hears.node == self.me && self.said.needs_echo(hears);
            hears_mut(message).iter_mut().filter(unproven).for_each(|hears| hears.sequence = Sequence(0));
        } else if let Some(named) = hears(message).filter(|_| latest) {
            let ours = named.iter().find(|hears| hears.node == self.me && self.said.needs_echo(hears));
            peer.confirmed = ours.map(|hears| (hears.generation, hears.sequence));
        }
        Some(heard)
    }
}
