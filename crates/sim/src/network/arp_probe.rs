//! Simulated ARP probes, and the check that no node takes an address that still answers.
//!
//! A host with the service address replies regardless of its daemon, unless it is frozen. Probes
//! and replies may be lost or late.

use crate::clock::MS;
use crate::oracle::Invariant;
use crate::run::nanos;
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::{
    ArpProbeMode, ArpProbeResult, ArpTest, GroupCondition, GroupId, Input, NetworkResponse,
};

/// The number of probes in a round, as in the daemon.
const TIMES: u32 = 3;
/// A probe may miss an address that was added this recently.
const RACE_NS: u64 = 1500 * MS;

/// A round of ARP probes in progress.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ArpRound {
    pub(crate) node: usize,
    pub(crate) hands_incarnation: u64,
    pub(crate) group: usize,
    pub(crate) turn: u32,
    /// Nanoseconds between probes.
    pub(crate) step: u64,
    /// The arrival time and the sender of the first reply.
    pub(crate) answer: Option<(u64, usize)>,
}

impl SimWorld {
    /// Starts a round of probes for a group's address.
    pub(crate) fn begin_probe(&mut self, index: usize, group: GroupId, span_ms: u64) {
        let node = &mut self.nodes[index];
        if !node.hands_up {
            return;
        }
        let Some(group) = node.settings.groups.iter().position(|g| g.id == group) else {
            return;
        };
        let step = span_ms * MS / u64::from(TIMES);
        node.resources[group].probing_until = self.now + span_ms * MS;
        let hands_incarnation = node.hands_incarnation;
        let round = ArpRound {
            node: index,
            hands_incarnation,
            group,
            turn: 0,
            step,
            answer: None,
        };
        self.push(self.now, ScheduledEvent::ArpProbe(round));
    }

    /// Sends the next probe, or ends the round.
    pub(crate) fn continue_arp_round(&mut self, mut round: ArpRound) {
        let ArpRound {
            node: index, group, ..
        } = round;
        if self.nodes[index].hands_incarnation != round.hands_incarnation {
            return;
        }
        if let Some((_, by)) = round.answer.filter(|(at, _)| *at <= self.now) {
            let resource = &self.nodes[by].resources[group];
            let serves = Some(resource.holds && resource.found == GroupCondition::Running);
            let result = ArpProbeResult::Answered {
                address: self.address(group),
                by: self.nodes[by].name.to_string(),
                serves,
            };
            return self.end_round(&round, result);
        }
        if round.turn == TIMES {
            return self.end_round(&round, ArpProbeResult::Silent);
        }
        for other in (0..self.nodes.len()).filter(|other| *other != index) {
            if self.answers(index, other, group) || self.is_cached(other, group) {
                // The delay and the loss apply in both directions.
                let late = 2 * self.random.below(self.conditions.delay_ms * MS + MS);
                let lost = self.random.chance(self.conditions.loss)
                    || self.random.chance(self.conditions.loss);
                let at = self.now + late;
                if !lost && round.answer.is_none_or(|(known, _)| at < known) {
                    round.answer = Some((at, other));
                }
            }
        }
        round.turn += 1;
        self.push(self.now + round.step, ScheduledEvent::ArpProbe(round));
    }

    fn end_round(&mut self, round: &ArpRound, result: ArpProbeResult) {
        self.idle.note_probe(
            round.node,
            round.group,
            result != ArpProbeResult::Silent,
            self.now,
        );
        let silent = &mut self.oracle.observations[round.node].unanswered_arp;
        if result == ArpProbeResult::Silent {
            silent.insert(round.group);
        } else {
            silent.remove(&round.group);
        }
        let node = &mut self.nodes[round.node];
        node.resources[round.group].probing_until = 0;
        let group = node.settings.groups[round.group].id;
        self.trace(|w| {
            format!(
                "{}: ARP probe for group {}: {result:?}",
                w.nodes[round.node].name, round.group
            )
        });
        self.input(
            round.node,
            Input::Reply(NetworkResponse::Probed { group, result }),
        );
    }

    /// Returns whether node `other` would answer an ARP probe from node `index`. If both probe at
    /// once, the node with the lower index wins, as the lower MAC address does on a real network.
    fn answers(&mut self, index: usize, other: usize, group: usize) -> bool {
        let now = self.now;
        let node = &self.nodes[other];
        let awake = node.frozen.is_none();
        let is_probing =
            node.core.is_some() && node.resources[group].probing_until > now && other < index;
        awake
            && (node.resources[group].holds || is_probing)
            && self.segment_passes(index, other, group)
    }

