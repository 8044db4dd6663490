//! Checks operators' commands: a status request is answered at once (L10), and a refused command
//! has no later effect (S7).

use super::Invariant;
use crate::world::SimWorld;
use std::collections::BTreeSet;
use systole_types::{ClusterRequest, ClusterResponse, GroupId, GroupSelection, Input, RequestId};

impl SimWorld {
    /// The first request ID that the invariant checker uses, far above the IDs of simulated
    /// operators' commands.
    pub(crate) const FIRST_ORACLE_REQUEST: u64 = 1 << 40;

    /// Requests the status of a running node, which must respond at once (L10).
    pub(crate) fn request_status(&mut self, index: usize) {
        let node = &self.nodes[index];
        if node.legacy || !node.runs() {
            return;
        }
        let id = SimWorld::FIRST_ORACLE_REQUEST + self.oracle.statuses;
        self.oracle.statuses += 1;
        let before = self.oracle.answered;
        self.input(
            index,
            Input::Requested {
                id: RequestId(id),
                request: ClusterRequest::Status,
            },
        );
        self.check_responded(index, before);
    }

    /// Checks that the node has responded. `before` is the count of responses before the request.
    pub(super) fn check_responded(&mut self, index: usize, before: u64) {
        self.oracle.applied.count(Invariant::L10);
        if self.nodes[index].runs() && self.oracle.answered == before {
            let what = format!(
                "{} does not respond to a status request",
                self.nodes[index].name
            );
            self.oracle.violate(Invariant::L10, self.now, what);
        }
    }

    /// Records an operator's command.
    pub(crate) fn note_command(&mut self, index: usize, id: RequestId, request: &ClusterRequest) {
        if matches!(request, ClusterRequest::EndMaintenance) {
            self.oracle.maintenance_ended = Some((index, self.now));
        }
        match request {
            ClusterRequest::Force(request) => {
                return self.note_command(index, id, &request.clone().into());
            }
            ClusterRequest::Evacuate => {
                return self.note_command(
                    index,
                    id,
                    &ClusterRequest::Standby {
                        which: GroupSelection::All,
                    },
                );
            }
            _ => {}
        }

        self.note_move(index, id, request);
        if matches!(
            request,
            ClusterRequest::TakeoverNow | ClusterRequest::AcceptLoss
        ) {
            self.begin_forced_takeover(index, id);
        }
        let node = &self.nodes[index];
        let me = Some(&node.name);
        let groups = node.settings.groups.iter().enumerate();
        let here: BTreeSet<usize> = match request {
            ClusterRequest::TakeoverNow | ClusterRequest::AcceptLoss => {
                groups.map(|(i, _)| i).collect()
            }
            ClusterRequest::Takeover { which } => groups
                .filter(|(_, g)| selects(*which, g.home() == me))
                .map(|(i, _)| i)
                .collect(),
            ClusterRequest::Move { group, node } if Some(node) == me => groups
                .filter(|(_, g)| g.key == *group)
                .map(|(i, _)| i)
                .collect(),
            _ => return,
        };
        let observed = &mut self.oracle.observations[index];
        observed.refused.retain(|group| !here.contains(group));
        // An operator may retry a group that has failed on this node.
        observed.failed.retain(|group, _| !here.contains(group));
        observed.asked.insert(id.0, here);
    }

    /// Records a node's response to a command.
    pub(crate) fn check_answer(&mut self, index: usize, id: RequestId, answer: &ClusterResponse) {
        match answer {
            ClusterResponse::Status(_) => self.oracle.answered += 1,
            ClusterResponse::Refused { why } | ClusterResponse::Undone { why } => {
                self.trace(|w| format!("{}: refuses the command: {why}", w.nodes[index].name))
            }
            ClusterResponse::Done { .. } => {}
        }
        self.check_move_answer(index, id, answer);
        self.note_moved(index, id, answer);
        self.end_forced_takeover(index, id);
        let resources = &self.nodes[index].resources;
        let observed = &mut self.oracle.observations[index];
        let Some(groups) = observed.asked.remove(&id.0) else {
            return;
        };
        let waits = |group: &usize| observed.asked.values().any(|groups| groups.contains(group));
        if matches!(
            answer,
            ClusterResponse::Refused { .. } | ClusterResponse::Undone { .. }
        ) {
            let gone: Vec<usize> = groups
                .into_iter()
                .filter(|g| !waits(g) && !resources[*g].holds)
                .collect();
            observed.refused.extend(gone);
        }
    }

    /// Returns whether an operator has requested the group on node `index` although it failed to
    /// stop on `other`. Such a request confirms that no part of the group still runs on `other`.
    pub(crate) fn apply_operator_confirmation(
        &mut self,
        index: usize,
        other: usize,
        group: usize,
    ) -> bool {
        let id = self.plan.groups()[group].id;
        let asked = self.oracle.observations[index]
            .asked
            .values()
            .any(|groups| groups.contains(&group));
        asked && self.oracle.vouches(index, other, id)
    }

    /// Checks that a node does not request a handover for a command that it refused.
    pub(super) fn check_handover_request(&mut self, index: usize, group: usize, id: GroupId) {
        if self.oracle.observations[index].refused.contains(&group) {
            let what = format!(
                "{} requests {id} although it refused the operator's command",
                self.nodes[index].name
            );
            self.oracle.violate(Invariant::S7, self.now, what);
        }
    }
}

/// Does `which` select a group? `home` says whether this node is the group's home.
pub(super) fn selects(which: GroupSelection, home: bool) -> bool {
    match which {
        GroupSelection::All => true,
        GroupSelection::Local => home,
        GroupSelection::Foreign | GroupSelection::Failback => !home,
    }
}
