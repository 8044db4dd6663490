//! What maintenance excuses: nothing is started, moved or taken during it, nor for a dead time after its end. Two owners are
//! never excused. Not here: that it ends (run.rs).

use crate::clock::SECOND;
use crate::run::nanos;
use crate::world::World;

/// A question to the wire, and the way of a beat.
const SLACK_NS: u64 = 2 * SECOND;

impl World {
    /// Does that node leave everything alone, or did it up to a moment ago?
    pub(crate) fn is_in_peace(&self, index: usize) -> bool {
        self.nodes[index].maintained.is_some_and(|(at, _)| self.now - at <= self.since_peace())
    }

    /// May a node that is silent have its addresses up to an end that it had heard of?
    pub(crate) fn may_have_stayed(&self, index: usize) -> bool {
        self.nodes.iter().enumerate().any(|(other, node)| {
            let end = node.maintained.map_or(0, |(_, end)| end);
            (other == index || node.core.is_none()) && end > 0 && self.now <= end + self.since_peace()
        })
    }

    fn since_peace(&self) -> u64 {
        nanos(self.plan.timing().deadtime()) / 100 * 102 + SLACK_NS
    }
}
