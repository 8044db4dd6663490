//! A node that was told to leave is gone as soon as nothing is left to be stopped, and leaves nothing behind
//! (L7, S7).
//! Not here: what becomes of its groups (endings.rs).

use super::Invariant;
use crate::clock::SECOND;
use crate::world::World;

/// A goodbye to a Heartbeat is repeated for up to four seconds.
const LONGEST_NS: u64 = 10 * SECOND;

impl World {
    /// Looks at all that say that they leave.
    pub(crate) fn judge_leaving(&mut self) {
        for index in 0..self.nodes.len() {
            let (node, watch) = (&self.nodes[index], &self.oracle.watches[index]);
            let leaves = watch.beat.as_ref().is_some_and(|beat| beat.leaving);
            let idle = node.runs() && node.hands_up && node.resources.iter().all(|resource| resource.job.is_none());
            if node.old || !leaves || !idle {
                self.oracle.watches[index].leaves_since = None;
                continue;
            }
            self.quiet = false;
            let since = *self.oracle.watches[index].leaves_since.get_or_insert(self.now);
            if self.now > since + LONGEST_NS {
                let what = format!("{} was to leave, has nothing to do, and has not left", self.nodes[index].name);
                self.oracle.break_rule(Invariant::L7, self.now, what);
            }
        }
    }

    /// S7: a node that ends in good order holds nothing but what could not be stopped.
    pub(crate) fn judge_exit(&mut self, index: usize) {
        let node = &self.nodes[index];
        if node.old || !node.hands_up {
            return;
        }
        self.judge_warm_exit(index);
        let node = &self.nodes[index];
        let watch = &self.oracle.watches[index];
        let left = (0..node.resources.len()).find(|g| node.resources[*g].holds && !watch.stuck.contains_key(g));
        if let Some(group) = left {
            let what = format!("{} ends, and holds group {group}", node.name);
            self.oracle.break_rule(Invariant::S7, self.now, what);
        }
    }
}
