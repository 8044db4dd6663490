//! The simulated host probe, and the check of failovers that rely on it. A kernel replies while its host is powered and
//! not frozen, regardless of the daemon.

use crate::actions::pairs;
use crate::clock::{MS, SECOND};
use crate::node::logic::NodeLogic;
use crate::oracle::Invariant;
use crate::random::SeededRandom;
use crate::run::nanos;
use crate::world::{ScheduledEvent, SimWorld};
use systole_core::status::TimeoutReason;
use systole_core::{
    GroupDecision, GroupId, HostCheckResult, HostProbeProtocol, HostProbeSchedule, Input, LinkName, NetworkResponse,
    NodeName,
};

/// A host that thaws this shortly before it is declared dead is not probed again.
const UNASKED_NS: u64 = 100 * MS;
/// The default burst of nftables and iptables.
const ICMP_BURST: u64 = 5;
/// More unanswered probes than it takes to report a machine as missing.
const MISSES_TO_REPORT: u32 = 8;

/// The state of one node's probes of one peer.
#[derive(Debug, Clone)]
pub(crate) struct SimHostProbe {
    pulser: HostProbeSchedule,
    links: Vec<usize>,
    hands_life: u64,
    /// A separate generator, so that probes do not shift the world's random sequence.
    dice: SeededRandom,
    /// The moment of its next step.
    next: u64,
    step: SimProbeStep,
    /// Answers on their way, and when each arrives.
    coming: Vec<(u64, HostProbeProtocol)>,
    answered_at: u64,
    /// Since when every question could have been answered.
    reached_since: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SimProbeStep {
    Ask,
    Listen,
    /// Every round would be answered at once, so none is played until the world changes.
    Rest,
}

impl SimWorld {
    pub(crate) fn begin_host_probe(&mut self, index: usize, other: &NodeName, links: &[LinkName]) {
        let Some(other) = self.nodes.iter().position(|node| node.name == *other) else { return };
        self.nodes[index].view.host_probes[other] = (!links.is_empty()).then(|| SimHostProbe {
            pulser: HostProbeSchedule::default(),
            links: (0..self.links.len()).filter(|link| links.contains(&self.links[*link].0)).collect(),
            hands_life: self.nodes[index].hands_incarnation,
            dice: SeededRandom::new(self.now),
            next: self.now,
            step: SimProbeStep::Ask,
            coming: Vec::new(),
            answered_at: self.now,
            reached_since: None,
        });
        self.push(self.now, ScheduledEvent::HostProbe { node: index, other });
    }

    fn is_calm(&self) -> bool {
        self.conditions.loss == 0 && self.conditions.delay_ms == 0
    }

    /// Resumes each resting probe, in its original phase, if its next request may go unanswered.
    pub(crate) fn resume_host_probes(&mut self) {
        for (index, other) in pairs(self.nodes.len()) {
            let Some(mut pulse) =
                self.nodes[index].view.host_probes[other].take_if(|pulse| pulse.step == SimProbeStep::Rest)
            else {
                continue;
            };
            if !self.is_calm() || !pulse.links.iter().any(|link| self.hosts_connected(index, other, *link)) {
                let period = nanos(pulse.pulser.pause());
                pulse.answered_at += (self.now - pulse.answered_at) / period * period;
                (pulse.step, pulse.next) = (SimProbeStep::Ask, pulse.answered_at + period);
                self.push(pulse.next, ScheduledEvent::HostProbe { node: index, other });
            }
            self.nodes[index].view.host_probes[other] = Some(pulse);
        }
    }

    /// The period of a host probe that has nothing to report until the world changes; `None` if it may report something.
    pub(crate) fn idle_host_probe_period(&mut self, index: usize, other: usize) -> Option<u64> {
        let pulse = self.nodes[index].view.host_probes[other].as_ref();
        let Some(pulse) = pulse.filter(|pulse| pulse.step != SimProbeStep::Rest) else { return Some(1) };
        let (mut pulser, links) = (pulse.pulser, pulse.links.clone());
        let reported = pulse.coming.is_empty() && (0..MISSES_TO_REPORT).all(|_| pulser.note(None).is_none());
        let unreachable = !links.into_iter().any(|link| self.hosts_connected(index, other, link));
        (reported && unreachable).then(|| nanos(pulser.timeout() + pulser.pause()))
    }

