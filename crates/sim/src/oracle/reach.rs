//! Moves for ping nodes: only from a holder that really lacks one to a node that had it (W2). Not here: that there is such a
//! move after a while, which has growing pauses (the core's own tests).

use super::Invariant;
use crate::run::nanos;
use crate::world::World;
use systole_core::GroupId;

/// The reason of the core, in its sentence.
const UNREACHED: &str = "ping node(s) answer this node";

impl World {
    /// A host answers a node.
    pub(crate) fn note_pinged(&mut self, index: usize, host: usize) {
        let own = self.nodes[index].own_time(self.now);
        self.oracle.watches[index].pinged.insert(host, own);
    }

    /// A node lets go of what it has, and says why and for whom.
    pub(super) fn judge_reach(&mut self, index: usize, group: GroupId, why: &str) {
        let named = why.rsplit_once(", to ").and_then(|(_, to)| self.nodes.iter().position(|n| n.name.as_str() == to));
        let (true, Some(other)) = (why.contains(UNREACHED), named) else { return };
        self.drawn_off += 1;
        let settings = &self.nodes[index].settings;
        let (dead, deadping) = (nanos(settings.timing.deadtime()), nanos(settings.deadping));
        // That it stood still it cannot know before it hears what somebody has said since.
        let said = self.oracle.last_heard_said(index, other);
        if self.nodes[index].thawed_at.is_some_and(|at| said.is_none_or(|said| at >= said)) {
            return;
        }
        // This node keeps nothing of what the peer reached in an earlier life.
        if said.is_some_and(|said| said < self.nodes[other].booted_at) {
            return;
        }
        // By each node's own running time: in a stall nobody asks.
        let since = |node: usize, at: u64| self.nodes[node].own_time(self.now).saturating_sub(at);
        let answered = |node: usize, host: usize| self.oracle.watches[node].pinged.get(&host).copied();
        let lacks = |host: usize| answered(index, host).is_none_or(|at| since(index, at) >= deadping / 100 * 97);
        // A long stall excuses every host that still counted, and its last word may be as old as a living node's can be.
        let woke = self.oracle.words[other].woke().unwrap_or(0);
        let has =
            |host: usize| answered(other, host).is_some_and(|at| since(other, at.max(woke)) <= deadping + 2 * dead);
        if !(0..self.hosts.len()).any(|host| lacks(host) && has(host)) {
            let (name, other) = (&self.nodes[index].name, &self.nodes[other].name);
            let what = format!("{name} lets go of {group} ({why}), and reaches all that {other} reaches");
            self.oracle.break_rule(Invariant::W2, self.now, what);
        }
    }

    /// Has any host answered that node within that span of its own running time?
    pub(super) fn pinged_within(&self, index: usize, span: u64) -> bool {
        let own = self.nodes[index].own_time(self.now);
        self.oracle.watches[index].pinged.values().any(|at| own.saturating_sub(*at) <= span)
    }
}
