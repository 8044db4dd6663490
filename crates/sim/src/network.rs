//! The simulated links. Frames pass through the real encoder, the active faults, and the real
//! decoder.

pub(crate) mod arp_probe;
pub(crate) mod decode_cache;
pub(crate) mod environment;
pub(crate) mod frame;
mod host_probe;
pub(crate) mod length_cache;
pub(crate) mod ping_nodes;
pub(crate) mod rejected;
pub(crate) mod serial;

use crate::clock::MS;
use crate::network::frame::InFlightFrame;
use crate::network::serial::SimSerialQueue;
use crate::node::QueuedInput;
use crate::run::nanos;
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::{Input, LinkName, Message, MessageBody};
use systole_wire::{DigestMethod, KeyRing, MessageStamp, message};

/// The number of frames that the attacker keeps for replays.
const RECORDED_MAX: usize = 400;

/// Kind of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SimLinkKind {
    /// Datagrams in netstring form.
    Lan,
    /// Frames in text form, at this baud rate.
    Serial { baud: u64 },
}

/// One direction between two nodes on one link.
#[derive(Debug, Clone, Default)]
pub(crate) struct LinkDirection {
    /// The number of active faults that block all traffic in this direction.
    pub(crate) cut: u32,
    /// The number of active faults that drop only heartbeats.
    pub(crate) filtered: u32,
    /// When a cut or a filter last began or ended.
    pub(crate) cut_at: Option<u64>,
    /// When a cut of all traffic last began or ended.
    pub(crate) broken_at: Option<u64>,
    /// The earliest next delivery, on a LAN that preserves order.
    busy_until: u64,
    serial: SimSerialQueue,
}

impl LinkDirection {
    /// Delays everything in flight. `edit` is applied to heartbeats that wait for a serial line.
    pub(crate) fn delay(&mut self, span: u64, edit: impl Fn(&mut InFlightFrame)) {
        self.busy_until += span;
        self.serial.delay(span, edit);
    }
}

/// The faults that affect all links. Rates are per mille.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct NetworkConditions {
    pub(crate) loss: u64,
    pub(crate) duplicate: u64,
    pub(crate) corrupt: u64,
    pub(crate) noise: u64,
    pub(crate) delay_ms: u64,
    pub(crate) tail: u64,
    pub(crate) reorder: u64,
}

impl NetworkConditions {
    /// Returns the frames per thousand that do not arrive in time. A very late frame counts as
    /// lost.
    pub(crate) fn lost(&self) -> u64 {
        self.loss + self.corrupt + self.tail + self.reorder
    }
}

/// What happens to a message on its way to one node, such as a delay. The same happens on all
/// links.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FrameFate {
    #[default]
    Arrives,
    Lost,
    /// The message arrives one keepalive late.
    Late,
    /// The message arrives on time, and again one keepalive later.
    Twice,
}

/// A frame that an attacker has seen.
#[derive(Debug, Clone)]
pub(crate) struct CapturedFrame {
    pub(crate) from: usize,
    pub(crate) link: usize,
    pub(crate) frame: InFlightFrame,
    /// No node could receive the original.
    pub(crate) unheard: bool,
}

/// Returns the keys of every simulated cluster. The CRC fallback only avoids a panic.
pub(crate) fn keys() -> KeyRing {
    KeyRing::new(1, [(1, DigestMethod::Sha1, b"simulated".to_vec())])
        .unwrap_or_else(|_| KeyRing::crc_only())
}

/// Returns the keys of a node whose authkeys differs from the others'.
pub(crate) fn wrong_keys() -> KeyRing {
    KeyRing::new(1, [(1, DigestMethod::Sha1, b"another one".to_vec())])
        .unwrap_or_else(|_| KeyRing::crc_only())
}

/// Returns an attacker's keys, which match those of no node.
pub(crate) fn attacker_keys() -> KeyRing {
    KeyRing::new(1, [(1, DigestMethod::Sha1, b"a guess".to_vec())])
        .unwrap_or_else(|_| KeyRing::crc_only())
}

