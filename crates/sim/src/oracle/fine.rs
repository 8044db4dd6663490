//! Checks L14: a node reports a dead service as healthy for no longer than detection takes. See services.rs for the
//! reaction to the failure.

use super::Invariant;
use crate::clock::{MS, SECOND};
use crate::world::World;
use systole_core::status::GroupStatus;
use systole_core::{Answer, Ask, AskId, Claim, ClaimState, Condition, Fitness, Input, Output, Status, Warmth};

/// The longest detection time: an HTTP health check runs every ten seconds, and must time out twice at five seconds
/// each.
const NOTICED_NS: u64 = 21 * SECOND;
/// The interval between status requests while a service stays dead.
const AGAIN_NS: u64 = SECOND;

impl World {
    /// Returns a node's status. A clone of the core is asked, so that nothing changes.
    pub(crate) fn status_of(&self, index: usize) -> Option<Status> {
        let node = &self.nodes[index];
        if node.old {
            return None;
        }
        let mut core = node.core.clone()?;
        core.handle(node.clock.shows(self.now), Input::Asked { id: AskId(u64::MAX), ask: Ask::Status });
        loop {
            match core.poll() {
                Output::Answer { answer: Answer::Status(status), .. } => return Some(*status),
                Output::SleepUntil(_) => return None,
                _ => {}
            }
        }
    }

    /// Checks the status of each node that has had enough time to detect its dead service.
    pub(crate) fn judge_called_fine(&mut self, group: usize) {
        for index in 0..self.nodes.len() {
            let (watch, id) = (&self.oracle.watches[index], self.nodes[index].settings.groups[group].id);
            let said = watch.beat.as_ref().and_then(|beat| beat.claims.iter().find(|claim| claim.group == id));
            if !said.is_some_and(|claim| self.is_dead_all_the_same(index, group, claim)) {
                self.oracle.watches[index].dead.remove(&group);
                continue;
            }
            self.quiet = false;
            let (since, asked) = *self.oracle.watches[index].dead.entry(group).or_insert((self.now, 0));
            if self.now - since <= NOTICED_NS || self.now - asked < AGAIN_NS {
                continue;
            }
            self.oracle.watches[index].dead.insert(group, (since, self.now));
            let status = self.status_of(index).filter(|status| status.hands);
            if status
                .and_then(|status| status.groups.into_iter().nth(group))
                .is_some_and(|group| is_called_fine(&group))
            {
                let (name, ms) = (&self.nodes[index].name, (self.now - since) / MS);
                let what =
                    format!("{name} reports group {group} as healthy, but its service has been dead for {ms} ms");
                self.oracle.break_rule(Invariant::L14, self.now, what);
            }
        }
    }

    /// Does the node claim that the group runs or is ready, while its service is detectably dead?
    fn is_dead_all_the_same(&self, index: usize, group: usize, said: &Claim) -> bool {
        let (node, resource) = (&self.nodes[index], &self.nodes[index].resources[group]);
        let looks = node.runs() && node.hands_up && node.frozen.is_none() && !node.old;
        // Two cases are exempt: after a faked start the service is reported as unmonitored, and the simulated daemon
        // does not detect a manual stop.
        let dead = match said.state {
            ClaimState::Running => resource.found != Condition::Running || resource.down.is_some(),
            ClaimState::Idle | ClaimState::Want => {
                self.is_warm(group) && said.fitness == Fitness::Fit && !resource.is_ready()
            }
            _ => false,
        };
        looks && dead && !resource.lied
    }
}

/// Would this status give an operator no reason to investigate?
fn is_called_fine(group: &GroupStatus) -> bool {
    let ready = group.warm.as_ref().is_some_and(|warm| warm.here == Warmth::Warm) && group.fitness == Fitness::Fit;
    group.left_failed.is_none() && (group.here == ClaimState::Running || ready)
}
