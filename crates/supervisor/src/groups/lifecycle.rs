//! The state of a member, and all its transitions.
//!
//! ```text
//! Untouched ---> Claimed ---> Stopping ---> Stopped ---> Claimed
//!                 |  |           ^
//!                 |  '-> Failed -'                        a job of the core restarts it
//!                 '----> UnderRepair, AwaitsDependency    the supervisor does, and it is Claimed again
//! ```

use serde::{Deserialize, Serialize};
use systole_types::Moment;

/// A failure for which the next start job restarts the member, and those that depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberFailure {
    pub at: Moment,
    /// An operator has asked for a restart of all services.
    pub is_requested: bool,
}

/// Where a group stands with one of its services, which it may share with other groups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum MemberState {
    /// An earlier daemon may have left it running.
    #[default]
    Untouched,
    /// A start of the group has reached it.
    Claimed,
    Failed(MemberFailure),
    /// It has failed, and the group runs without it.
    UnderRepair {
        why: String,
        at: Moment,
        retry_at: Moment,
    },
    /// It starts again after a member under repair.
    AwaitsDependency {
        is_stopped: bool,
    },
    /// Its stop is running, has failed or was cancelled. The failure stays, or the next start would take a
    /// hung service for a running one.
    Stopping(Option<MemberFailure>),
    /// It was stopped, or left to another group.
    Stopped,
}

use MemberState::{AwaitsDependency, Claimed, Failed, Stopped, Stopping, UnderRepair, Untouched};

impl MemberState {
    /// Returns whether the member is down while the supervisor, and no job, is in charge of it.
    pub fn is_in_repair(&self) -> bool {
        matches!(self, UnderRepair { .. } | AwaitsDependency { .. })
    }

    /// Returns whether the group has started the service, and still wants it.
    pub fn is_claimed(&self) -> bool {
        !matches!(self, Untouched | Stopping(_) | Stopped)
    }

    /// Returns whether the group has given the service up, or is doing so.
    pub fn is_given_up(&self) -> bool {
        matches!(self, Stopping(_) | Stopped)
    }

    /// Returns whether a stop has succeeded, and no start has followed.
    pub fn is_stopped(&self) -> bool {
        matches!(self, Stopped | AwaitsDependency { is_stopped: true })
    }

    /// Returns the failure that a job must deal with.
    pub fn failure(&self) -> Option<MemberFailure> {
        match *self {
            Failed(failure) | Stopping(Some(failure)) => Some(failure),
            _ => None,
        }
    }

    /// Returns when the member has failed, if it awaits its restart.
    pub fn failed_at(&self) -> Option<Moment> {
        match *self {
            UnderRepair { at, .. } => Some(at),
            _ => Some(self.failure()?.at),
        }
    }

    /// Records that a start has reached the member.
    pub fn begin_start(&mut self) {
        match self {
            Untouched | Stopping(None) | Stopped => *self = Claimed,
            Stopping(Some(failure)) => *self = Failed(*failure),
            AwaitsDependency { is_stopped } => *is_stopped = false,
            Claimed | Failed(_) | UnderRepair { .. } => {}
        }
    }

    /// Records that a stop has reached the member. A repair continues through its own restart.
    pub fn begin_stop(&mut self, is_restart: bool) {
        *self = match *self {
            UnderRepair { .. } | AwaitsDependency { .. } if is_restart => return,
            UnderRepair { at, .. } => Stopping(Some(MemberFailure {
                at,
                is_requested: false,
            })),
            _ => Stopping(self.failure()),
        };
    }

    /// Records that the stop has succeeded.
    pub fn end_stop(&mut self) {
        match self {
            UnderRepair { .. } => {}
            AwaitsDependency { is_stopped } => *is_stopped = true,
            _ => *self = Stopped,
        }
    }

    /// Leaves the member's restart to the next start job.
    pub fn fail(&mut self, failure: MemberFailure) {
        *self = if self.is_given_up() {
            Stopping(Some(failure))
        } else {
            Failed(failure)
        };
    }

    /// Records that no job has to restart the member.
    pub fn forget_failure(&mut self) {
        match self {
            Failed(_) => *self = Claimed,
            Stopping(failure) => *failure = None,
            _ => {}
        }
    }

    /// Lets the supervisor restart a failed member at `retry_at`.
    pub fn begin_repair(&mut self, why: &str, at: Moment, retry_at: Moment) {
        let why = why.to_owned();
        *self = UnderRepair { why, at, retry_at };
    }

    /// Records that a member on which this one depends is under repair.
    pub fn await_dependency(&mut self) {
        if !self.is_in_repair() {
            let is_stopped = self.is_stopped();
            *self = AwaitsDependency { is_stopped };
        }
    }

    /// Records that the repair has worked, or that a job takes the member over.
    pub fn end_repair(&mut self) {
        if self.is_in_repair() {
            *self = if self.is_stopped() { Stopped } else { Claimed };
        }
    }
}
