//! Schedules the ARP probes that check whether another host has a group's service addresses.
//!
//! Probing starts when a peer is suspected, and the round ends about when the peer is declared dead, so it does not
//! delay the failover. It continues for as long as a host answers. See safety.rs for how the result is used.

use crate::beat::{ClaimState, Fitness};
use crate::cluster::Cluster;
use crate::group::{Group, placement};
use crate::names::GroupId;
use crate::output::{Event, Output};
use crate::peer::{Peer, Presence, verdict_time};
use crate::question::{ArpTest, Known, Probing, Question, Wire};
use crate::time::{Moment, ms};
use std::time::Duration;

/// The longest duration of a round of three probes. Below this limit, a round takes a quarter of the failure timeout.
const ROUND_MAX: Duration = Duration::from_millis(600);
/// Returns the duration of a round, and how long before the failure timeout `limit` the first one begins.
fn spans(limit: Duration) -> (Duration, Duration) {
    let span = ROUND_MAX.min(limit / 4);
    (span, span + span / 3)
}

/// The schedule of ARP probes for the groups of a silent peer.
#[derive(Debug, Clone, Copy)]
struct Rounds {
    span: Duration,
    first: First,
}

/// The start of the first round of probes.
#[derive(Debug, Clone, Copy)]
enum First {
    /// At a fixed time: together with the host probe, or when the peer's service addresses expire.
    At(Moment),
    /// This long before the failure timeout. The second field is that timeout, if it is shorter than deadtime.
    Before(Duration, Option<Duration>),
}

impl Cluster {
    /// Returns the group's probe mode, or `Off` if the network answers ARP from a cache, even for a dead host.
    pub(crate) fn probing(&self, group: &Group) -> Probing {
        let is_cached = self.media.arp_cached.iter().any(|interface| group.settings.interfaces.contains(interface));
        if is_cached { Probing::Off } else { group.settings.probe }
    }

    pub(crate) fn arp_tested(&mut self, ArpTest { interface, node, answered_by, cached }: ArpTest) {
        let is_needed = self.groups.iter().any(|group| group.settings.interfaces.contains(&interface));
        if !is_needed {
            return;
        }
        let Some(peer) = self.peers.get_mut(&node) else { return };
        peer.hardware_addresses.insert(interface.clone(), answered_by);
        if cached {
            self.media.arp_cached.insert(interface);
        } else {
            self.media.arp_cached.remove(&interface);
        }
    }

