//! The logic of the witness daemon, which answers the heartbeats of two nodes and persists only
//! their write grants.
//!
//! See ballot.rs for how it votes.

use super::ballot::{Ballot, VoterView};
use crate::replica::grant_state::{grant, is_outdated_grant};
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

/// The witness of one pair. It needs only the node names, because their heartbeats carry the
/// timing.
#[derive(Debug, Clone)]
pub struct WitnessVoter {
    me: NodeName,
    generation: Generation,
    last_sequence: Sequence,
    started: Moment,
    nodes: [WitnessMember; 2],
    ballot: Ballot,
    /// The persisted record of which node may write without its replica. `None` until a node
    /// announces a replica.
    pub grants: Option<WitnessGrants>,
    /// Whether saving the record of which node may write without its replica has failed.
    pub disk_failed: bool,
}

#[derive(Debug, Clone)]
struct WitnessMember {
    name: NodeName,
    /// The number, arrival time and vote of the node's latest heartbeat.
    newest: Option<((Generation, Sequence), Moment, Vote)>,
    /// How long the node has announced that it keeps its addresses while its daemon restarts.
    restart_timeout: Duration,
}

impl WitnessVoter {
    /// Creates a witness that has received no heartbeat and excludes neither node.
    pub fn new(
        me: NodeName,
        mut nodes: [NodeName; 2],
        generation: Generation,
        now: Moment,
    ) -> WitnessVoter {
        nodes.sort();
        let nodes = nodes.map(|name| WitnessMember {
            name,
            newest: None,
            restart_timeout: Duration::ZERO,
        });
        let ballot = Ballot::default();
        WitnessVoter {
            me,
            generation,
            last_sequence: Sequence(0),
            started: now,
            nodes,
            ballot,
            grants: None,
            disk_failed: false,
        }
    }

    /// The updated write grants, if this message changes them. The caller persists them and then
    /// sets [`WitnessVoter::grants`]; only then do replies include them. `new_identity` supplies a
    /// random identity on first use.
    pub fn next_grants(
        &self,
        message: &Message,
        new_identity: impl FnOnce() -> u32,
    ) -> Option<WitnessGrants> {
        let MessageBody::Status {
            beat: Some(beat), ..
        } = &message.body
        else {
            return None;
        };
        let node_index = NodeIndex(
            self.nodes
                .iter()
                .position(|node| node.name == message.from)? as u8,
        );
        let Some(grants) = &self.grants else {
            return (!beat.grants.is_empty()).then(|| WitnessGrants {
                identity: new_identity(),
                terms: BTreeMap::new(),
            });
        };
        let granted = |announcement: &GrantAnnouncement| {
            let kept = grants
                .terms
                .get(&announcement.replica)
                .copied()
                .unwrap_or(GrantTerm::UNKNOWN);
            Some((
                announcement.replica,
                grant(grants.identity, kept, node_index, *announcement)?,
            ))
        };
        let mut granted = beat
            .grants
            .iter()
            .filter(|announcement| announcement.term.number < GrantTerm::NUMBER_MAX)
            .filter_map(granted)
            .peekable();
        granted.peek()?;
        Some(WitnessGrants {
            identity: grants.identity,
            terms: grants.terms.clone().into_iter().chain(granted).collect(),
        })
    }

