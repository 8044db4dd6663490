//! Schedules the ARP probes that check whether another host has a group's service addresses.
//!
//! Probing starts when a peer is suspected, and the round ends about when the peer is declared
//! dead, so it does not delay the failover. It continues for as long as a host answers. See
//! safety.rs and suspension.rs for how the result is used.

pub(crate) mod state;

use crate::cluster::Cluster;
use crate::group::{ManagedGroup, placement};
use crate::node::LocalNetwork;
use crate::peer::{self, Peer, PeerPresence, dead_timeout};
use std::time::Duration;
use systole_types::api::network::{
    ArpProbeMode, ArpProbeProgress, ArpProbeResult, ArpTest, NetworkRequest,
};
use systole_types::api::output::{Event, Output};
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::GroupId;
use systole_types::settings::rules::Rules;
use systole_types::time::{Moment, ms};

/// The longest duration of a round of three probes. Below this limit, a round takes a quarter of
/// the failure timeout.
const ROUND_MAX: Duration = Duration::from_millis(600);
/// The time that a peer gets to remove the addresses of a suspended group before they are probed. An
/// answered probe would cost two more rounds.
const REMOVAL_DELAY: Duration = Duration::from_millis(50);
/// The duration of a round for a suspended group, whose clients are waiting.
const REMOVAL_ROUND: Duration = Duration::from_millis(150);

/// Returns how long a round of ARP probes lasts, and how long before the failure timeout `limit`
/// probing begins.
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
    /// Probing starts the first duration before the failure timeout. The second is that timeout, if
    /// below deadtime.
    Before(Duration, Option<Duration>),
}

impl Cluster {
    pub(crate) fn arp_tested(
        &mut self,
        ArpTest {
            interface,
            node,
            answered_by,
            cached,
        }: ArpTest,
    ) {
        let is_needed = self
            .groups
            .iter()
            .any(|group| group.settings.interfaces.contains(&interface));
        if !is_needed {
            return;
        }
        let Some(peer) = self.peers.get_mut(&node) else {
            return;
        };
        peer.hardware_addresses
            .insert(interface.clone(), answered_by);
        if cached {
            self.network.arp_cached.insert(interface);
        } else {
            self.network.arp_cached.remove(&interface);
        }
    }

