//! Builds and sends this node's messages. Heartbeats go out periodically, immediately after a
//! change, and faster while a reply is awaited.

use crate::cluster::Cluster;
use crate::group::{self, ManagedGroup};
use crate::node::restart::awaited_restarts;
use crate::node::text_budget::TextBudget;
use crate::peer::{self, Peer, PeerProtocol};
use crate::replica::{self, LocalReplica};
use std::sync::Arc;
use std::time::Duration;
use systole_types::api::input::Input;
use systole_types::api::output::{Event, Output};
use systole_types::message::beat::{
    BEAT_WITH_CHALLENGE, BEAT_WITH_NEIGHBOURS, BEAT_WITH_PINGS, BEAT_WITH_REPLICAS,
    BEAT_WITH_RESTART, BEAT_WITH_VOTE, BEAT_WITHOUT_PINGS, Beat, ClaimState, PeerAck,
};
use systole_types::message::{Message, MessageBody};
use systole_types::names::{GroupId, NodeName, Sequence};
use systole_types::settings::ClusterSettings;
use systole_types::time::{Moment, ms, ms32};

/// The number of times that the shutdown notice is sent. It is not acknowledged, and losing it
/// would delay the failover by deadtime.
pub(crate) const SHUTDOWN_NOTICES: usize = 3;
/// The heartbeat interval while a request or release of a group awaits a reply, so that a lost
/// frame does not cost a full keepalive. It applies for at most `FAST_PERIOD`.
pub(crate) const FAST_INTERVAL: Duration = Duration::from_millis(100);
const FAST_PERIOD: Duration = Duration::from_secs(5);
/// A stalled peer usually resumes within this time. After it, the extra heartbeats for that peer
/// slow down.
const STALLED_PEER_PERIOD: Duration = Duration::from_secs(3600);
const STALLED_PEER_INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// Sends a heartbeat if one is due or the state has changed.
    ///
    /// After a stall, it waits until all queued inputs are processed. Otherwise it could claim an
    /// address that has expired.
    pub(crate) fn send_due_heartbeats(&mut self) {
        if self.clock.stalls.draining {
            self.clock.wake_now();
        }
        while !self.clock.stalls.draining && self.is_heartbeat_due() {
            self.send_heartbeat();
        }
    }

    fn is_heartbeat_due(&mut self) -> bool {
        let hurry_at = extra_heartbeat_at(self)
            .into_iter()
            .chain(self.quorum.next_vote_retry(self.context(), &self.sender))
            .chain(replica::next_grant_retry(self))
            .min();
        self.sender.is_due(self.keepalive(), hurry_at, &self.clock)
    }

    pub(crate) fn send_heartbeat(&mut self) {
        let sequence = self
            .sender
            .next_beat_number(self.keepalive(), self.clock.now);
        self.groups
            .iter_mut()
            .for_each(|group| group.state.mark_announced(sequence));
        self.count_extra_heartbeat();
        self.quorum.record_sent(sequence, self.clock.now);
        self.requests.note_restart_announced(&self.clock, sequence);
        let body = MessageBody::Status {
            state: self.incarnation.state,
            deadtime_ms: Some(ms(self.deadtime())),
            flow_control: true,
            beat: Some(Arc::new(self.beat())),
        };
        self.send(sequence, body);
    }

    pub(super) fn send_shutdown_notice(&mut self) {
        // Send a legacy peer only one notice: it requests lost messages itself, and would act on
        // every duplicate.
        let notices = if self.legacy_peer().is_some() {
            1
        } else {
            SHUTDOWN_NOTICES
        };
        for again in 0..notices {
            if again > 0 {
                // Repeat the heartbeat too: a shutdown notice counts only after a heartbeat that
                // releases all groups.
                self.send_heartbeat();
            }
            let sequence = self.sender.next_number();
            self.send(sequence, MessageBody::ShutDone);
        }
        self.persist_peers();
    }

    /// The hash of the configuration for our heartbeats. If a peer sends the hash as earlier
    /// versions computed it, so do we: that peer may know no other.
    pub fn announced_digest(&self) -> u32 {
        let beats = || {
            self.peers
                .values()
                .filter_map(|peer| peer.incarnation.beat.as_ref())
        };
        let former = self
            .settings
            .former
            .filter(|former| beats().any(|beat| beat.configuration == former.digest));
        former.map_or(self.settings.digest, |former| former.digest)
    }

    pub(crate) fn beat(&self) -> Beat {
        let mut budget = TextBudget::of(&self.settings);
        let mut beat = Beat {
            version: BEAT_WITHOUT_PINGS,
            pings: self.pings.count(),
            back_within_ms: self.requests.back_within_ms(),
            waits: awaited_restarts(&self.peers),
            neighbours: self.network.neighbour_report(self.context()),
            maintenance: self.maintenance.announcement(&self.clock),
            vote: self.quorum.vote(),
            grants: self
                .context()
                .replicas()
                .map(LocalReplica::announcement)
                .collect(),
            replicas: self
                .context()
                .replicas()
                .filter_map(|replica| replica.report(self))
                .collect(),
            checks: self
                .groups
                .iter()
                .filter_map(ManagedGroup::check_report)
                .collect(),
            moves: self
                .groups
                .iter()
                .filter_map(|group| group.move_report(&self.peers, &mut budget))
                .collect(),
            readiness: self.readiness_report(&mut budget),
            overrides: self.overrides.announcement(&self.peers),
            configuration: self.announced_digest(),
            stalled_ms: ms32(self.clock.stalls.longest_recent(self.clock.now)),
            leaving: self.incarnation.is_leaving(),
            acks: self.peers.values().filter_map(acknowledgement).collect(),
            claims: self
                .groups
                .iter()
                .enumerate()
                .map(|(i, g)| g.claim(group::announced_fitness(self, i)))
                .chain(self.claims_of_removed_groups())
                .collect(),
        };

        beat.version = required_version(&beat);
        beat
    }

    pub(crate) fn send(&mut self, sequence: Sequence, body: MessageBody) {
        let message = self.message(None, Some(sequence), body);
        self.sender.keep(
            &message,
            self.peers
                .values()
                .any(|p| p.incarnation.protocol != PeerProtocol::Systole),
        );
        self.outbox.push(Output::Send(message));
    }

    /// Sends a sequenced message to one node. Other nodes only record its sequence number.
    pub(crate) fn send_to(&mut self, to: &NodeName, body: MessageBody) {
        let sequence = self.sender.next_number();
        let message = self.message(Some(to), Some(sequence), body);
        self.sender.history.keep(&message);
        self.outbox.push(Output::Send(message));
    }

    /// Sends a message without a sequence number (a type that begins with `NS_`) to one node.
    pub(crate) fn send_unsequenced(&mut self, to: &NodeName, body: MessageBody) {
        let message = self.message(Some(to), None, body);
        self.outbox.push(Output::Send(message));
    }

    pub(crate) fn message(
        &self,
        to: Option<&NodeName>,
        sequence: Option<Sequence>,
        body: MessageBody,
    ) -> Message {
        Message {
            from: self.settings.me.clone(),
            uuid: Some(self.incarnation.identity.uuid),
            to: to.cloned(),
            to_uuid: to.and_then(|to| self.peers.get(to)?.incarnation.uuid),
            generation: Some(self.incarnation.identity.generation),
            sequence,
            body,
        }
    }

    /// Requests the retransmission of missing messages from legacy peers.
    pub(crate) fn request_retransmissions(&mut self) {
        let old = self.peers.values_mut().filter(|p| p.is_legacy());
        let due: Vec<_> = old
            .map(|p| (p.name.clone(), p.incarnation.window.requests(&self.clock)))
            .collect();
        for (node, requests) in due {
            for (first, last) in requests.lost {
                self.emit(Event::PacketsLost {
                    node: node.clone(),
                    first,
                    last,
                });
            }
            for sequence in requests.numbers {
                self.send_unsequenced(
                    &node,
                    MessageBody::Rexmit {
                        first: sequence,
                        last: sequence,
                    },
                );
            }
            for sequence in requests.gone {
                self.emit(Event::PacketGone {
                    node: node.clone(),
                    sequence,
                });
            }
            self.acknowledge(&node);
        }
    }
}

