//! The logic of the witness daemon, which answers the heartbeats of two nodes and persists only their write grants.
//!
//! See ballot.rs for how it votes.

use super::ballot::{Ballot, VoterView};
use crate::replica::grant_state::grant;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_types::grant::{GrantAnnouncement, GrantRequest, GrantTerm, WitnessGrants};
use systole_types::message::beat::{BEAT_WITH_REPLICAS, BEAT_WITH_VOTE, Beat, PeerAck};
use systole_types::message::{Message, MessageBody, NodeState};
use systole_types::names::{Generation, NodeName, Sequence};
use systole_types::status::WitnessedNode;
use systole_types::time::{Moment, ms};
use systole_types::vote::{NodeIndex, QuorumRule, StoreHead, Vote};

/// The witness of one pair. It needs only the node names, because their heartbeats carry the timing.
#[derive(Debug, Clone)]
pub struct WitnessVoter {
    me: NodeName,
    generation: Generation,
    said: Sequence,
    started: Moment,
    nodes: [WitnessMember; 2],
    ballot: Ballot,
    /// The persisted write grants. `None` until a node announces a replica.
    pub grants: Option<WitnessGrants>,
    /// Whether persisting the write grants has failed.
    pub disk_failed: bool,
}

#[derive(Debug, Clone)]
struct WitnessMember {
    name: NodeName,
    /// The number, arrival time and vote of the node's latest heartbeat.
    newest: Option<((Generation, Sequence), Moment, Vote)>,
    /// How long the node has announced that it keeps its addresses while its daemon restarts.
    restarts: Duration,
}

impl WitnessVoter {
    /// Creates a witness that has received no heartbeat and excludes neither node.
    pub fn new(me: NodeName, mut nodes: [NodeName; 2], generation: Generation, now: Moment) -> WitnessVoter {
        nodes.sort();
        let nodes = nodes.map(|name| WitnessMember { name, newest: None, restarts: Duration::ZERO });
        let ballot = Ballot::default();
        WitnessVoter {
            me,
            generation,
            said: Sequence(0),
            started: now,
            nodes,
            ballot,
            grants: None,
            disk_failed: false,
        }
    }

    /// The updated write grants, if this message changes them. The caller persists them and then sets
    /// [`WitnessVoter::grants`]; only then do replies include them. `drawn` supplies a random identity on first use.
    pub fn next_grants(&self, message: &Message, drawn: impl FnOnce() -> u32) -> Option<WitnessGrants> {
        let MessageBody::Status { beat: Some(beat), .. } = &message.body else { return None };
        let seat = NodeIndex(self.nodes.iter().position(|node| node.name == message.from)? as u8);
        let Some(book) = &self.grants else {
            return (!beat.copies.is_empty()).then(|| WitnessGrants { identity: drawn(), terms: BTreeMap::new() });
        };
        let granted = |word: &GrantAnnouncement| {
            let kept = book.terms.get(&word.replica).copied().unwrap_or(GrantTerm::UNKNOWN);
            Some((word.replica, grant(book.identity, kept, seat, *word)?))
        };
        let mut granted =
            beat.copies.iter().filter(|word| word.term.number < GrantTerm::NUMBER_MAX).filter_map(granted).peekable();
        granted.peek()?;
        Some(WitnessGrants { identity: book.identity, terms: book.terms.clone().into_iter().chain(granted).collect() })
    }