impl SimWorld {
    pub(crate) fn wire(&mut self, from: usize, to: usize, link: usize) -> &mut LinkDirection {
        let index = self.wire_index(from, to, link);
        &mut self.wires[index]
    }

    pub(crate) fn direction(&self, from: usize, to: usize, link: usize) -> &LinkDirection {
        &self.wires[self.wire_index(from, to, link)]
    }

    fn wire_index(&self, from: usize, to: usize, link: usize) -> usize {
        (from * self.nodes.len() + to) * self.links.len() + link
    }

    /// Cuts or restores one direction of one link between two nodes.
    pub(crate) fn cut(&mut self, from: usize, to: usize, link: usize, on: bool) {
        let now = self.now;
        let wire = self.wire(from, to, link);
        wire.cut = if on {
            wire.cut + 1
        } else {
            wire.cut.saturating_sub(1)
        };
        wire.cut_at = Some(now);
        wire.broken_at = Some(now);
    }

    /// Starts or stops dropping heartbeats in one direction of one link.
    pub(crate) fn filter(&mut self, from: usize, to: usize, link: usize, on: bool) {
        let now = self.now;
        let wire = self.wire(from, to, link);
        wire.filtered = if on {
            wire.filtered + 1
        } else {
            wire.filtered.saturating_sub(1)
        };
        wire.cut_at = Some(now);
    }

    /// Can heartbeats pass in this direction?
    pub(crate) fn passes(&mut self, from: usize, to: usize, link: usize) -> bool {
        let wire = self.wire(from, to, link);
        let whole = wire.cut == 0 && wire.filtered == 0;
        whole && self.nodes[from].pulled[link] == 0 && self.nodes[to].pulled[link] == 0
    }

    /// Sends a message to all peers on all links.
    pub(crate) fn send(&mut self, from: usize, message: &Message) {
        self.last_sent[from] = Some(message.clone());
        self.replay_responses(from, message);
        let fates = self.fates_of_next(from);
        let stamp = MessageStamp {
            sent_at_s: self.wall_s(from),
            load: "0.00 0.00 0.00 1/100 1000".into(),
            ttl: 3,
        };
        let (net, text) = match self.frames_of(from, message, stamp) {
            Ok(frames) => frames,
            Err(why) => {
                return self.oracle.cannot_be_sent(
                    self.now,
                    &self.nodes[from].name,
                    &why.to_string(),
                );
            }
        };
        for link in 0..self.links.len() {
            let frame = match self.links[link].1 {
                SimLinkKind::Lan => &net,
                SimLinkKind::Serial { .. } => &text,
            };
            if self.records {
                self.record((from, message), link, frame);
            }
            for to in 0..self.nodes.len() {
                let fate = fates.get(to).copied().unwrap_or_default();
                if to != from && fate != FrameFate::Lost {
                    self.send_one(from, to, link, frame, (&message.body, fate));
                }
            }
        }
    }

    fn record(&mut self, (from, message): (usize, &Message), link: usize, frame: &InFlightFrame) {
        let unheard = (0..self.nodes.len())
            .all(|to| to == from || !self.passes(from, to, link) || !self.shares_key(from, to));
        let recorded = CapturedFrame {
            from,
            link,
            frame: frame.clone(),
            unheard,
        };
        self.record_response(message, &recorded);
        if self.recorded.len() < RECORDED_MAX {
            self.recorded.push(recorded);
        } else if self.random.chance(50) {
            let index = self.random.index(RECORDED_MAX);
            self.recorded[index] = recorded;
        }
    }