/// Returns whether the input changes the content of our heartbeat, so that one must be sent
/// immediately.
pub(crate) fn changes_beat(groups: &[ManagedGroup], input: &Input) -> bool {
    let known = |id: &GroupId| groups.iter().find(|group| group.settings.id == *id);
    match input {
        Input::HandsUp { .. } | Input::HandsDown | Input::Stalled { .. } => true,
        Input::Placed { group, placement } => {
            known(group).is_some_and(|g| g.missing_interface.is_some() != placement.lacks.is_some())
        }
        Input::LeaderChecked { group, lead, .. } => {
            known(group).is_some_and(|g| g.following.lead != *lead)
        }
        _ => false,
    }
}

/// Returns the heartbeat interval to use while a reply is awaited.
pub(crate) fn fast_interval(settings: &ClusterSettings) -> Duration {
    FAST_INTERVAL.min(settings.timing.keepalive())
}

/// Returns when to send an extra heartbeat because a reply is awaited.
fn extra_heartbeat_at(cluster: &Cluster) -> Option<Moment> {
    let open = cluster.groups.iter().any(|g| {
        let waiting = match g.claim_state() {
            ClaimState::Want => true,
            ClaimState::Stopping => g.leftover().is_some(),
            ClaimState::Idle => g.state.to().is_some_and(|to| {
                cluster
                    .peers
                    .get(to)
                    .is_some_and(|p| p.is_fit(g.settings.id) && !p.holds(g.settings.id))
            }),
            _ => false,
        };
        waiting && cluster.clock.now.since(g.explanation.since) < FAST_PERIOD
            || g.awaits_peer(&cluster.clock)
    });
    let someone = cluster.peers.values().any(|p| p.is_alive());
    if open && someone
        || cluster.requests.restart.is_some()
        || cluster.requests.maintenance.is_some()
    {
        return Some(cluster.sender.last_sent_at + fast_interval(&cluster.settings));
    }
    stalled_peer_heartbeat_at(cluster)
        .into_iter()
        .chain(peer::next_extra_heartbeat(cluster))
        .min()
}