    /// Returns the reply to an authenticated heartbeat with a vote. A duplicate or replay changes nothing but is still
    /// answered, so that a node that lost its state learns which generation it must exceed.
    pub fn receive(&mut self, now: Moment, message: &Message) -> Option<Message> {
        let MessageBody::Status { beat: Some(beat), deadtime_ms: Some(deadtime_ms), .. } = &message.body else {
            return None;
        };
        let number = message.generation.zip(message.sequence)?;
        let word = beat.vote?;
        let place = self.nodes.iter().position(|node| node.name == message.from)?;
        let deadtime = Duration::from_millis(*deadtime_ms);
        if self.nodes[place].newest.is_none_or(|(newest, ..)| newest < number) {
            self.nodes[place].newest = Some((number, now, word));
            self.nodes[place].restarts = Duration::from_millis(beat.back_within_ms.unwrap_or(0).into());
            self.ballot.update(self.voter(place, deadtime, now), self.voter(1 - place, deadtime, now));
        }
        let ((generation, sequence), ..) = self.nodes[place].newest?;
        let hears = vec![PeerAck { node: message.from.clone(), generation, sequence }];
        self.said = Sequence(self.said.0.saturating_add(1));
        let folder = self.grants.as_ref().map(|book| StoreHead { identity: book.identity, number: 0 });
        let told = |word: &GrantAnnouncement| {
            if word.asks != GrantRequest::Arbiter {
                return None;
            }
            let line = *self.grants.as_ref()?.terms.get(&word.replica)?;
            Some(GrantAnnouncement { replica: word.replica, term: line, asks: GrantRequest::Nobody, in_sync: false })
        };
        let vote = Some(Vote { excluded: self.ballot.out, store: folder, ..self.view_of_peer(place, deadtime, now) });
        let answer =
            Beat { acks: hears, vote, copies: beat.copies.iter().filter_map(told).collect(), ..Beat::default() };
        Some(heartbeat_message(&self.me, (self.generation, self.said), None, answer))
    }

    /// Builds the part of a reply that says whether the witness sees the node's peer, and whether that peer has lost
    /// the node.
    fn view_of_peer(&self, place: usize, deadtime: Duration, now: Moment) -> Vote {
        let peer = self.voter(1 - place, deadtime, now);
        let is_heard = peer.silence < peer.timeout;
        Vote {
            extended: true,
            disk_failed: self.disk_failed,
            misses: if is_heard { 0 } else { peer.seat.bit() },
            missed: is_heard && peer.vote.is_some_and(|word| word.misses(NodeIndex(place as u8))),
            ..Vote::default()
        }
    }

    fn voter(&self, place: usize, deadtime: Duration, now: Moment) -> VoterView {
        let WitnessMember { newest, restarts, .. } = self.nodes[place];
        let silence = now.since(newest.map_or(self.started, |(_, at, _)| at));
        VoterView {
            seat: NodeIndex(place as u8),
            silence,
            timeout: deadtime.max(restarts),
            vote: newest.map(|(.., word)| word),
        }
    }

    /// Builds a heartbeat for testing the connection to the witness. It is older than any real one, and cannot lift an
    /// exclusion.
    pub fn test_heartbeat(node: &NodeName, deadtime: Duration) -> Message {
        let vote = Some(Vote { misses: u8::MAX, ..Vote::default() });
        heartbeat_message(node, (Generation(1), Sequence(1)), Some(ms(deadtime)), Beat { vote, ..Beat::default() })
    }

    /// The node that the witness excludes from the quorum.
    pub fn excluded(&self) -> Option<&NodeName> {
        self.nodes.get(usize::from(self.ballot.out?.0)).map(|node| &node.name)
    }

    /// The status of each node as the witness sees it.
    pub fn status(&self, now: Moment) -> Vec<WitnessedNode> {
        let of = |(node, seat): (&WitnessMember, u8)| WitnessedNode {
            node: node.name.clone(),
            last_beat_ms: node.newest.map(|(_, at, _)| ms(now.since(at))),
            rule: node.newest.map(|(.., word)| QuorumRule::of(word.number)),
            out: self.ballot.out == Some(NodeIndex(seat)),
        };
        self.nodes.iter().zip(0..).map(of).collect()
    }
}

fn heartbeat_message(from: &NodeName, number: (Generation, Sequence), deadtime_ms: Option<u64>, beat: Beat) -> Message {
    let version = if beat.copies.is_empty() { BEAT_WITH_VOTE } else { BEAT_WITH_REPLICAS };
    let beat = Some(Arc::new(Beat { version, ..beat }));
    let body = MessageBody::Status { state: NodeState::Active, deadtime_ms, flow_control: false, beat };
    let generation = Some(number.0);
    let sequence = Some(number.1);
    Message { from: from.clone(), uuid: None, to: None, to_uuid: None, generation, sequence, body }
}
