//! Schedules the ARP probes that check whether another host has a group's service addresses.
//!
//! Probing starts when a peer is suspected, and the round ends about when the peer is declared dead, so it does not
//! delay the failover. It continues for as long as a host answers. See safety/mod.rs for how the result is used.

pub(crate) mod state;

use crate::cluster::Cluster;
use crate::group::{ManagedGroup, placement};
use crate::peer::{Peer, PeerPresence, dead_timeout};
use std::time::Duration;
use systole_types::api::network::{ArpProbeMode, ArpProbeProgress, ArpProbeResult, ArpTest, NetworkRequest};
use systole_types::api::output::{Event, Output};
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::GroupId;
use systole_types::time::{Moment, ms};

/// The longest duration of a round of three probes. Below this limit, a round takes a quarter of the failure timeout.
const ROUND_MAX: Duration = Duration::from_millis(600);
/// Returns the duration of a round, and how long before the failure timeout `limit` the first one begins.
fn spans(limit: Duration) -> (Duration, Duration) {
    let span = ROUND_MAX.min(limit / 4);
    (span, span + span / 3)
}

/// The schedule of ARP probes for the groups of a silent peer.
#[derive(Debug, Clone, Copy)]
struct ProbeSchedule {
    span: Duration,
    first: FirstRound,
}

/// The start of the first round of probes.
#[derive(Debug, Clone, Copy)]
enum FirstRound {
    /// At a fixed time: together with the host probe, or when the peer's service addresses expire.
    At(Moment),
    /// This long before the failure timeout. The second field is that timeout, if it is shorter than deadtime.
    Before(Duration, Option<Duration>),
}

impl Cluster {
    /// Returns the group's probe mode, or `Off` if the network answers ARP from a cache, even for a dead host.
    pub(crate) fn probing(&self, group: &ManagedGroup) -> ArpProbeMode {
        let is_cached = self.network.arp_cached.iter().any(|interface| group.settings.interfaces.contains(interface));
        if is_cached { ArpProbeMode::Off } else { group.settings.probe }
    }

    pub(crate) fn arp_tested(&mut self, ArpTest { interface, node, answered_by, cached }: ArpTest) {
        let is_needed = self.groups.iter().any(|group| group.settings.interfaces.contains(&interface));
        if !is_needed {
            return;
        }
        let Some(peer) = self.peers.get_mut(&node) else { return };
        peer.hardware_addresses.insert(interface.clone(), answered_by);
        if cached {
            self.network.arp_cached.insert(interface);
        } else {
            self.network.arp_cached.remove(&interface);
        }
    }