    pub(crate) fn step_host_probe(&mut self, index: usize, other: usize) {
        let (now, node) = (self.now, &mut self.nodes[index]);
        let due = node.view.host_probes[other].take_if(|pulse| pulse.step != SimProbeStep::Rest && pulse.next <= now);
        let Some(mut pulse) = due.filter(|pulse| pulse.hands_life == node.hands_incarnation && node.hands_up) else {
            return;
        };
        let mut echo = None;
        if pulse.step == SimProbeStep::Ask {
            self.send_host_probe(index, other, &mut pulse);
            let first = pulse.coming.iter().map(|(at, _)| *at).fold(now + nanos(pulse.pulser.timeout()), u64::min);
            (pulse.step, pulse.next) = (SimProbeStep::Listen, first.max(now));
        } else {
            let answer = pulse.coming.iter().find(|(at, _)| *at <= now).map(|(_, protocol)| *protocol);
            pulse.coming.retain(|(at, _)| *at > now);
            pulse.answered_at = answer.map_or(pulse.answered_at, |_| now);
            echo = pulse.pulser.note(answer);
            let is_steady = answer.is_some() && !pulse.pulser.pause().is_zero() && self.plan.icmp_limit.is_none();
            pulse.step = if is_steady && self.is_calm() { SimProbeStep::Rest } else { SimProbeStep::Ask };
            pulse.next = now + nanos(pulse.pulser.pause());
        }
        self.push(pulse.next, ScheduledEvent::HostProbe { node: index, other });
        self.nodes[index].view.host_probes[other] = Some(pulse);
        self.resume_host_probes();
        if let Some(echo) = echo {
            self.trace(|w| format!("{}: host probe of {}: {echo:?}", w.nodes[index].name, w.nodes[other].name));
            let node = Some(self.nodes[other].name.clone());
            self.input(index, Input::Reply(NetworkResponse::HostProbe { echo, node }));
        }
    }

    /// Does the firewall of that machine let one more ICMP packet in?
    pub(crate) fn admits_icmp(&mut self, node: usize) -> bool {
        let Some(cost) = self.plan.icmp_limit.map(|rate| SECOND / rate) else { return true };
        let view = &mut self.nodes[node].view;
        let refilled = view.icmp_refilled.max(self.now) + cost;
        let admits = refilled <= self.now + ICMP_BURST * cost;
        if admits {
            view.icmp_refilled = refilled;
        }
        admits
    }

    fn send_host_probe(&mut self, index: usize, other: usize, pulse: &mut SimHostProbe) {
        let ways = pulse.links.iter().filter(|link| self.hosts_connected(index, other, **link)).count();
        pulse.reached_since = if ways > 0 { pulse.reached_since.or(Some(self.now)) } else { None };
        for _ in 0..ways {
            let echoes =
                self.plan.icmp && pulse.pulser.wants_ping() && self.admits_icmp(other) && self.admits_icmp(index);
            let protocol = echoes
                .then_some(HostProbeProtocol::Icmp)
                .or(pulse.pulser.wants_arp().then_some(HostProbeProtocol::Arp));
            let lost = pulse.dice.chance(self.conditions.loss) || pulse.dice.chance(self.conditions.loss);
            let arrives = self.now + 2 * pulse.dice.below(self.conditions.delay_ms * MS + 1);
            if !lost && let Some(protocol) = protocol {
                pulse.coming.push((arrives, protocol));
            }
        }
    }

    /// Checks S5 when a node starts a group at the moment at which the host probe declares the peer dead.
    pub(crate) fn check_host_probe(&mut self, index: usize, group: GroupId) {
        let (node, watch) = (&self.nodes[index], &self.oracle.watches[index]);
        let Some(NodeLogic::Systole(core)) = &node.core else { return };
        let Some(GroupDecision { silence, from: Some(from), .. }) = core.decision(group) else { return };
        let Some(other) = self.nodes.iter().position(|node| node.name == *from) else { return };
        if !silence
            .is_some_and(|s| s.limit == Some(TimeoutReason::HostProbeFailed) && s.verdict == node.clock.shows(self.now))
        {
            return;
        }
        self.totals.probe_failovers += 1;
        let waking = self.nodes[other].thawed_at.is_some_and(|at| self.now < at + UNASKED_NS);
        self.totals.probe_failovers_reachable += u64::from(self.is_reached(other, 0) && !waking);
        self.totals.probe_failovers_thawing += u64::from(self.is_reached(other, 0) && waking);
        // After a stall, the heart process may not have read the latest results yet.
        if node.away_at == Some(self.now) {
            return;
        }
        let Some(pulse) = &node.view.host_probes[other] else { return };
        let needed = (2 * watch.probe_gap_ms.max(200) + 200) * MS / 100 * 98;
        let witnessed =
            watch.host_probes_since(other, None).any(|found| found == HostCheckResult::None { witnessed: true });
        let why = if pulse.reached_since.is_some_and(|since| since <= pulse.answered_at) {
            "the peer was reachable throughout".to_owned()
        } else if self.now - pulse.answered_at < needed {
            format!(
                "the peer replied {} ms ago, but {} ms of silence are required",
                (self.now - pulse.answered_at) / MS,
                needed / MS
            )
        } else if !witnessed {
            "no neighbour answered either".to_owned()
        } else {
            return;
        };
        let what = format!("{} takes {group} over after a failed host probe: {why}", node.name);
        self.oracle.violate(Invariant::S5, self.now, what);
    }
}
