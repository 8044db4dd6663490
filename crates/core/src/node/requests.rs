//! The state of operator requests that are in progress.

use crate::node::maintenance::MaintenanceState;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::input::RequestId;
use systole_types::names::{NodeName, Sequence};
use systole_types::overrides::Override;
use systole_types::settings::ClusterSettings;
use systole_types::switchover::{MoveReport, MoveStage};
use systole_types::time::Moment;

/// A move request times out after this long without any start or stop of its groups.
pub(crate) const MOVE_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct OperatorRequests {
    pub(super) pending: Vec<PendingMove>,
    /// A planned restart that waits for the peers' confirmation.
    pub(crate) restart: Option<PendingRestart>,
    #[serde(default)]
    pub(crate) maintenance: Option<PendingMaintenance>,
    #[serde(default)]
    pub(super) overrides: Vec<PendingOverride>,
}

impl OperatorRequests {
    /// Returns whether a command waits for the group with this index.
    pub(super) fn concern(&self, index: usize) -> bool {
        let mut moved = self.pending.iter().flat_map(|request| &request.groups);
        let mut overrides = self.overrides.iter();
        moved.any(|(group, _)| *group == index)
            || overrides.any(|request| request.goal.group() == Some(index))
    }

    /// Returns whether a command that will report success still waits for the group to run here.
    pub(crate) fn await_here(&self, index: usize) -> bool {
        self.pending.iter().any(|request| {
            request.direction == MoveDirection::Here
                && request.groups.iter().any(|(group, _)| *group == index)
                && request.failure_of(index).is_none()
        })
    }

    /// Replaces the index of each group.
    pub(super) fn renumber(&mut self, new_index: impl Fn(usize) -> usize) {
        for request in &mut self.pending {
            for (index, _) in &mut request.groups {
                *index = new_index(*index);
            }
            for (index, _) in &mut request.failures {
                *index = new_index(*index);
            }
        }
        for request in &mut self.overrides {
            if let OverrideGoal::Stopped(index)
            | OverrideGoal::Started(index)
            | OverrideGoal::Restarted(index) = &mut request.goal
            {
                *index = new_index(*index);
            }
        }
    }

    /// Records in every request for the group that its move has not succeeded.
    pub(crate) fn fail_move(&mut self, index: usize, failure: &MoveFailure) {
        for request in &mut self.pending {
            if request.groups.iter().any(|(group, _)| *group == index)
                && request.failure_of(index).is_none()
            {
                request.failures.push((index, failure.clone()));
            }
        }
    }
}

/// A move request that is in progress.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PendingMove {
    pub(crate) id: RequestId,
    pub(crate) direction: MoveDirection,
    /// The index of each group to move, and its start counter (epoch) when the request arrived.
    pub(crate) groups: Vec<(usize, u64)>,
    pub(crate) deadline: Moment,
    /// The last time that any of the groups was starting or stopping. That extends the deadline, as
    /// jobs have their own timeouts.
    #[serde(default)]
    pub(super) worked_on: Moment,
    /// The groups whose move has ended without success. The others go on.
    #[serde(default)]
    pub(super) failures: Vec<(usize, MoveFailure)>,
}

/// The end of a move that did not succeed, with its cause.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum MoveFailure {
    /// Nothing was stopped.
    Refused(String),
    /// The source had stopped the group.
    Failed(String),
}

impl MoveFailure {
    pub(crate) fn of(report: &MoveReport) -> Option<MoveFailure> {
        match report.stage {
            MoveStage::Refused => Some(Self::Refused(report.detail.clone())),
            MoveStage::Failed => Some(Self::Failed(report.detail.clone())),
            _ => None,
        }
    }
}

impl PendingMove {
    pub(super) fn failure_of(&self, index: usize) -> Option<&MoveFailure> {
        self.failures
            .iter()
            .find(|(group, _)| *group == index)
            .map(|(_, failure)| failure)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MoveDirection {
    Away,
    Here,
}

/// A maintenance request that waits for the peers' confirmation.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PendingMaintenance {
    pub(crate) id: RequestId,
    /// The number of the maintenance record to be confirmed.
    pub(crate) number: u64,
    pub(crate) requested_at: Moment,
    /// The peers that were alive at the request. Each must confirm, even if it goes silent.
    pub(super) live_peers: Vec<NodeName>,
    /// The state to restore if a peer does not confirm.
    pub(crate) before: MaintenanceState,
}

/// A restart request that waits for the peers' confirmation.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PendingRestart {
    pub(crate) id: RequestId,
    pub(crate) within: Duration,
    pub(crate) requested_at: Moment,
    /// The peers that were alive at the request. Each must confirm, even if it goes silent.
    pub(super) live_peers: Vec<NodeName>,
    /// The first heartbeat that announced the restart, and its time. The address lifetime counts
    /// from sending it, the peers' wait from receiving it, so the addresses expire first.
    pub(crate) announced: Option<(Sequence, Moment)>,
}

/// A `systole drain` or `systole group` command that is in progress.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PendingOverride {
    pub(super) id: RequestId,
    pub(super) goal: OverrideGoal,
    pub(super) requested_at: Moment,
    /// The last time that the group was starting or stopping.
    pub(super) worked_on: Moment,
}

/// The state that a command waits for. A number is the index of a group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum OverrideGoal {
    Drained { node: NodeName, on: bool },
    Stopped(usize),
    Started(usize),
    Restarted(usize),
}

impl OverrideGoal {
    pub(super) fn group(&self) -> Option<usize> {
        match *self {
            Self::Drained { .. } => None,
            Self::Stopped(index) | Self::Started(index) | Self::Restarted(index) => Some(index),
        }
    }

    /// Returns the override that the command changes, and whether it sets it.
    pub(super) fn change(&self, settings: &ClusterSettings) -> Option<(Override, bool)> {
        match self {
            Self::Drained { node, on } => Some((Override::Drain(node.clone()), *on)),
            Self::Stopped(index) => Some((Override::Stop(settings.groups[*index].id), true)),
            Self::Started(index) => Some((Override::Stop(settings.groups[*index].id), false)),
            Self::Restarted(_) => None,
        }
    }
}
