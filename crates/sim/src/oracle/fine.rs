//! Dead, and called fine (L14): what a node says of its groups is held against what runs there. For as long as noticing takes a
//! dead service may be called well; then its node says that it is not. Not here: what is done about it (services.rs).

use super::Invariant;
use crate::clock::{MS, SECOND};
use crate::world::World;
use systole_core::status::GroupStatus;
use systole_core::{Answer, Ask, AskId, Claim, ClaimState, Condition, Fitness, Input, Output, Status, Warmth};

/// A page is asked for every ten seconds, and two answers in a row may take five each. A process that ends is noticed at once.
const NOTICED_NS: u64 = 21 * SECOND;
/// Between two questions about what stays dead.
const AGAIN_NS: u64 = SECOND;

impl World {
    /// What each node would answer to `systole status`. Nothing changes by the question.
    pub(crate) fn status_of(&self, index: usize) -> Option<Status> {
        let node = &self.nodes[index];
        let mut core = node.core.clone().filter(|_| !node.old)?;
        core.handle(node.clock.shows(self.now), Input::Asked { id: AskId(u64::MAX), ask: Ask::Status });
        loop {
            match core.poll() {
                Output::Answer { answer: Answer::Status(status), .. } => return Some(*status),
                Output::SleepUntil(_) => return None,
                _ => {}
            }
        }
    }

    /// Asks who may call a dead service well, and has had the time to notice.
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
                let what = format!("{name} calls group {group} well, which has been dead there for {ms} ms");
                self.oracle.break_rule(Invariant::L14, self.now, what);
            }
        }
    }

    /// Does a node say that a group runs there, or could, while its service is dead and hands could see that?
    fn is_dead_all_the_same(&self, index: usize, group: usize, said: &Claim) -> bool {
        let (node, resource) = (&self.nodes[index], &self.nodes[index].resources[group]);
        let looks = node.runs() && node.hands_up && node.frozen.is_none() && !node.old;
        // If the agent lied at the start, hands reports the service as not watched. What somebody takes away by hand it does
        // not see here.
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

/// Nobody who reads this would go and look.
fn is_called_fine(group: &GroupStatus) -> bool {
    let ready = group.warm.as_ref().is_some_and(|warm| warm.here == Warmth::Warm) && group.fitness == Fitness::Fit;
    group.left_failed.is_none() && (group.here == ClaimState::Running || ready)
}