    /// Returns the result of the group's ARP probes, if it is still valid.
    pub(crate) fn arp_result(&self, index: usize) -> ArpProbeProgress<'_> {
        let Some(group) = self.groups.get(index).filter(|g| self.probing(g) != ArpProbeMode::Off) else {
            return ArpProbeProgress::Unasked;
        };
        match &group.arp.answer {
            // An old "no reply" is not valid: a host may have taken the address since.
            Some((at, ArpProbeResult::Silent)) if self.clock.now.since(*at) > self.rounds().span => {
                ArpProbeProgress::Asking
            }
            Some((_, wire)) => ArpProbeProgress::Said(wire),
            None if group.settings.probe == ArpProbeMode::Warn => ArpProbeProgress::Unasked,
            None => ArpProbeProgress::Asking,
        }
    }

    fn rounds(&self) -> ProbeSchedule {
        if let Some((since, span)) = self.judged().filter_map(|peer| self.fast_arp_schedule(peer)).min() {
            return ProbeSchedule { span, first: FirstRound::At(since) };
        }
        let early = self.judged().filter_map(|peer| self.fast_timeout(peer).ok()).map(|early| early.after).min();
        let (span, before) = spans(early.unwrap_or(self.deadtime()));
        ProbeSchedule { span, first: FirstRound::Before(before, early) }
    }

    /// Returns whether a reply to an ARP probe prevents this node from taking the group.
    pub(crate) fn is_blocked_by_arp_reply(&self, index: usize) -> bool {
        let heeds = self.groups.get(index).is_some_and(|g| g.settings.probe == ArpProbeMode::On);
        heeds && matches!(self.arp_result(index), ArpProbeProgress::Said(ArpProbeResult::Answered { .. }))
    }

    /// Returns the time from which the group's addresses should be probed, or `None` if no probe is needed.
    fn suspected_since(&self, index: usize, rounds: ProbeSchedule) -> Option<Moment> {
        let group = self.groups.get(index)?;
        if self.leftover_needs_arp_probe(index)
            && group.settings.probe != ArpProbeMode::Off
            && self.incarnation.hands.up
        {
            return Some(self.clock.now);
        }
        let free = group.is_free();
        if self.probing(group) == ArpProbeMode::Off || !free || !self.incarnation.hands.up || self.clock.stalls.draining
        {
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
        if self.network.links.values().all(|medium| !medium.open) {
            return None;
        }
        let is_open = |peer: &Peer| {
            peer.lacks_group(group.settings.id) || !self.judges_silence() && self.is_declared_off(peer, group)
        };
        if group.claim_state() == ClaimState::Want && self.peers.values().any(is_open) {
            return Some(self.clock.now);
        }
        self.judged().filter_map(|peer| self.suspects(peer, group, rounds)).min()
    }

    fn suspects(&self, peer: &Peer, group: &ManagedGroup, rounds: ProbeSchedule) -> Option<Moment> {
        let timing = self.settings.timing;
        let wishes = |other: &Peer| other.claim(group.settings.id).is_some_and(|claim| claim.state == ClaimState::Want);
        let goes_first = |other: &Peer| wishes(other) && placement::has_priority(&group.settings, self, other);
        let doubted = || !self.is_shutdown_recent(peer);
        match (peer.presence, dead_timeout(peer, timing)) {
            (PeerPresence::Left, _) if group.claim_state() == ClaimState::Want && doubted() => Some(self.clock.now),
            (PeerPresence::Dead(_), _)
                if group.claim_state() == ClaimState::Want && !self.peers.values().any(goes_first) =>
            {
                Some(self.clock.now)
            }
            (_, Some(limit)) if placement::is_next(group, peer, self) => Some(match rounds.first {
                FirstRound::At(since) => since,
                FirstRound::Before(_, None) => peer.heard.silence.reaches(limit - spans(limit).1),
                FirstRound::Before(before, Some(early)) => peer.heard.silence.reaches(early - before),
            }),
            _ => None,
        }
    }

    /// Starts the rounds of ARP probes that are due.
    pub(crate) fn start_arp_probes(&mut self) {
        let now = self.clock.now;
        let rounds = self.rounds();
        for index in 0..self.groups.len() {
            let since = self.suspected_since(index, rounds).filter(|at| self.clock.due(*at));
            let Some(group) = self.groups.get_mut(index) else { continue };
            if since.is_none() {
                // Let a round finish after the group has started: its result can reveal an address conflict.
                if !group.claim_state().runs() {
                    group.arp.forget();
                }
                continue;
            }
            group.arp.since = group.arp.since.or(Some(now));
            if self.clock.due(group.arp.next_at(rounds.span, now)) {
                group.arp.asked = Some(now);
                self.outbox.push(Output::Question(NetworkRequest::Probe {
                    group: group.settings.id,
                    span_ms: ms(rounds.span),
                }));
            }
        }
    }

    /// Handles the result of a round of ARP probes.
    pub(crate) fn on_arp_result(&mut self, group: GroupId, wire: ArpProbeResult) {
        let now = self.clock.now;
        let Some(index) = self.index_of(group) else { return };
        let group = &mut self.groups[index];
        if group.arp.asked.take().is_none() || std::mem::take(&mut group.arp.void) {
            return;
        }
        let held = group.claim_state().runs();
        let was_there = matches!(group.arp.answer, Some((_, ArpProbeResult::Answered { .. })));
        let falls = wire == ArpProbeResult::Silent && was_there && !held && !group.arp.fell_silent;
        group.arp.fell_silent = falls;
        if falls {
            return;
        }
        let news = wire != ArpProbeResult::Silent && group.arp.told.as_ref() != Some(&wire);
        // A reply that blocks the takeover needs no event of its own: the refusal reports it.
        let news = news
            && (held || group.settings.probe == ArpProbeMode::Warn || matches!(wire, ArpProbeResult::Useless { .. }));
        let id = group.settings.id;
        let key = group.settings.key.clone();
        if held {
            group.arp.forget();
        } else {
            group.arp.answer = Some((now, wire.clone()));
        }
        if news {
            group.arp.told = Some(wire.clone());
            self.emit(Event::ArpProbe { group: id, key, wire, held });
        }
    }
}
