//! Follows a group from the reload that adds it until its first start.

use crate::clock::SECOND;
use crate::world::SimWorld;

/// The time that a home node gets for the warm services of a new group.
const HOME_READY_NS: u64 = 31 * SECOND;

impl SimWorld {
    /// Returns whether the node leaves a new group to a home node that is still preparing it.
    pub(crate) fn awaits_home(&self, index: usize, group: usize) -> bool {
        let Some(added_at) = self.oracle.changes.added_at.get(&group) else {
            return false;
        };
        let name = self.plan.groups()[group].home();
        let Some(home) = self.nodes.iter().find(|node| Some(&node.name) == name) else {
            return false;
        };
        home.name != self.nodes[index].name
            && home.resources[group].job.is_some()
            && self.now < home.booted_at.max(*added_at) + HOME_READY_NS
    }
}