    /// Returns the result of the group's ARP probes, if it is still valid.
    pub(crate) fn arp_result(&self, index: usize) -> ArpProbeProgress<'_> {
        let Some(group) = self
            .groups
            .get(index)
            .filter(|g| self.network.arp_probe_mode(g) != ArpProbeMode::Off)
        else {
            return ArpProbeProgress::Disabled;
        };
        match &group.arp.answer {
            // An old "no reply" is not valid: a host may have taken the address since.
            Some((at, ArpProbeResult::Silent))
                if self.clock.now.since(*at) > probe_schedule(self).span =>
            {
                ArpProbeProgress::Pending
            }
            Some((_, arp)) => ArpProbeProgress::Finished(arp),
            None if group.settings.probe == ArpProbeMode::Warn => ArpProbeProgress::Disabled,
            None => ArpProbeProgress::Pending,
        }
    }

    /// Returns whether a reply to an ARP probe prevents this node from taking the group.
    pub(crate) fn is_blocked_by_arp_reply(&self, index: usize) -> bool {
        let heeds = self
            .groups
            .get(index)
            .is_some_and(|g| g.settings.probe == ArpProbeMode::On);
        heeds
            && matches!(
                self.arp_result(index),
                ArpProbeProgress::Finished(ArpProbeResult::Answered { .. })
            )
    }

    /// Returns whether the start of a wanted group needs ARP probes, because the peer is isolated.
    pub(super) fn probes_for_isolated_peer(&self, group: &ManagedGroup, peer: &Peer) -> bool {
        group.claim_state() == ClaimState::Want
            && self.settings.rules.include(Rules::LateEvidence)
            && self.quorum.isolated_since(self.context(), peer).is_some()
    }

    /// Starts the rounds of ARP probes that are due.
    pub(crate) fn start_arp_probes(&mut self) {
        let now = self.clock.now;
        let rounds = probe_schedule(self);
        for index in 0..self.groups.len() {
            let (since, span) = if self.awaits_address_removal(index) {
                (removal_expected_at(self, index), REMOVAL_ROUND)
            } else {
                (suspected_since(self, index, rounds), rounds.span)
            };
            let since = since.filter(|at| self.clock.due(*at));
            if since.is_none() && keeps_running_round(self, index) {
                continue;
            }
            let Some(group) = self.groups.get_mut(index) else {
                continue;
            };
            if since.is_none() {
                // Let ARP probes finish after the group has started: their result can reveal an
                // address conflict.
                if !group.claim_state().runs() {
                    group.arp.forget();
                }
                continue;
            }
            group.arp.since = group.arp.since.or(Some(now));
            if self.clock.due(group.arp.next_at(span, now)) {
                group.arp.round_started = Some(now);
                self.outbox.push(Output::Question(NetworkRequest::Probe {
                    group: group.settings.id,
                    span_ms: ms(span),
                }));
            }
        }
    }

    /// Handles the result of a round of ARP probes.
    pub(crate) fn on_arp_result(&mut self, group: GroupId, arp: ArpProbeResult) {
        let now = self.clock.now;
        let Some(index) = self.index_of(group) else {
            return;
        };
        let awaits_removal = self.awaits_address_removal(index);
        let group = &mut self.groups[index];
        if group.arp.round_started.take().is_none() || std::mem::take(&mut group.arp.outdated) {
            return;
        }
        let held = group.claim_state().runs() && !awaits_removal;
        let was_there = matches!(group.arp.answer, Some((_, ArpProbeResult::Answered { .. })));
        let falls = arp == ArpProbeResult::Silent && was_there && !held && !group.arp.fell_silent;
        group.arp.fell_silent = falls;
        if falls {
            return;
        }
        let news = arp != ArpProbeResult::Silent && group.arp.reported.as_ref() != Some(&arp);
        // An ARP reply that blocks the takeover needs no event of its own: the refused start is
        // reported.
        let news = news
            && (held
                || group.settings.probe == ArpProbeMode::Warn
                || matches!(arp, ArpProbeResult::Useless { .. }));
        let id = group.settings.id;
        let key = group.settings.key.clone();
        if held {
            group.arp.forget();
        } else {
            group.arp.answer = Some((now, arp.clone()));
        }
        if news {
            group.arp.reported = Some(arp.clone());
            self.emit(Event::ArpProbe {
                group: id,
                key,
                wire: arp,
                held,
            });
        }
    }
}

impl LocalNetwork {
    /// Returns the group's probe mode, or `Off` if the network answers ARP from a cache, even for a
    /// dead host.
    pub(crate) fn arp_probe_mode(&self, group: &ManagedGroup) -> ArpProbeMode {
        let is_cached = self
            .arp_cached
            .iter()
            .any(|interface| group.settings.interfaces.contains(interface));
        if is_cached {
            ArpProbeMode::Off
        } else {
            group.settings.probe
        }
    }
}

fn probe_schedule(cluster: &Cluster) -> ProbeSchedule {
    if let Some((since, span)) = peer::failover_sources(cluster)
        .filter_map(|peer| peer.fast_arp_schedule(cluster))
        .min()
    {
        return ProbeSchedule {
            span,
            first: FirstRound::At(since),
        };
    }
    let early = peer::failover_sources(cluster)
        .filter_map(|peer| peer.fast_timeout(cluster).ok())
        .map(|early| early.after)
        .min();
    let (span, before) = spans(early.unwrap_or(cluster.deadtime()));
    ProbeSchedule {
        span,
        first: FirstRound::Before(before, early),
    }
}

/// Returns when to probe whether the peer has removed a suspended group's addresses, or `None` if no
/// probe is possible.
fn removal_expected_at(cluster: &Cluster, index: usize) -> Option<Moment> {
    let group = &cluster.groups[index];
    if cluster.network.arp_probe_mode(group) == ArpProbeMode::Off || !cluster.incarnation.hands.up {
        return None;
    }
    Some(group.others.stopping_since? + REMOVAL_DELAY)
}