    /// Returns whether a switch with ARP suppression answers for the group's address on behalf of
    /// `node`, because `node` announced the address last.
    fn is_cached(&self, node: usize, group: usize) -> bool {
        let since = self.nodes[node].resources[group].held_since;
        self.plan.arp_suppression
            && since > 0
            && self
                .nodes
                .iter()
                .all(|other| other.resources[group].held_since <= since)
    }

    /// Tells the node's core that the switch answers ARP requests itself (ARP suppression), as the
    /// real daemon's start-up test would find.
    pub(crate) fn report_arp_suppression(&mut self, index: usize) {
        if self.plan.arp_suppression {
            let node = self.nodes[(index + 1) % self.nodes.len()].name.clone();
            let test = ArpTest {
                interface: self.links[0].0.to_string(),
                answered_by: node.to_string(),
                node,
                cached: true,
            };
            self.input(index, Input::Reply(NetworkResponse::ArpTested(test)));
        }
    }

    /// Do frames pass both ways between two machines on the interface of a group's address?
    fn segment_passes(&mut self, one: usize, other: usize, group: usize) -> bool {
        let interfaces = self.nodes[one].settings.groups[group].interfaces.clone();
        let links: Vec<usize> = (0..self.links.len())
            .filter(|link| interfaces.iter().any(|i| **i == *self.links[*link].0.0))
            .collect();
        links.into_iter().all(|link| {
            let plugged = self.nodes[one].pulled[link] == 0 && self.nodes[other].pulled[link] == 0;
            plugged && self.wire(one, other, link).cut == 0 && self.wire(other, one, link).cut == 0
        })
    }

    fn address(&self, group: usize) -> String {
        let key = self.plan.groups().get(group).map_or("", |g| g.key.as_str());
        key.trim_start_matches("IPaddr2::")
            .trim_start_matches("IPaddr::")
            .split('/')
            .next()
            .unwrap_or(key)
            .to_owned()
    }

    /// Checks invariant S1 (no split brain) for a takeover from a silent node: that node must not
    /// still answer for the service address, if the network was healthy throughout the ARP probe.
    pub(crate) fn check_arp_probe(&mut self, index: usize, other: usize, group: usize) {
        let probe_enabled = self.nodes[index].settings.groups[group].probe == ArpProbeMode::On
            && !self.plan.arp_suppression;
        // With three nodes, one may hand a group to another without an ARP probe, even though the
        // silent third node still has the address.
        let passed_on = self.nodes.len() > 2 && self.oracle.handed_over.contains_key(&group);
        if !probe_enabled || passed_on || !self.plan.has_automatic_failover() {
            return;
        }
        let since = self.now.saturating_sub(RACE_NS);
        let lossy = self.lossy_at.is_some_and(|at| at >= since)
            || self.conditions.loss > 0
            || self.conditions.delay_ms > 20;
        // If network conditions changed recently, ARP replies may have been lost or have arrived
        // too late to count.
        let lossy = lossy || self.conditions_changed_at >= since && since > 0;
        let calm = |at: Option<u64>| at.is_none_or(|at| at < since);
        let wires = (0..self.links.len()).all(|link| {
            calm(self.wire(index, other, link).broken_at)
                && calm(self.wire(other, index, link).broken_at)
        });
        let there = &self.nodes[other];
        // A node whose clock was frozen may mistake an old ARP probe result for a recent one, so it
        // is exempt too.
        let lossy = lossy || self.was_frozen_since(index, since);
        let settled =
            there.away_at.is_none_or(|at| at < since) && there.resources[group].held_since < since;
        if !lossy && wires && settled && self.answers(index, other, group) {
            let me = self.nodes[index].name.clone();
            let active_node = self.nodes[other].name.clone();
            let address = self.address(group);
            let silent = nanos(self.plan.timing().deadtime()) / MS;
            let what = format!(
                "{me} starts a group that {active_node} holds: no heartbeat for {silent} ms, but {address} \
                     answers ARP"
            );
            self.oracle.violate(Invariant::S1, self.now, what);
        }
    }
}
