//! Gives the control socket access to the supervisor's record of configuration changes.

use super::context::ExecutorContext;
use std::collections::BTreeSet;
use std::sync::Arc;
use systole_drivers::task::now;
use systole_protocol::changes::ChangeGoal;
use systole_supervisor::groups::{ChangeState, OpenChange};
use systole_types::{GroupId, NodeName};

/// Why a change has failed on this node.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error("the change of {label} failed on {node}: {why}")]
    Resource {
        label: String,
        node: NodeName,
        why: String,
    },
    #[error("the change of {label} failed on {node}: a `check=` does not pass: {why}")]
    Check {
        label: String,
        node: NodeName,
        why: String,
    },
    #[error("{label} failed on {node}: {why}")]
    Group {
        label: String,
        node: NodeName,
        why: String,
    },
}

/// A handle to the changes of this node. It answers from memory, because a full `/run` takes no files.
#[derive(Debug, Clone)]
pub struct ChangeTracker(pub(super) Arc<ExecutorContext>);

impl ChangeTracker {
    /// Waits until the last change has reached `goal` on the node `me`.
    ///
    /// # Errors
    /// The change has failed here.
    pub async fn reach(&self, goal: ChangeGoal, me: &NodeName) -> Result<(), ChangeError> {
        // All tasks run on one thread, so no input can come between the question and the wait.
        while !self.has_reached(goal, me)? {
            self.0.progressed.notified().await;
        }
        Ok(())
    }

    fn has_reached(&self, goal: ChangeGoal, me: &NodeName) -> Result<bool, ChangeError> {
        let supervisor = self.0.supervisor.lock();
        let (open, tolerated) = match goal {
            ChangeGoal::Proven(tolerated) => (supervisor.open_changes(now()), Some(tolerated)),
            ChangeGoal::Removed => (supervisor.open_removals(now()), None),
        };

        let mut is_reached = true;
        for OpenChange {
            label,
            state,
            is_retry,
        } in open
        {
            if is_retry && tolerated.is_some_and(|it| it.retries) {
                continue;
            }
            let node = me.clone();
            match state {
                ChangeState::Undecided => is_reached = false,
                ChangeState::CheckFailed(_) if tolerated.is_some_and(|it| it.failing_checks) => {}
                ChangeState::CheckFailed(why) => {
                    return Err(ChangeError::Check { label, node, why });
                }
                ChangeState::ResourceFailed(why) => {
                    return Err(ChangeError::Resource { label, node, why });
                }
                ChangeState::GroupFailed(why) => {
                    return Err(ChangeError::Group { label, node, why });
                }
            }
        }
        Ok(is_reached)
    }

    /// Returns the groups whose last change has failed.
    pub fn failed(&self) -> BTreeSet<GroupId> {
        self.0.supervisor.lock().failed_changes()
    }

    /// Leaves the resources with these words running, if the next configuration lacks them.
    pub fn release(&self, words: BTreeSet<String>) {
        self.0.supervise(|supervisor| supervisor.release(words));
    }
}
