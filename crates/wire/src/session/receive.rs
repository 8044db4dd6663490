//! The receiving side of encrypted frames: each peer's sessions, their heartbeat templates, and their freshness.
//!
//! As with the plaintext formats, the core decides whether a message is new and which incarnation is current.

use super::send::{hears, hears_mut, numbered};
use super::{ReceivedMessage, WireSession, heard};
use crate::reject::DecodeError;
use crate::sealed::content::{NO_TEMPLATE, SealedContent};
use crate::sealed::{self, SealedHeader};
use crate::verified::Verified;
use systole_types::{Generation, Message, NodeName, PeerAck, Sequence};

/// The number of sessions tracked per peer. Replays of old sessions are authentic too, so one is not enough.
const SESSIONS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct PeerSessions {
    name: NodeName,
    sessions: Vec<RemoteSession>,
    /// Our latest message that the peer has acknowledged.
    pub(super) confirmed: Option<(Generation, Sequence)>,
}

#[derive(Debug, Default)]
struct RemoteSession {
    id: u64,
    /// The highest message number received. `frame` is the highest frame number, and `unnumbered` the highest of an
    /// unsequenced message.
    newest: Option<(Generation, Sequence)>,
    frame: u64,
    unnumbered: u64,
    /// The first frame that echoed our session ID. All later frames were sent after this node started.
    fresh_from: Option<u64>,
    template: Option<(u64, Message)>,
}

impl PeerSessions {
    pub(super) fn new(name: &NodeName) -> PeerSessions {
        PeerSessions { name: name.clone(), sessions: Vec::new(), confirmed: None }
    }

    /// The ID of the session that sent the acknowledged message. The core picks that message, so a replay cannot make
    /// us echo an old session.
    pub(super) fn session_of(&self, hears: &PeerAck) -> Option<u64> {
        if self.name != hears.node {
            return None;
        }
        let said = |life: &&RemoteSession| {
            life.newest.is_some_and(|(generation, newest)| generation == hears.generation && newest >= hears.sequence)
        };
        let lives = self.sessions.iter().filter(said);
        lives.min_by_key(|life| life.newest).map(|life| life.id)
    }

    /// Finds or adds a session. The oldest is evicted, so replays never displace the current one.
    fn session_mut(&mut self, drawn: u64) -> Option<&mut RemoteSession> {
        if self.sessions.iter().all(|life| life.id != drawn) {
            self.sessions.sort_by_key(|life| std::cmp::Reverse(life.newest));
            self.sessions.truncate(SESSIONS_MAX.saturating_sub(1));
            self.sessions.push(RemoteSession { id: drawn, ..RemoteSession::default() });
        }
        self.sessions.iter_mut().find(|life| life.id == drawn)
    }

    /// Expands a short heartbeat from its template.
    fn repeated(
        &self,
        header: SealedHeader,
        word: u64,
        sequence: Sequence,
        heard: &[Sequence],
    ) -> Option<ReceivedMessage> {
        let life = self.sessions.iter().find(|life| life.id == header.session)?;
        let (_, beat) = life.template.as_ref().filter(|(known, _)| *known == word)?;
        let steady = header.number.abs_diff(life.frame) <= 1;
        (hears(beat)?.len() == heard.len()).then(|| ReceivedMessage {
            message: numbered(beat, sequence, heard.iter().copied()),
            remarks: None,
            steady,
        })
    }
}

impl WireSession {
    pub(super) fn receive_encrypted(&mut self, bytes: &[u8]) -> Result<Option<ReceivedMessage>, DecodeError> {
        let opened = sealed::open(&mut self.ciphers, bytes, &self.keys)?;
        let proof = opened.proof();
        let (header, content) = opened.into_inner();
        let (heard, word, echoed) = match content {
            SealedContent::Short { word, sequence, heard } => {
                let repeated = self.peers.iter().find_map(|peer| peer.repeated(header, word, sequence, &heard));
                let Some(repeated) = repeated else { return Ok(None) };
                (repeated, NO_TEMPLATE, false)
            }
            SealedContent::Whole { word, echoes, frame } => {
                let heard = heard(Verified::new(frame, proof))?;
                if sealed::sender(&heard.message.from) != header.sender {
                    return Err(DecodeError::BadValue("src"));
                }
                let mut echoes = hears(&heard.message).unwrap_or_default().iter().zip(echoes);
                let echoed = echoes.any(|(hears, echo)| hears.node == self.me && echo == self.header.session);
                (heard, word, echoed)
            }
        };
        Ok(self.filter_replays(header, heard, word, echoed))
    }

    /// Records an authentic frame, and removes whatever in it is not proven to be fresh.
    fn filter_replays(
        &mut self,
        header: SealedHeader,
        mut heard: ReceivedMessage,
        word: u64,
        echoed: bool,
    ) -> Option<ReceivedMessage> {
        let message = &mut heard.message;
        let seals = self.seals();
        // Pass on messages from unknown senders: the core reports unknown and cloned nodes.
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.name == message.from) else { return Some(heard) };
        let life = peer.session_mut(header.session)?;
        let latest = header.number >= life.frame;
        life.frame = life.frame.max(header.number);
        life.newest = life.newest.max(message.generation.zip(message.sequence));
        if word > life.template.as_ref().map_or(NO_TEMPLATE, |(known, _)| *known) {
            life.template = Some((word, message.clone()));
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
            let unproven = |hears: &&mut PeerAck| hears.node == self.me && self.sent.needs_echo(hears);
            hears_mut(message).iter_mut().filter(unproven).for_each(|hears| hears.sequence = Sequence(0));
        } else if latest && let Some(named) = hears(message) {
            let ours = named.iter().find(|hears| hears.node == self.me && self.sent.needs_echo(hears));
            peer.confirmed = ours.map(|hears| (hears.generation, hears.sequence));
        }
        Some(heard)
    }
}