    /// Returns the result of the group's ARP probes, if it is still valid.
    pub(crate) fn wire(&self, index: usize) -> Known<'_> {
        let Some(group) = self.groups.get(index).filter(|g| self.probing(g) != Probing::Off) else {
            return Known::Unasked;
        };
        match &group.wire.answer {
            // An old "no reply" is not valid: a host may have taken the address since.
            Some((at, Wire::Silent)) if self.clock.now.since(*at) > self.rounds().span => Known::Asking,
            Some((_, wire)) => Known::Said(wire),
            None if group.settings.probe == Probing::Warn => Known::Unasked,
            None => Known::Asking,
        }
    }

    fn rounds(&self) -> Rounds {
        if let Some((since, span)) = self.judged().filter_map(|peer| self.asks_wire_from(peer)).min() {
            return Rounds { span, first: First::At(since) };
        }
        let early = self.judged().filter_map(|peer| self.early_limit(peer).ok()).map(|early| early.after).min();
        let (span, before) = spans(early.unwrap_or(self.deadtime()));
        Rounds { span, first: First::Before(before, early) }
    }

    /// Returns whether a reply to an ARP probe prevents this node from taking the group.
    pub(crate) fn is_kept_off_by_wire(&self, index: usize) -> bool {
        let heeds = self.groups.get(index).is_some_and(|g| g.settings.probe == Probing::On);
        heeds && matches!(self.wire(index), Known::Said(Wire::Answered { .. }))
    }

    /// Returns the time from which the group's addresses should be probed, or `None` if no probe is needed.
    fn suspected_since(&self, index: usize, rounds: Rounds) -> Option<Moment> {
        let group = self.groups.get(index)?;
        if self.asks_for_leftover(index) && group.settings.probe != Probing::Off && self.life.hands.up {
            return Some(self.clock.now);
        }
        let free = group.is_free();
        if self.probing(group) == Probing::Off || !free || !self.life.hands.up || self.clock.stalls.draining {
            return None;
        }
        // Probe for a failed group too: it is retried here as soon as no peer runs it.
        if !matches!(self.fitness(index), Fitness::Fit | Fitness::Failed)
            || group.settings.rank(&self.settings.me).is_none()
        {
            return None;
        }
        // When two nodes probe at once, one gives way. A node without quorum must not push aside the node that has it.
        if self.lacks_quorum() {
            return None;
        }
        // Without an open link this node cannot start the group, and its probes would look like an active node to its peer.
        if self.media.links.values().all(|medium| !medium.open) {
            return None;
        }
        let is_open = |peer: &Peer| {
            peer.passes_over(group.settings.id) || !self.judges_silence() && self.is_declared_off(peer, group)
        };
        if group.here() == ClaimState::Want && self.peers.values().any(is_open) {
            return Some(self.clock.now);
        }
        self.judged().filter_map(|peer| self.suspects(peer, group, rounds)).min()
    }

    fn suspects(&self, peer: &Peer, group: &Group, rounds: Rounds) -> Option<Moment> {
        let timing = self.settings.timing;
        let wishes = |other: &Peer| other.claim(group.settings.id).is_some_and(|claim| claim.state == ClaimState::Want);
        let goes_first = |other: &Peer| wishes(other) && placement::goes_first(&group.settings, self, other);
        let doubted = || !self.counts_alone(peer);
        match (peer.presence, verdict_time(peer, timing)) {
            (Presence::Left, _) if group.here() == ClaimState::Want && doubted() => Some(self.clock.now),
            (Presence::Dead(_), _) if group.here() == ClaimState::Want && !self.peers.values().any(goes_first) => {
                Some(self.clock.now)
            }
            (_, Some(limit)) if placement::is_next(group, peer, self) => Some(match rounds.first {
                First::At(since) => since,
                First::Before(_, None) => peer.heard.silence.reaches(limit - spans(limit).1),
                First::Before(before, Some(early)) => peer.heard.silence.reaches(early - before),
            }),
            _ => None,
        }
    }

    /// Starts the rounds of ARP probes that are due.
    pub(crate) fn ask_the_wire(&mut self) {
        let (now, rounds) = (self.clock.now, self.rounds());
        for index in 0..self.groups.len() {
            let since = self.suspected_since(index, rounds).filter(|at| self.clock.due(*at));
            let Some(group) = self.groups.get_mut(index) else { continue };
            if since.is_none() {
                // Let a round finish after the group has started: its result can reveal an address conflict.
                if !group.here().runs() {
                    group.wire.forget();
                }
                continue;
            }
            group.wire.since = group.wire.since.or(Some(now));
            if self.clock.due(group.wire.next_at(rounds.span, now)) {
                group.wire.asked = Some(now);
                self.outbox
                    .push(Output::Question(Question::Probe { group: group.settings.id, span_ms: ms(rounds.span) }));
            }
        }
    }

    /// Handles the result of a round of ARP probes.
    pub(crate) fn probed(&mut self, group: GroupId, wire: Wire) {
        let now = self.clock.now;
        let Some(index) = self.index_of(group) else { return };
        let group = &mut self.groups[index];
        if group.wire.asked.take().is_none() || std::mem::take(&mut group.wire.void) {
            return;
        }
        let held = group.here().runs();
        let was_there = matches!(group.wire.answer, Some((_, Wire::Answered { .. })));
        let falls = wire == Wire::Silent && was_there && !held && !group.wire.fell_silent;
        group.wire.fell_silent = falls;
        if falls {
            return;
        }
        let news = wire != Wire::Silent && group.wire.told.as_ref() != Some(&wire);
        // A reply that blocks the takeover needs no event of its own: the refusal reports it.
        let news = news && (held || group.settings.probe == Probing::Warn || matches!(wire, Wire::Useless { .. }));
        let (id, key) = (group.settings.id, group.settings.key.clone());
        if held {
            group.wire.forget();
        } else {
            group.wire.answer = Some((now, wire.clone()));
        }
        if news {
            group.wire.told = Some(wire.clone());
            self.tell(Event::Wire { group: id, key, wire, held });
        }
    }
}
