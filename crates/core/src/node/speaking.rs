//! Builds and sends this node's messages. Heartbeats go out periodically, immediately after a change, and faster while
//! a reply is awaited.

use crate::beat::{BEAT_WITH_CHALLENGE, BEAT_WITH_COPIES, Beat, ClaimState, Hears};
use crate::beat::{BEAT_WITH_OUTLOOK, BEAT_WITH_PINGS, BEAT_WITH_RESTART, BEAT_WITH_VOTE, BEAT_WITHOUT_PINGS};
use crate::cluster::Cluster;
use crate::copies::Replica;
use crate::input::Input;
use crate::message::{Body, Message};
use crate::names::{GroupId, NodeName, Sequence};
use crate::output::{Event, Output};
use crate::peer::{Dialect, Peer};
use crate::time::{Moment, ms, ms32};
use std::sync::Arc;
use std::time::Duration;

/// The number of times that the shutdown notice is sent. It is not acknowledged, and losing it would delay the failover
/// by deadtime.
pub(crate) const GOODBYES: usize = 3;
/// The heartbeat interval while a request or release of a group awaits a reply, so that a lost frame does not cost a
/// full keepalive. It applies for at most `HURRY_FOR`.
pub(crate) const HURRY: Duration = Duration::from_millis(100);
const HURRY_FOR: Duration = Duration::from_secs(5);
/// A stalled peer usually resumes within this time. After it, the extra heartbeats for that peer slow down.
const SLEEPS_MOSTLY: Duration = Duration::from_secs(3600);
const HURRY_LATER: Duration = Duration::from_secs(1);

impl Cluster {
    /// Sends a heartbeat if one is due or the state has changed.
    ///
    /// After a stall, it waits until all queued inputs are processed. Otherwise it could claim an address that has
    /// expired.
    pub(crate) fn speak(&mut self) {
        if self.clock.stalls.draining {
            self.clock.ring();
        }
        while !self.clock.stalls.draining && self.has_to_speak() {
            self.say_status();
        }
    }

    /// Returns whether the input changes the content of our heartbeat, so that one must be sent immediately.
    pub(crate) fn changes_beat(&self, input: &Input) -> bool {
        let known = |id: &GroupId| self.groups.iter().find(|group| group.settings.id == *id);
        match input {
            Input::HandsUp { .. } | Input::HandsDown | Input::Stalled { .. } => true,
            Input::Placed { group, place } => known(group).is_some_and(|g| g.lacks.is_some() != place.lacks.is_some()),
            Input::Followed { group, lead, .. } => known(group).is_some_and(|g| g.following.lead != *lead),
            _ => false,
        }
    }

    fn has_to_speak(&mut self) -> bool {
        let hurry_at = self.hurry_at().into_iter().chain(self.ask_voices_at()).chain(self.ask_right_at()).min();
        self.voice.has_to_speak(self.keepalive(), hurry_at, &self.clock)
    }

    pub(crate) fn say_status(&mut self) {
        let sequence = self.voice.next_beat_number(self.keepalive(), self.clock.now);
        self.groups.iter_mut().for_each(|group| group.state.is_said(sequence));
        self.note_hurried();
        self.voices.note_said(sequence, self.clock.now);
        self.note_restart_said(sequence);
        let body = Body::Status {
            state: self.life.state,
            deadtime_ms: Some(ms(self.deadtime())),
            flow_control: true,
            beat: Some(Arc::new(self.beat())),
        };
        self.say(sequence, body);
    }

    pub(crate) fn say_goodbye(&mut self) {
        // Send a legacy peer only one notice: it requests lost messages itself, and would act on every duplicate.
        let goodbyes = if self.old_peer().is_some() { 1 } else { GOODBYES };
        for again in 0..goodbyes {
            if again > 0 {
                // Repeat the heartbeat too: a shutdown notice counts only after a heartbeat that releases all groups.
                self.say_status();
            }
            let sequence = self.voice.next_number();
            self.say(sequence, Body::ShutDone);
        }
        self.remember_peers();
    }

    /// The configuration digest in our heartbeats: the former one if a peer sends it, because that peer may know no other.
    pub fn announced_digest(&self) -> u32 {
        let beats = || self.peers.values().filter_map(|peer| peer.life.beat.as_ref());
        let former = self.settings.former.filter(|former| beats().any(|beat| beat.configuration == former.digest));
        former.map_or(self.settings.digest, |former| former.digest)
    }