    fn send_one(
        &mut self,
        from: usize,
        to: usize,
        link: usize,
        frame: &InFlightFrame,
        (body, fate): (&MessageBody, FrameFate),
    ) {
        if !self.passes(from, to, link) {
            return;
        }
        let conditions = self.conditions;
        let now = self.now;
        let delay = match self.links[link].1 {
            SimLinkKind::Lan => {
                let delay =
                    self.random.span(0, 1) + self.random.below(conditions.delay_ms * MS + 1);
                if self.in_order {
                    self.in_turn(from, to, link, delay)
                } else {
                    delay
                }
            }
            SimLinkKind::Serial { baud } => {
                let Some(delay) = self
                    .wire(from, to, link)
                    .serial
                    .enqueue(body, frame, baud, now)
                else {
                    return;
                };
                delay
            }
        };
        if self.random.chance(conditions.loss) {
            return;
        }
        let mut frame = frame.clone();
        let is_serial = matches!(self.links[link].1, SimLinkKind::Serial { .. });
        if self.random.chance(conditions.corrupt)
            || is_serial && self.random.chance(conditions.noise)
        {
            let mut damaged = frame.bytes().to_vec();
            self.damage(&mut damaged, is_serial);
            frame = damaged.into();
        }
        if !is_serial && self.random.chance(conditions.duplicate) {
            let later = now + delay + self.random.span(0, 500);
            self.push(
                later,
                ScheduledEvent::Arrive {
                    from,
                    to,
                    link,
                    parcel: frame.clone(),
                },
            );
        }
        let keepalive = nanos(self.plan.timing().keepalive());
        if fate == FrameFate::Twice {
            self.push(
                now + delay + keepalive,
                ScheduledEvent::Arrive {
                    from,
                    to,
                    link,
                    parcel: frame.clone(),
                },
            );
        }
        let delay = if is_serial {
            delay
        } else {
            delay + self.extra_delay(conditions)
        };
        let delay = if fate == FrameFate::Late {
            delay + keepalive
        } else {
            delay
        };
        self.push(
            now + delay,
            ScheduledEvent::Arrive {
                from,
                to,
                link,
                parcel: frame,
            },
        );
    }

    /// Draws the extra delay of a frame: one to three keepalives if reordered, or up to eight
    /// seconds from a heavy-tailed distribution.
    fn extra_delay(&mut self, conditions: NetworkConditions) -> u64 {
        if conditions.reorder > 0 && self.random.chance(conditions.reorder) {
            return self.keepalive_ns() + self.random.below(2 * self.keepalive_ns());
        }
        if conditions.tail > 0 && self.random.chance(conditions.tail) {
            let doublings = self.random.number().leading_zeros().min(12);
            return self.random.span(1, 2) << doublings;
        }
        0
    }

    /// Extends a delay so that the frame does not overtake earlier ones.
    fn in_turn(&mut self, from: usize, to: usize, link: usize, delay: u64) -> u64 {
        let now = self.now;
        let wire = self.wire(from, to, link);
        wire.busy_until = wire.busy_until.max(now + delay);
        wire.busy_until - now
    }

    /// Returns, for each receiver, whether the next message arrives, is lost, is late or is
    /// duplicated. Empty unless an exhaustive search dictates these outcomes.
    fn fates_of_next(&mut self, from: usize) -> Vec<FrameFate> {
        if self.fates.is_empty() {
            return Vec::new();
        }
        // Mark the network as lossy, because any node may mistake the messages dropped here for a
        // dead peer.
        self.lossy_at = Some(self.now);
        let reached = |to: usize| to != from && self.nodes[to].core.is_some();
        let reached: Vec<bool> = (0..self.nodes.len()).map(reached).collect();
        let mut next = |reached| {
            if reached {
                self.fates.pop_front().unwrap_or_default()
            } else {
                FrameFate::default()
            }
        };
        reached.into_iter().map(&mut next).collect()
    }

    /// Changes one to four bytes. On a serial link, bytes may also be dropped or inserted.
    fn damage(&mut self, bytes: &mut Vec<u8>, is_serial: bool) {
        for _ in 0..=self.random.below(4) {
            let index = self.random.index(bytes.len());
            let byte = (self.random.number() & 0xff) as u8;
            match self.random.below(3) {
                0 if is_serial => bytes.truncate(index),
                1 if is_serial => bytes.insert(index, byte),
                _ => {
                    if let Some(old) = bytes.get_mut(index) {
                        *old ^= byte | 1;
                    }
                }
            }
        }
    }

