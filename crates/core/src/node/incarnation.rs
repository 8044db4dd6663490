//! The current incarnation of this node, that is, this run of the daemon: its identity and
//! lifecycle state.

pub(crate) mod initial_sequence;

use serde::{Deserialize, Serialize};
use systole_types::NodeIdentity;
use systole_types::message::NodeState;
use systole_types::time::Moment;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LocalIncarnation {
    pub(crate) identity: NodeIdentity,
    pub(crate) started: Moment,
    pub(crate) state: NodeState,
    /// This node's generation (start counter) was raised while running. Each new hands (worker)
    /// process is asked to persist it, as the previous one may have died first.
    pub(crate) generation_raised: bool,
    pub(crate) stage: LifecycleStage,
    /// The time at which the shutdown was requested.
    #[serde(default)]
    pub(crate) shutdown_requested_at: Moment,
    pub(crate) hands: HandsState,
}

/// The lifecycle stage of the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LifecycleStage {
    Running,
    /// The daemon is releasing its groups before it shuts down.
    Leaving,
    /// The shutdown notice was sent. The process exits at `until`.
    Lingering {
        until: Moment,
    },
    Ended,
}

/// The state of the hands process, which executes the jobs.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct HandsState {
    /// Whether the process is running. Without it, no resource can be started or stopped.
    pub(crate) up: bool,
    pub(crate) next_job: u64,
}

impl LocalIncarnation {
    pub(crate) fn starting(identity: NodeIdentity, now: Moment) -> LocalIncarnation {
        let state = NodeState::Up;
        let stage = LifecycleStage::Running;
        LocalIncarnation {
            identity,
            started: now,
            state,
            generation_raised: false,
            stage,
            shutdown_requested_at: now,
            hands: HandsState::default(),
        }
    }

    pub(crate) fn is_leaving(&self) -> bool {
        matches!(
            self.stage,
            LifecycleStage::Leaving | LifecycleStage::Lingering { .. }
        )
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.stage == LifecycleStage::Ended
    }
}
