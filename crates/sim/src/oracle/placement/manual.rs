//! Tracks operators' moves for the failback invariant S10: a moved group stays where it is until
//! its home node has failed and returned, regardless of earlier crashes. See claims.rs for the
//! check of a failback.

use crate::oracle::commands::selects;
use crate::world::SimWorld;
use std::collections::BTreeSet;
use systole_types::api::output::GroupChange;
use systole_types::{
    ClusterRequest, ClusterResponse, Event, GroupCause, GroupId, RequestId, StartCause, StopCause,
};

/// The node to which an operator moved a group, and from when that holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ManualPlacement {
    node: usize,
    at: u64,
}

/// The groups that a pending command is meant to move, and when it was given.
#[derive(Debug, Clone)]
pub(crate) struct RequestedMove {
    pub(super) groups: BTreeSet<usize>,
    at: u64,
}

impl SimWorld {
    /// Records the groups that an operator's command is meant to move.
    pub(crate) fn note_move(&mut self, index: usize, id: RequestId, request: &ClusterRequest) {
        let node = &self.nodes[index];
        let is_meant = |group: usize| match (request, &node.settings.groups[group]) {
            (ClusterRequest::Standby { which }, g) => {
                node.resources[group].holds && selects(*which, g.home() == Some(&node.name))
            }
            (ClusterRequest::TakeoverNow | ClusterRequest::AcceptLoss, _) => true,
            (ClusterRequest::Takeover { which }, g) => {
                selects(*which, g.home() == Some(&node.name))
            }
            (
                ClusterRequest::Move {
                    group: key,
                    node: to,
                },
                g,
            ) => g.key == *key && (*to == node.name || node.resources[group].holds),
            _ => false,
        };
        let groups: BTreeSet<usize> = (0..node.resources.len())
            .filter(|group| is_meant(*group))
            .collect();
        let request = RequestedMove {
            groups,
            at: self.now,
        };
        self.oracle.observations[index].moves.insert(id.0, request);
    }

    /// Records whether a group stops for an operator, which replaces any earlier move.
    pub(crate) fn note_stop_cause(&mut self, index: usize, id: GroupId, cause: StopCause) {
        if cause != StopCause::Operator {
            self.oracle.stopped_by_operator.remove(&id);
            return;
        }
        self.oracle.stopped_by_operator.insert(id);

        let Some(group) = self.plan.groups().iter().position(|g| g.id == id) else {
            return;
        };
        self.oracle.placed.remove(&group);
        // The command that brought the group here may still wait for other groups.
        let held_since = self.nodes[index].resources[group].held_since;
        for observed in &mut self.oracle.observations {
            for request in observed.moves.values_mut() {
                if request.at < held_since {
                    request.groups.remove(&group);
                }
            }
        }
    }

    /// Records the events after which a running node looks as if it had failed.
    pub(crate) fn note_presence(&mut self, index: usize, event: &Event) {
        let observed = &mut self.oracle.observations[index];
        match event {
            Event::PeerState { node, .. } => {
                observed.alive_since.entry(node.clone()).or_insert(self.now);
            }
            Event::PeerDead { node, .. } | Event::PeerLeft { node } => {
                observed.alive_since.remove(node);
            }
            Event::GenerationRaised { .. } => observed.seemed_restarted_at = Some(self.now),
            _ => {}
        }
    }

    /// Records whether a starting group was handed over by a peer, and whether that was a
    /// switchover.
    pub(crate) fn note_handover(&mut self, event: &Event) {
        let Event::Group {
            group,
            change: GroupChange::Acquiring,
            cause,
            ..
        } = event
        else {
            return;
        };
        let Some(group) = self.plan.groups().iter().position(|g| g.id == *group) else {
            return;
        };
        // With more than two nodes, forget the operator's move. A group started while its home node
        // cannot hear one peer may fail back, although the home node never failed.
        if self.nodes.len() > 2 {
            self.oracle.placed.remove(&group);
        }
        if let Some(GroupCause::Start(cause)) = cause
            && cause.is_release()
        {
            self.oracle
                .handed_over
                .insert(group, *cause == StartCause::Switchover);
        } else {
            self.oracle.handed_over.remove(&group);
        }
    }

    /// Records where the groups run when a move is reported as done.
    pub(crate) fn note_moved(&mut self, index: usize, id: RequestId, answer: &ClusterResponse) {
        let Some(request) = self.oracle.observations[index].moves.remove(&id.0) else {
            return;
        };
        if !matches!(answer, ClusterResponse::Done { .. }) {
            return;
        }
        for group in request.groups {
            let mut active_nodes =
                (0..self.nodes.len()).filter(|node| self.nodes[*node].resources[group].holds);
            // Count the group as moved by the operator only if its new node knows of the command.
            // It does not if the move failed and it started the group for another reason.
            let pair = self.nodes.len() == 2;
            let id = self.plan.groups()[group].id;
            let is_obeyed = pair && self.oracle.stopped_by_operator.contains(&id);
            let sent = |node: usize| {
                pair && node == index
                    || self
                        .oracle
                        .handed_over
                        .get(&group)
                        .is_some_and(|planned| is_obeyed || *planned)
            };
            if let (Some(node), None) = (
                active_nodes.next().filter(|node| sent(*node)),
                active_nodes.next(),
            ) {
                // With more than two nodes, use the time at which the group started, because other
                // groups may have delayed the command's response.
                let at = if pair {
                    self.now
                } else {
                    self.nodes[node].resources[group].held_since
                };
                // The home node may have failed while the command was running.
                let at = at.min(request.at);
                self.oracle
                    .placed
                    .insert(group, ManualPlacement { node, at });
            }
        }
    }

    /// Did an operator move the group to this node, and has its home node been up ever since?
    pub(crate) fn is_placed_by_hand(&self, index: usize, group: usize, home: usize) -> bool {
        let Some(ManualPlacement { node, at }) = self.oracle.placed.get(&group).copied() else {
            return false;
        };
        let was_there = |node: usize| self.nodes[node].booted_at < at;
        node == index
            && was_there(index)
            && was_there(home)
            && !self.seems_to_have_failed(home, index, at)
    }

    /// Returns whether a group that an operator has moved may fail back, although its home node has
    /// kept running.
    pub(crate) fn has_home_seemed_down(&self, group: usize) -> bool {
        let name = self.plan.groups()[group].home();
        let home = self.nodes.iter().position(|node| Some(&node.name) == name);
        let (Some(home), Some(placed)) = (home, self.oracle.placed.get(&group)) else {
            return false;
        };
        placed.node != home
            && self.nodes[placed.node].resources[group].holds
            && self.nodes[home].booted_at < placed.at
            && self.seems_to_have_failed(home, placed.node, placed.at)
    }

    /// Returns whether the node `observer` cannot know that `home` has been running since `since`.
    /// It has missed that node's heartbeats, or may have received a new generation in its name.
    fn seems_to_have_failed(&self, home: usize, observer: usize, since: u64) -> bool {
        let oracle = &self.oracle;
        let name = &self.nodes[home].name;
        let alive_since = oracle.observations[observer].alive_since.get(name);
        alive_since.is_none_or(|at| *at >= since)
            || oracle.observations[home].seemed_restarted_at >= Some(since)
            || oracle.forged_at[observer] >= Some(since)
    }
}
