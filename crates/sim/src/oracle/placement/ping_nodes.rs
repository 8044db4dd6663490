//! Checks invariant W2: ping results move a group only to a node that reaches a ping node which the
//! active node cannot. The core's own tests check that such a move does happen.

use crate::oracle::Invariant;
use crate::run::nanos;
use crate::world::SimWorld;
use systole_types::GroupId;

impl SimWorld {
    /// Records a reply from a ping node.
    pub(crate) fn note_pinged(&mut self, index: usize, host: usize) {
        let own = self.nodes[index].own_time(self.now);
        self.oracle.observations[index].pinged.insert(host, own);
    }

    /// Checks a handover to `other` because of ping nodes.
    pub(crate) fn check_reach(&mut self, index: usize, group: GroupId, other: usize) {
        let settings = &self.nodes[index].settings;
        let deadtime = nanos(settings.timing.deadtime());
        let deadping = nanos(settings.deadping);
        // A node cannot know that it was frozen until it receives a message sent after the freeze.
        let sent_at = self.oracle.last_received_sent_at(index, other);
        if self.nodes[index]
            .thawed_at
            .is_some_and(|at| sent_at.is_none_or(|sent_at| at >= sent_at))
        {
            return;
        }
        // The peer has restarted since its last heartbeat, so the record of which ping nodes it
        // reached is gone.
        if sent_at.is_some_and(|sent_at| sent_at < self.nodes[other].booted_at) {
            return;
        }
        self.oracle.applied.count(Invariant::W2);
        // Use each node's own running time, because a stalled node sends no pings.
        let since = |node: usize, at: u64| self.nodes[node].own_time(self.now).saturating_sub(at);
        let answered =
            |node: usize, host: usize| self.oracle.observations[node].pinged.get(&host).copied();
        let lacks = |host: usize| {
            answered(index, host).is_none_or(|at| since(index, at) >= deadping / 100 * 97)
        };
        // Be generous about which ping nodes the peer reaches: a long stall restarts its ping
        // timeouts, and its last heartbeat may be almost `deadtime` old.
        let woke = self.oracle.claims[other].woke().unwrap_or(0);
        let has = |host: usize| {
            answered(other, host)
                .is_some_and(|at| since(other, at.max(woke)) <= deadping + 2 * deadtime)
        };
        if !(0..self.hosts.len()).any(|host| lacks(host) && has(host)) {
            let name = &self.nodes[index].name;
            let other = &self.nodes[other].name;
            let what = format!(
                "{name} hands {group} over, but reaches every ping node that {other} reaches"
            );
            self.oracle.violate(Invariant::W2, self.now, what);
        }
    }

    /// Returns whether any ping node has answered node `index` within the last `span`, not counting
    /// the node's stalls.
    pub(crate) fn pinged_within(&self, index: usize, span: u64) -> bool {
        let own = self.nodes[index].own_time(self.now);
        self.oracle.observations[index]
            .pinged
            .values()
            .any(|at| own.saturating_sub(*at) <= span)
    }
}
