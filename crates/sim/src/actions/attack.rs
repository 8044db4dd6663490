//! Simulated attacks: replayed, forged and malformed frames, cloned nodes, and wrong keys.

use crate::clock::{MS, SECOND};
use crate::network::{CapturedFrame, attacker_keys};
use crate::run::nanos;
use crate::world::{ScheduledEvent, SimWorld};
use std::sync::Arc;
use systole_types::message::LegacyGroupSet;
use systole_types::{Generation, Input, Message, MessageBody, NodeState, Sequence, Uuid};
use systole_wire::{KeyRing, MessageStamp, encode_net, encode_text, message};

/// The number of frames in one attack.
const AT_ONCE: usize = 20;

impl SimWorld {
    pub(crate) fn keepalive_ns(&self) -> u64 {
        nanos(self.plan.timing().keepalive())
    }

    /// Replays recorded frames on their original links. None of them may cause an action.
    pub(crate) fn replay(&mut self, to: usize, unheard: bool) {
        self.trace(|w| format!("{}: receives replayed frames", w.nodes[to].name));
        // Count the replay as a forgery: even replay protection cannot tell a frame that was never
        // delivered from a new one.
        self.oracle.forged_at[to] = Some(self.now);
        // Run due timers first, so that their effects are not blamed on the replay.
        self.input(to, Input::Tick);
        for _ in 0..AT_ONCE {
            let index = self.random.index(self.recorded.len());
            let wanted = |r: &&CapturedFrame| r.from != to && (!unheard || r.unheard);
            let Some(recorded) = self.recorded.get(index).filter(wanted).cloned() else {
                continue;
            };
            self.arrive(recorded.from, to, recorded.link, recorded.frame);
        }
    }

    /// Kills the heart process, and replays frames to it while it restarts.
    pub(crate) fn replay_during_restart(&mut self, to: usize) {
        self.kill_heart(to);
        for turn in 1..12 {
            self.push(self.now + turn * 500 * MS, ScheduledEvent::Replayed { to });
        }
    }

    /// Forges a node's newest message with the right key, and a generation or sequence number far
    /// ahead.
    pub(crate) fn forge(&mut self, from: usize, to: usize, forge_generation: bool) {
        let Some(mut forged) = self.last_sent[from].clone() else {
            return;
        };
        self.trace(|w| {
            format!(
                "{}: receives a forged message from {}",
                w.nodes[to].name, w.nodes[from].name
            )
        });
        if forge_generation {
            forged.generation = forged.generation.map(|g| Generation(g.0 + 1_000_000));
        } else {
            forged.sequence = forged
                .sequence
                .map(|s| Sequence(s.0.saturating_add(1_000_000)));
        }
        self.oracle.forged(to, from, &forged, self.now);
        self.inject(from, to, &forged);
    }

    /// Sends a heartbeat from a clone, which has the node's name but another UUID.
    pub(crate) fn send_from_clone(&mut self, node: usize) {
        let Some(mut message) = self.last_sent[node]
            .clone()
            .filter(|m| matches!(m.body, MessageBody::Status { .. }))
        else {
            return;
        };
        self.oracle.note_clone(node, self.now);
        message.uuid = Some(Uuid([0xee; 16]));
        message.generation = message.generation.map(|g| Generation(g.0 - 1));
        message.sequence = Some(Sequence(self.now / MS + 1));
        for to in 0..self.nodes.len() {
            self.inject(node, to, &message);
        }
    }

    /// Forges disruptive messages with a wrong key. All of them must be rejected.
    pub(crate) fn forge_keyless(&mut self, from: usize, to: usize) {
        let Some(message) = self.last_sent[from].clone() else {
            return;
        };
        self.trace(|w| {
            format!(
                "{}: receives messages from {} that were forged without the key",
                w.nodes[to].name, w.nodes[from].name
            )
        });
        let key = self
            .plan
            .groups()
            .first()
            .map(|group| group.key.clone())
            .unwrap_or_default();
        let bodies = [
            MessageBody::ShutDone,
            MessageBody::AskResources {
                hold: LegacyGroupSet::All,
                info: "me".into(),
            },
            MessageBody::Takeover {
                hold: LegacyGroupSet::All,
            },
            MessageBody::IpRequest { key },
            MessageBody::YouAreDead,
            MessageBody::Status {
                state: NodeState::Dead,
                deadtime_ms: Some(1),
                flow_control: true,
                beat: None,
            },
            MessageBody::Starting,
        ];
        let keys = attacker_keys();
        for body in bodies {
            let sequence = message
                .sequence
                .map(|s| Sequence(s.0.saturating_add(1 + self.random.below(10))));
            self.inject_with(
                &keys,
                from,
                to,
                &Message {
                    sequence,
                    body,
                    ..message.clone()
                },
            );
        }
    }

    /// Delivers truncated, extended and corrupted frames.
    pub(crate) fn malform(&mut self, to: usize) {
        self.trace(|w| format!("{}: receives malformed frames", w.nodes[to].name));
        for _ in 0..AT_ONCE {
            let index = self.random.index(self.recorded.len());
            let Some(recorded) = self.recorded.get(index).filter(|r| r.from != to).cloned() else {
                continue;
            };
            let mut bytes = recorded.frame.bytes().to_vec();
            let cut = self.random.index(bytes.len());
            match self.random.below(4) {
                0 => bytes.truncate(cut),
                1 => drop(bytes.drain(..cut)),
                2 => bytes.extend_from_within(..cut),
                _ => bytes
                    .iter_mut()
                    .skip(cut)
                    .for_each(|byte| *byte = byte.rotate_left(3)),
            }
            self.arrive(recorded.from, to, recorded.link, bytes.into());
        }
    }

    /// Gives a node a wrong key, or restores the right one.
    pub(crate) fn change_key(&mut self, index: usize, wrong: bool) {
        super::count_cause(&mut self.nodes[index].wrong_key, wrong);
        self.nodes[index].key_changed_at = Some(self.now);
        for (from, to) in
            super::pairs(self.nodes.len()).filter(|(from, to)| *from == index || *to == index)
        {
            for link in 0..self.links.len() {
                self.wire(from, to, link).cut_at = Some(self.now);
            }
        }
    }

    /// The keys that a node has.
    pub(crate) fn keys_of(&self, index: usize) -> Arc<KeyRing> {
        if self.nodes[index].wrong_key > 0 {
            self.wrong_keys.clone()
        } else {
            self.keys.clone()
        }
    }

    /// Can the two nodes authenticate each other's messages?
    pub(crate) fn shares_key(&self, one: usize, other: usize) -> bool {
        (self.nodes[one].wrong_key > 0) == (self.nodes[other].wrong_key > 0)
    }

    fn inject(&mut self, from: usize, to: usize, message: &Message) {
        let keys = self.keys.clone();
        self.inject_with(&keys, from, to, message);
    }

    fn inject_with(&mut self, keys: &KeyRing, from: usize, to: usize, message: &Message) {
        let stamp = MessageStamp {
            sent_at_s: self.wall_s(from),
            load: "0.00 0.00 0.00 1/100 1000".into(),
            ttl: 3,
        };
        let Ok(frame) = message::encode(message, &stamp) else {
            return;
        };
        let link = self.random.index(self.links.len());
        let bytes = match self.links[link].1 {
            crate::network::SimLinkKind::Lan => encode_net(&frame, keys),
            crate::network::SimLinkKind::Serial { .. } => encode_text(&frame, keys),
        };
        self.push(
            self.now + SECOND / 1000,
            ScheduledEvent::Arrive {
                from,
                to,
                link,
                parcel: bytes.into(),
            },
        );
    }
}