    /// Returns the reply to an authenticated heartbeat with a vote. A duplicate or replay changes
    /// nothing but is still answered, so that a node that lost its state learns which generation it
    /// must exceed.
    pub fn receive(&mut self, now: Moment, message: &Message) -> Option<Message> {
        let MessageBody::Status {
            beat: Some(beat),
            deadtime_ms: Some(deadtime_ms),
            ..
        } = &message.body
        else {
            return None;
        };
        let number = message.generation.zip(message.sequence)?;
        let vote = beat.vote?;
        let index = self
            .nodes
            .iter()
            .position(|node| node.name == message.from)?;
        let deadtime = Duration::from_millis(*deadtime_ms);
        if self.nodes[index]
            .newest
            .is_none_or(|(newest, ..)| newest < number)
        {
            self.nodes[index].newest = Some((number, now, vote));
            self.nodes[index].restart_timeout =
                Duration::from_millis(beat.back_within_ms.unwrap_or(0).into());

            let sender = self.voter(index, deadtime, now);
            let other = self.voter(1 - index, deadtime, now);
            self.ballot.lift_for_isolated(sender, other);
            self.ballot.update(sender, other);
        }
        let ((generation, sequence), ..) = self.nodes[index].newest?;
        let acks = vec![PeerAck {
            node: message.from.clone(),
            generation,
            sequence,
        }];
        self.last_sequence = Sequence(self.last_sequence.0.saturating_add(1));
        let store = self.grants.as_ref().map(|grants| StoreHead {
            identity: grants.identity,
            number: 0,
        });
        let granted_term = |vote: &GrantAnnouncement| {
            let term = *self.grants.as_ref()?.terms.get(&vote.replica)?;
            let is_news = is_outdated_grant(vote.term, NodeIndex(index as u8), term);
            if vote.request != GrantRequest::Arbiter && !is_news {
                return None;
            }
            Some(GrantAnnouncement {
                replica: vote.replica,
                term,
                request: GrantRequest::Nobody,
                in_sync: false,
            })
        };
        let vote = Some(Vote {
            excluded: self.ballot.excluded,
            store,
            ..self.view_of_peer(index, deadtime, now)
        });
        let answer = Beat {
            acks,
            vote,
            grants: beat.grants.iter().filter_map(granted_term).collect(),
            ..Beat::default()
        };
        Some(heartbeat_message(
            &self.me,
            (self.generation, self.last_sequence),
            None,
            answer,
        ))
    }

    /// Builds the part of a reply that says whether the witness sees the node's peer, and whether
    /// that peer has lost the node.
    fn view_of_peer(&self, index: usize, deadtime: Duration, now: Moment) -> Vote {
        let peer = self.voter(1 - index, deadtime, now);
        let is_heard = peer.silence < peer.timeout;
        Vote {
            extended: true,
            disk_failed: self.disk_failed,
            misses: if is_heard { 0 } else { peer.index.bit() },
            missed: is_heard
                && peer
                    .vote
                    .is_some_and(|vote| vote.misses(NodeIndex(index as u8))),
            signal: peer
                .vote
                .and_then(|vote| vote.signal)
                .filter(|_| peer.silence < deadtime / 2),
            ..Vote::default()
        }
    }

    fn voter(&self, index: usize, deadtime: Duration, now: Moment) -> VoterView {
        let WitnessMember {
            newest,
            restart_timeout: restarts,
            ..
        } = self.nodes[index];
        let silence = now.since(newest.map_or(self.started, |(_, at, _)| at));
        VoterView {
            index: NodeIndex(index as u8),
            silence,
            timeout: deadtime.max(restarts),
            vote: newest.map(|(.., vote)| vote),
        }
    }

    /// Builds a heartbeat for testing the connection to the witness. It is older than any real one,
    /// and cannot lift an exclusion.
    pub fn test_heartbeat(node: &NodeName, deadtime: Duration) -> Message {
        let vote = Some(Vote {
            misses: u8::MAX,
            ..Vote::default()
        });
        heartbeat_message(
            node,
            (Generation(1), Sequence(1)),
            Some(ms(deadtime)),
            Beat {
                vote,
                ..Beat::default()
            },
        )
    }

    /// The node that the witness excludes from the quorum.
    pub fn excluded(&self) -> Option<&NodeName> {
        self.nodes
            .get(usize::from(self.ballot.excluded?.0))
            .map(|node| &node.name)
    }

    /// The status of each node as the witness sees it.
    pub fn status(&self, now: Moment) -> Vec<WitnessedNode> {
        let of = |(node, node_index): (&WitnessMember, u8)| WitnessedNode {
            node: node.name.clone(),
            last_beat_ms: node.newest.map(|(_, at, _)| ms(now.since(at))),
            rule: node.newest.map(|(.., vote)| QuorumRule::of(vote.number)),
            out: self.ballot.excluded == Some(NodeIndex(node_index)),
        };
        self.nodes.iter().zip(0..).map(of).collect()
    }
}

fn heartbeat_message(
    from: &NodeName,
    number: (Generation, Sequence),
    deadtime_ms: Option<u64>,
    beat: Beat,
) -> Message {
    let version = if beat.grants.is_empty() {
        BEAT_WITH_VOTE
    } else {
        BEAT_WITH_REPLICAS
    };
    let beat = Some(Arc::new(Beat { version, ..beat }));
    let body = MessageBody::Status {
        state: NodeState::Active,
        deadtime_ms,
        flow_control: false,
        beat,
    };
    let generation = Some(number.0);
    let sequence = Some(number.1);
    Message {
        from: from.clone(),
        uuid: None,
        to: None,
        to_uuid: None,
        generation,
        sequence,
        body,
    }
}