    /// Delivers a frame to a host. A stalled heart process reads it when it resumes.
    pub(crate) fn arrive(&mut self, from: usize, to: usize, link: usize, frame: InFlightFrame) {
        let now = self.now;
        let frame = self.wire(from, to, link).serial.deliver(frame, now);
        let node = &mut self.nodes[to];
        if node.core.is_none() {
            return self.send_port_unreachable(from, to, link);
        }
        if node.pulled[link] > 0 || node.frozen.is_some() {
            return;
        }
        if node.paused_until.is_some() {
            node.waiting.push(QueuedInput::Frame {
                at: self.now,
                from,
                link,
                parcel: frame,
            });
            return;
        }
        self.receive((from, to), link, &frame, self.now);
    }

    /// Sends ICMP port unreachable for a unicast frame to a running host without a daemon.
    fn send_port_unreachable(&mut self, from: usize, to: usize, link: usize) {
        let there = self.nodes[to].refuses_from.is_some_and(|at| at <= self.now);
        let lan = self.plan.refuses && self.links[link].1 == SimLinkKind::Lan;
        let back = self.wire(to, from, link).cut == 0
            && self.nodes[to].pulled[link] == 0
            && self.nodes[from].pulled[link] == 0;
        if there && lan && back && from != to {
            let own = self.nodes[from].own_time(self.now);
            self.oracle.observations[from].unreachable.insert(to, own);
            self.input(
                from,
                Input::Unreachable {
                    link: self.links[link].0.clone(),
                },
            );
        }
    }

    /// Decodes a frame that reached the host at the time `at`, and passes it to the core.
    pub(crate) fn receive(
        &mut self,
        (from, to): (usize, usize),
        link: usize,
        frame: &InFlightFrame,
        at: u64,
    ) {
        match self.links[link].1 {
            SimLinkKind::Lan => {
                let is_wrong = self.nodes[to].wrong_key > 0;
                let keys = if is_wrong {
                    &self.wrong_keys
                } else {
                    &self.keys
                };
                match self.reader.read(frame, keys, is_wrong) {
                    Ok(message) => {
                        self.nodes[to].known_sources.learn(from, &message.from);
                        self.receive_message(to, link, message, at);
                    }
                    Err(Some(why)) => self.refuse((from, to), link, frame.bytes(), why),
                    Err(None) => {}
                }
            }
            SimLinkKind::Serial { .. } => {
                let node = &mut self.nodes[to];
                if let Some(intact) = frame.intact_message(node.wrong_key > 0)
                    && node.streams[link].is_idle()
                {
                    return self.receive_message(to, link, intact.clone(), at);
                }
                node.streams[link].push(frame.bytes());
                let keys = self.keys_of(to);
                while let Some(found) = self.nodes[to].streams[link].next(&keys) {
                    match found.and_then(message::decode) {
                        Ok(read) => self.receive_message(to, link, read.into_inner().0, at),
                        Err(reject) => {
                            if let Some(why) = reject.refusal() {
                                self.refuse((from, to), link, frame.bytes(), why);
                            }
                        }
                    }
                }
            }
        }
    }

    fn receive_message(&mut self, to: usize, link: usize, message: Message, at: u64) {
        let from = self.nodes.iter().position(|n| n.name == message.from);
        if let Some(from) = from.filter(|from| *from != to && !self.rehearses) {
            let own = self.nodes[to].own_time(self.now);
            self.oracle
                .received(to, from, &message, (at, self.now), own);
            self.check_received(to, from, link, &message, at);
        }
        let name: LinkName = self.links[link].0.clone();
        self.input(
            to,
            Input::Received {
                link: name,
                message,
            },
        );
    }
}
