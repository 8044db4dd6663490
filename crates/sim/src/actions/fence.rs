//! Simulated fence devices. They are connected to the first network.

use crate::clock::SECOND;
use crate::network::SimLinkKind;
use crate::oracle::Invariant;
use crate::script::SimFenceFault;
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::readiness::{FencePoll, FenceTestResult, SafeguardCheck};
use systole_types::{GroupCondition, Input, NetworkResponse, NodeName};

/// A machine that was switched off and on again is back after this time.
const BOOT: u64 = 30 * SECOND;
/// A daemon powers its peer off at most once in ten minutes, on a clock that may be slow.
const RATE_LIMIT: u64 = 610 * SECOND;
const NO_ANSWER: &str = "the fence device does not respond";

#[derive(Debug, Clone, Copy)]
pub(crate) struct SimFenceRequest {
    pub(crate) node: usize,
    hands_incarnation: u64,
    target: usize,
    power_off: bool,
}

impl SimWorld {
    pub(crate) fn break_fence(&mut self, node: usize, fault: SimFenceFault, on: bool) {
        if on {
            self.fence_faults.push((node, fault));
        } else if let Some(index) = self
            .fence_faults
            .iter()
            .position(|active| *active == (node, fault))
        {
            self.fence_faults.remove(index);
        }
    }

    fn has_wrong_plug(&self, victim: usize) -> bool {
        self.fence_faults
            .contains(&(victim, SimFenceFault::WrongPlug))
    }

    fn switch_test(&self, victim: usize) -> FenceTestResult {
        if self.has_wrong_plug(victim) {
            FenceTestResult::Failed("the node stayed on".into())
        } else {
            FenceTestResult::Passed
        }
    }

    fn reaches_fence(&self, node: usize, victim: usize) -> bool {
        let network = self
            .links
            .iter()
            .position(|(_, link_kind)| *link_kind == SimLinkKind::Lan);
        network.is_none_or(|link| self.is_reached(node, link))
            && !self.fence_faults.contains(&(victim, SimFenceFault::Down))
    }

    /// Returns whether `node` would get the confirmation that `victim` is off.
    pub(crate) fn could_fence(&self, node: usize, victim: usize) -> bool {
        if !self.reaches_fence(node, victim) || self.has_wrong_plug(victim) {
            return false;
        }
        if !self.nodes[victim].environment.powered {
            return !self.plan.fences_share_power;
        }
        self.oracle.observations[node]
            .fenced_at
            .is_none_or(|at| self.now > at + RATE_LIMIT)
    }

    /// Returns the check results of the fence devices for the peers of `node`, as the real daemon
    /// adds them to its status.
    pub(crate) fn fence_checks(&self, node: usize) -> Vec<SafeguardCheck> {
        let is_fenced = |victim: &usize| {
            self.nodes[node]
                .settings
                .fenced
                .contains(&self.nodes[*victim].name)
        };
        let check = |victim: usize| {
            let name = &self.nodes[victim].name;
            let poll = if self.reaches_fence(node, victim) {
                FencePoll::Answered { age_ms: 0 }
            } else {
                FencePoll::Failed {
                    why: NO_ANSWER.to_owned(),
                }
            };
            SafeguardCheck::of_fence(
                format!("the fence of {name}"),
                name,
                &self.switch_test(victim),
                poll,
            )
        };
        (0..self.nodes.len())
            .filter(|victim| *victim != node)
            .filter(is_fenced)
            .map(check)
            .collect()
    }

    pub(crate) fn request_fence(&mut self, node: usize, victim: &NodeName, power_off: bool) {
        let Some(target) = self.nodes.iter().position(|other| other.name == *victim) else {
            return;
        };
        let hands_incarnation = self.nodes[node].hands_incarnation;
        let takes = self.duration(200, 2000);
        self.push(
            self.now + takes,
            ScheduledEvent::Fence(SimFenceRequest {
                node,
                hands_incarnation,
                target,
                power_off,
            }),
        );
    }

    pub(crate) fn finish_fence(
        &mut self,
        SimFenceRequest {
            node,
            hands_incarnation,
            target,
            power_off,
        }: SimFenceRequest,
    ) {
        if self.nodes[node].hands_incarnation != hands_incarnation {
            return;
        }
        let failed_test = self.switch_test(target).failure();
        let on = self.nodes[target].environment.powered;
        let off = match on {
            _ if let Some(why) = &failed_test => Err(why.as_str()),
            _ if !self.reaches_fence(node, target) => Err(NO_ANSWER),
            false if self.plan.fences_share_power => Err("the fence device has lost power too"),
            true if !power_off => Err("the fence device reports that the node is on"),
            _ => Ok(()),
        };
        if on && off.is_ok() && !self.has_wrong_plug(target) {
            self.trace(|w| {
                format!(
                    "{}: is fenced by {}",
                    w.nodes[target].name, w.nodes[node].name
                )
            });
            self.power_cut(target, Some(BOOT));
        }
        if power_off && off.is_ok() {
            self.oracle.observations[node].fenced_at = Some(self.now);
        }
        let victim = self.nodes[target].name.clone();
        let off = off.map_err(str::to_owned);
        self.input(
            node,
            Input::Reply(NetworkResponse::Fenced { node: victim, off }),
        );
    }

    /// Returns whether an operator's `takeover --now` replaces the fence. Once it has started a
    /// group, the node cannot know better until it hears its peers again.
    pub(crate) fn is_fence_waived(&self, index: usize, group: usize) -> bool {
        let data = &self.data[group];
        let mut peers = (0..self.nodes.len()).filter(|other| *other != index);
        data.is_forced()
            || peers.any(|other| self.oracle.last_heard(index, other) < data.forced_start_at)
    }

    /// Checks invariant D2: a node must not start an unreplicated group that still runs on a peer
    /// which it could fence.
    pub(crate) fn check_fenced(&mut self, index: usize, group: usize) {
        for data in self.data.iter_mut().filter(|data| data.is_forced()) {
            data.forced_start_at = Some(self.now);
        }

        let fenced = |other: &usize| {
            self.nodes[index]
                .settings
                .fenced
                .contains(&self.nodes[*other].name)
        };
        let runs =
            |other: &usize| self.nodes[*other].resources[group].found == GroupCondition::Running;
        let first = self.nodes[index].resources[group].found == GroupCondition::Stopped;
        let excused =
            self.plan.groups()[group].replica.is_some() || self.is_fence_waived(index, group);
        self.oracle.applied.count_if(
            Invariant::D2,
            first && !excused && !self.nodes[index].settings.fenced.is_empty(),
        );
        if first
            && !excused
            && (0..self.nodes.len())
                .filter(|other| *other != index)
                .filter(fenced)
                .any(|other| {
                    runs(&other) && !self.oracle.may_believe_older_run(index, other, self.now)
                })
        {
            let what = format!(
                "{} starts group {group}, which still runs on an unfenced node",
                self.nodes[index].name
            );
            self.oracle.violate(Invariant::D2, self.now, what);
        }
    }
}