/// Returns the time from which the group's addresses should be probed, or `None` if no probe is
/// needed.
fn suspected_since(cluster: &Cluster, index: usize, rounds: ProbeSchedule) -> Option<Moment> {
    let group = cluster.groups.get(index)?;
    if cluster.leftover_needs_arp_probe(index)
        && group.settings.probe != ArpProbeMode::Off
        && cluster.incarnation.hands.up
    {
        return Some(cluster.clock.now);
    }
    if !may_probe(cluster, index) {
        return None;
    }

    if group.claim_state() == ClaimState::Want {
        for peer in cluster.peers.values() {
            if peer.lacks_group(group.settings.id)
                || cluster.probes_for_isolated_peer(group, peer)
                    && !is_wanted_with_priority(group, cluster)
                || (!cluster.quorum.may_fail_over(cluster.context()) && peer.is_declared_off(group))
            {
                return Some(cluster.clock.now);
            }
        }
    }

    peer::failover_sources(cluster)
        .filter_map(|peer| suspects(cluster, peer, group, rounds))
        .min()
}

/// Returns whether a round stays valid although this node has ceased to want the group. Two survivors may
/// change their choice as they learn of each other, and a discarded round would delay the failover.
fn keeps_running_round(cluster: &Cluster, index: usize) -> bool {
    let group = &cluster.groups[index];
    let is_dead = |peer: &Peer| matches!(peer.presence, PeerPresence::Dead(_));
    let holds_group = |peer: &Peer| peer.holds(group.settings.id);
    group.arp.round_started.is_some()
        && !cluster.settings.is_pair()
        && cluster.settings.rules.include(Rules::LateEvidence)
        && cluster.peers.values().any(is_dead)
        && !cluster.peers.values().any(holds_group)
        && may_probe(cluster, index)
}

/// Returns whether this node could start the group, and so may send ARP probes for it.
fn may_probe(cluster: &Cluster, index: usize) -> bool {
    let group = &cluster.groups[index];
    if cluster.network.arp_probe_mode(group) == ArpProbeMode::Off
        || !group.is_free()
        || !cluster.incarnation.hands.up
        || cluster.clock.stalls.draining
    {
        return false;
    }
    // Probe for a failed group too: it is retried here as soon as no peer runs it.
    if !matches!(cluster.fitness(index), Fitness::Fit | Fitness::Failed)
        || group.settings.rank(&cluster.settings.me).is_none()
    {
        return false;
    }
    // When two nodes probe at once, one gives way. A node without quorum must not push aside the
    // node that has it.
    if cluster.quorum.lacks_quorum(cluster.context()) {
        return false;
    }
    // Without an open link this node cannot start the group, and its probes would look like an
    // active node to its peer.
    cluster.network.links.values().any(|link| link.open)
}

fn suspects(
    cluster: &Cluster,
    peer: &Peer,
    group: &ManagedGroup,
    rounds: ProbeSchedule,
) -> Option<Moment> {
    if group.claim_state() == ClaimState::Want {
        let probes_now = match peer.presence {
            PeerPresence::Left => !peer.is_shutdown_recent(cluster.context()),
            PeerPresence::Dead(_) => !is_wanted_with_priority(group, cluster),
            PeerPresence::NeverSeen | PeerPresence::Alive { .. } => false,
        };
        if probes_now {
            return Some(cluster.clock.now);
        }
    }

    let limit = match peer.probed_restart_timeout(cluster) {
        Some(timeout) => timeout,
        None => dead_timeout(peer, cluster.settings.timing)?,
    };
    if !placement::is_next(group, peer, cluster) {
        return None;
    }

    let before_limit = peer.contact.silence.reaches(limit - spans(limit).1);
    Some(match rounds.first {
        FirstRound::At(_) if is_bystander(cluster, peer) => before_limit,
        FirstRound::At(since) => since,
        FirstRound::Before(_, None) => before_limit,
        FirstRound::Before(before, Some(early)) => peer.contact.silence.reaches(early - before),
    })
}

/// Returns whether the early probes are due to another peer. This one may send its own for the same
/// group, and each of the two nodes would take the other for the active one.
fn is_bystander(cluster: &Cluster, peer: &Peer) -> bool {
    !cluster.settings.is_pair()
        && cluster.settings.rules.include(Rules::LateEvidence)
        && peer.fast_arp_schedule(cluster).is_none()
}

/// Returns whether a peer that has priority over this node wants the group, and is not isolated.
fn is_wanted_with_priority(group: &ManagedGroup, cluster: &Cluster) -> bool {
    cluster.peers.values().any(|peer| {
        peer.wants(group.settings.id)
            && placement::has_priority(&group.settings, cluster, peer)
            && !cluster.probes_for_isolated_peer(group, peer)
    })
}