    pub(crate) fn beat(&self) -> Beat {
        // Also acknowledge peers whose messages were rejected as too old, so that they learn to raise their generation.
        let named = |p: &&Peer| p.is_alive() || p.refused.life.is_some() || p.refused.overtaken;
        let hears = |p: &Peer| {
            Some(Hears { node: p.name.clone(), generation: p.life.generation?, sequence: p.life.heard_up_to() })
        };
        let (pings, back_within_ms, waits) = (self.pings.count(), self.back_within_ms(), self.waits());
        let (outlook, maintenance, vote) = (self.outlook(), self.pause(), self.voices.word());
        let copies: Vec<_> = self.replicas().map(Replica::word).collect();
        let version = match pings {
            _ if vote.is_some_and(|vote| vote.challenge.is_some() || vote.response.is_some()) => BEAT_WITH_CHALLENGE,
            _ if !copies.is_empty() => BEAT_WITH_COPIES,
            _ if vote.is_some() => BEAT_WITH_VOTE,
            _ if outlook.is_some() || maintenance.is_some() => BEAT_WITH_OUTLOOK,
            _ if back_within_ms.is_some() || !waits.is_empty() => BEAT_WITH_RESTART,
            Some(_) => BEAT_WITH_PINGS,
            None => BEAT_WITHOUT_PINGS,
        };
        Beat {
            version,
            pings,
            back_within_ms,
            waits,
            outlook,
            maintenance,
            vote,
            copies,
            replicas: self.replicas().filter_map(Replica::report).collect(),
            configuration: self.announced_digest(),
            stalled_ms: ms32(self.clock.stalls.lately(self.clock.now)),
            leaving: self.life.is_leaving(),
            hears: self.peers.values().filter(named).filter_map(hears).collect(),
            claims: self.groups.iter().enumerate().map(|(i, g)| g.claim(self.fitness_for_others(i))).collect(),
        }
    }

    pub(crate) fn say(&mut self, sequence: Sequence, body: Body) {
        let message = self.message(None, Some(sequence), body);
        self.voice.keep(&message, self.peers.values().any(|p| p.life.dialect != Dialect::Claims));
        self.outbox.push(Output::Say(message));
    }

    /// Sends a sequenced message to one node. Other nodes only record its sequence number.
    pub(crate) fn say_to(&mut self, to: &NodeName, body: Body) {
        let sequence = self.voice.next_number();
        let message = self.message(Some(to), Some(sequence), body);
        self.voice.history.keep(&message);
        self.outbox.push(Output::Say(message));
    }

    /// Sends a message without a sequence number (a type that begins with `NS_`) to one node.
    pub(crate) fn say_aside(&mut self, to: &NodeName, body: Body) {
        let message = self.message(Some(to), None, body);
        self.outbox.push(Output::Say(message));
    }

    pub(crate) fn message(&self, to: Option<&NodeName>, sequence: Option<Sequence>, body: Body) -> Message {
        Message {
            from: self.settings.me.clone(),
            uuid: Some(self.life.identity.uuid),
            to: to.cloned(),
            to_uuid: to.and_then(|to| self.peers.get(to)?.life.uuid),
            generation: Some(self.life.identity.generation),
            sequence,
            body,
        }
    }

    /// Requests the retransmission of missing messages from legacy peers.
    pub(crate) fn ask_again(&mut self) {
        let old = self.peers.values_mut().filter(|p| p.is_old());
        let due: Vec<_> = old.map(|p| (p.name.clone(), p.life.series.requests(&self.clock))).collect();
        for (node, requests) in due {
            for (first, last) in requests.lost {
                self.tell(Event::PacketsLost { node: node.clone(), first, last });
            }
            for sequence in requests.ask {
                self.say_aside(&node, Body::Rexmit { first: sequence, last: sequence });
            }
            for sequence in requests.gone {
                self.tell(Event::PacketGone { node: node.clone(), sequence });
            }
            self.acknowledge(&node);
        }
    }

    /// Returns the heartbeat interval to use while a reply is awaited.
    pub(crate) fn hurried(&self) -> Duration {
        HURRY.min(self.keepalive())
    }

    /// Returns when to send an extra heartbeat because a reply is awaited.
    fn hurry_at(&self) -> Option<Moment> {
        let open = self.groups.iter().any(|g| {
            let waiting = match g.here() {
                ClaimState::Want => true,
                ClaimState::Stopping => g.leftover().is_some(),
                ClaimState::Idle => g.state.to().is_some_and(|to| {
                    self.peers.get(to).is_some_and(|p| p.is_fit(g.settings.id) && !p.holds(g.settings.id))
                }),
                _ => false,
            };
            waiting && self.clock.now.since(g.account.since) < HURRY_FOR || self.awaits_peer(g)
        });
        let someone = self.peers.values().any(|p| p.is_alive());
        if open && someone || self.asks.restart.is_some() || self.asks.halt.is_some() {
            return Some(self.voice.last_said + self.hurried());
        }
        self.wakes_sleeper_at().into_iter().chain(self.next_hurried()).min()
    }

    /// Returns when to send an extra heartbeat after a failover from a silent peer.
    ///
    /// If that peer was only stalled, it resumes with its groups running. The split brain lasts until it receives our
    /// next heartbeat.
    fn wakes_sleeper_at(&self) -> Option<Moment> {
        let silent = |node: &NodeName| self.peers.get(node).is_some_and(|peer| !peer.is_alive());
        let taken = self.groups.iter().filter(|group| {
            group.hold().and_then(|hold| hold.taken_from.as_ref()).is_some_and(|(node, _)| silent(node))
        });
        let lately = self.clock.now.since(taken.map(|group| group.account.since).max()?) < SLEEPS_MOSTLY;
        let pause = if lately { HURRY } else { HURRY_LATER };
        Some(self.voice.last_said + pause.min(self.keepalive()))
    }
}