/// Returns when to send an extra heartbeat after a failover from a silent peer.
///
/// If that peer was only stalled, it resumes with its groups running. The split brain lasts until
/// it receives our next heartbeat.
fn stalled_peer_heartbeat_at(cluster: &Cluster) -> Option<Moment> {
    let silent = |node: &NodeName| cluster.peers.get(node).is_some_and(|peer| !peer.is_alive());
    let taken = cluster.groups.iter().filter(|group| {
        group
            .hold()
            .and_then(|hold| hold.taken_from.as_ref())
            .is_some_and(|(node, _)| silent(node))
    });
    let lately = cluster
        .clock
        .now
        .since(taken.map(|group| group.explanation.since).max()?)
        < STALLED_PEER_PERIOD;
    let pause = if lately {
        FAST_INTERVAL
    } else {
        STALLED_PEER_INTERVAL
    };
    Some(cluster.sender.last_sent_at + pause.min(cluster.keepalive()))
}

/// Returns the oldest version of the heartbeat format that has the fields in use.
fn required_version(beat: &Beat) -> u16 {
    if let Some(vote) = beat.vote
        && (vote.challenge.is_some() || vote.response.is_some())
    {
        BEAT_WITH_CHALLENGE
    } else if !beat.grants.is_empty() {
        BEAT_WITH_REPLICAS
    } else if beat.vote.is_some() {
        BEAT_WITH_VOTE
    } else if beat.neighbours.is_some() || beat.maintenance.is_some() {
        BEAT_WITH_NEIGHBOURS
    } else if beat.back_within_ms.is_some() || !beat.waits.is_empty() {
        BEAT_WITH_RESTART
    } else if beat.pings.is_some() {
        BEAT_WITH_PINGS
    } else {
        BEAT_WITHOUT_PINGS
    }
}

/// Returns the acknowledgement for a live peer. A peer whose messages were rejected as too old gets
/// one too, so that it learns to raise its generation.
fn acknowledgement(peer: &Peer) -> Option<PeerAck> {
    let is_too_old = peer.rejected.old_generation.is_some() || peer.rejected.overtaken;
    if !peer.is_alive() && !is_too_old {
        return None;
    }

    Some(PeerAck {
        node: peer.name.clone(),
        generation: peer.incarnation.generation?,
        sequence: peer.incarnation.received_up_to(),
    })
}
