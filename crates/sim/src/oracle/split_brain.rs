//! Checks S2: a split brain ends as soon as the two nodes receive each other's heartbeats.

use super::{Invariant, InvariantOracle};
use crate::run::nanos;
use systole_types::GroupId;

/// Once two nodes in a split brain can communicate, one of them must begin to stop the group within
/// this time.
const RESOLUTION_NS: u64 = 500_000_000;
/// The limit while the winner's raised epoch is on its way. On a serial link, that heartbeat and the
/// acknowledgement that allowed it each wait behind another.
const CONTESTED_RESOLUTION_NS: u64 = 1_500_000_000;

/// A node that really has a group's address, whatever its daemon believes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ActiveNode {
    pub(crate) node: usize,
    /// True if the node is already stopping the group, or cannot stop it at the moment.
    pub(crate) excused: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ObservedSplitBrain {
    nodes: (usize, usize),
    since: u64,
    connected_at: Option<u64>,
}

impl InvariantOracle {
    /// Returns whether another host has recently sent heartbeats in this node's name. Peers can
    /// then trust neither sender.
    pub(super) fn is_cloned(&self, node: usize, now: u64) -> bool {
        let dead = nanos(self.timing.deadtime());
        self.cloned_at[node].is_some_and(|at| now - at <= 2 * dead)
    }

    /// Records that a clone of the node has sent a heartbeat.
    pub(crate) fn note_clone(&mut self, node: usize, now: u64) {
        self.cloned_at[node] = Some(now);
        self.observations[node].seemed_restarted_at = Some(now);
    }

    /// Returns whether `from` has sent a higher epoch than `to` has received. Until it arrives, `to`
    /// cannot know that it has lost the group.
    fn is_epoch_in_transit(&self, group: GroupId, from: usize, to: usize) -> bool {
        let sent = self.claims[from].own_claim(group);
        let received = self.claims[to].peer_claim(from, group);
        sent.zip(received)
            .is_some_and(|(sent, received)| sent.epoch > received.epoch)
    }

    /// Records that two nodes hold a group. `apart` means that they may be unable to communicate.
    pub(crate) fn doubled(
        &mut self,
        (group, id): (usize, GroupId),
        one: &ActiveNode,
        other: &ActiveNode,
        apart: bool,
        now: u64,
    ) {
        let nodes = (one.node, other.node);
        let fresh = ObservedSplitBrain {
            nodes,
            since: now,
            connected_at: None,
        };
        let mut split_brain = self.doubled[group]
            .filter(|d| d.nodes == nodes)
            .unwrap_or(fresh);
        let cloned = |node: usize| self.is_cloned(node, now);
        if apart || one.excused || other.excused || cloned(nodes.0) || cloned(nodes.1) {
            split_brain = fresh;
        }
        // A restarted peer is trusted only once no message from before its restart has arrived for
        // two heartbeat intervals.
        let trust_delay = 2 * nanos(self.timing.keepalive());
        let trusted = |to: usize, from: usize| {
            self.incarnation_heard_for(to, from)
                .is_some_and(|span| span > trust_delay)
        };
        let received = |to: usize, from: usize| {
            self.last_heard(to, from)
                .is_some_and(|at| at > split_brain.since)
                && trusted(to, from)
        };
        if received(nodes.0, nodes.1) && received(nodes.1, nodes.0) {
            self.applied
                .count_if(Invariant::S2, split_brain.connected_at.is_none());
            let connected_at = *split_brain.connected_at.get_or_insert(now);
            let limit = if self.is_epoch_in_transit(id, nodes.0, nodes.1)
                || self.is_epoch_in_transit(id, nodes.1, nodes.0)
            {
                CONTESTED_RESOLUTION_NS
            } else {
                RESOLUTION_NS
            };
            if now - connected_at > limit {
                let what = format!(
                    "group {group} stays in split brain although both nodes receive each other's heartbeats"
                );
                self.violate(Invariant::S2, now, what);
            }
        }
        self.doubled[group] = Some(split_brain);
    }

    /// Records that at most one node holds a group.
    pub(crate) fn single(&mut self, group: usize) {
        self.doubled[group] = None;
    }
}
