//! Drives the replicas of one group into the role that the core requests, and reports their state. See the `agent`
//! module for `start` and `stop`.

mod control_loop;
mod output;
pub mod verbs;

use crate::agent::process::ProcessLock;
use crate::task::{Locked, Task};
use crate::work::TaskReport;
use control_loop::ReplicaLoop;
use std::collections::BTreeSet;
use std::sync::Arc;
use systole_config::{Configuration, ResourceGroup};
use systole_types::grant::ReplicaInstruction;
use tokio::sync::mpsc::UnboundedSender;
use verbs::ReplicaScript;

/// The replicas of one group. Clones share their state.
#[derive(Debug, Clone)]
pub struct GroupReplicas(Locked<ReplicasInner>);

#[derive(Debug)]
struct ReplicasInner {
    course: ReplicaLoop,
    /// True once the core has requested a role. No verb runs before that.
    steered: bool,
    /// The number of starts and stops in progress. No other verb runs concurrently with them.
    busy: usize,
    task: Option<Task>,
}

/// A handle to one replica, for the agent that starts and stops it.
#[derive(Debug)]
pub struct ReplicaHandle {
    copies: GroupReplicas,
    place: usize,
}

/// Suspends all other verbs until it is dropped.
#[derive(Debug)]
pub struct VerbGuard<'a>(&'a ReplicaHandle);

impl GroupReplicas {
    /// Returns `None` if the group has no replica.
    pub fn of(
        group: &ResourceGroup,
        configuration: &Configuration,
        reports: &UnboundedSender<TaskReport>,
    ) -> Option<GroupReplicas> {
        let scripts: Vec<_> = ReplicaScript::of(group, configuration).map(|verbs| (verbs, false)).collect();
        if scripts.is_empty() {
            return None;
        }
        let label =
            systole_config::labels(&configuration.groups).remove(&group.key).unwrap_or_else(|| group.key.clone());
        let turn = ProcessLock::default();
        let reports = reports.clone();
        let key = group.key.clone();
        let course = ReplicaLoop {
            group: group.id,
            key,
            label,
            scripts,
            steer: ReplicaInstruction::default(),
            turn,
            verb_failed: Arc::default(),
            aside: Locked::new(BTreeSet::new()),
            reports,
        };
        Some(GroupReplicas(Locked::new(ReplicasInner { course, steered: false, busy: 0, task: None })))
    }

    /// Returns the handle for a resource, named as in haresources.
    pub fn handle(&self, word: &str) -> Option<ReplicaHandle> {
        let place = self.0.lock().course.scripts.iter().position(|(verbs, _)| verbs.word == word)?;
        Some(ReplicaHandle { copies: self.clone(), place })
    }

    /// Applies the role that the core requests.
    pub fn steer(&self, steer: ReplicaInstruction) {
        {
            let inner = &mut *self.0.lock();
            // Only `keep_primary` has changed, which must not interrupt a verb.
            if inner.steered && (inner.course.steer.serial, inner.course.steer.role) == (steer.serial, steer.role) {
                inner.course.steer = steer;
                return;
            }
        }
        self.change(|inner| (inner.course.steer, inner.steered) = (steer, true));
    }

    /// Stops running verbs after the heart process has exited, because the requested role may be out of date.
    pub fn suspend(&self) {
        self.change(|inner| inner.steered = false);
    }

    /// Applies a change, kills the running verb and restarts the control loop.
    fn change(&self, change: impl FnOnce(&mut ReplicasInner)) {
        let inner = &mut *self.0.lock();
        change(inner);
        inner.task = (inner.steered && inner.busy == 0).then(|| Task::spawn(inner.course.clone().follow()));
    }
}

impl ReplicaHandle {
    /// Waits until no other verb runs.
    pub async fn hold(&self) -> VerbGuard<'_> {
        self.copies.change(|inner| inner.busy += 1);
        let busy = VerbGuard(self);
        let turn = self.copies.0.lock().course.turn.clone();
        turn.wait().await;
        busy
    }

    /// Waits until a verb fails on the primary. That is the first sign of a crash, which only a status check can
    /// confirm.
    pub async fn verb_failed(&self) {
        let failed = Arc::clone(&self.copies.0.lock().course.verb_failed);
        failed.notified().await;
    }

    /// Whether stopping this primary would keep the peer from catching up, and so from taking over.
    pub fn is_needed_by_peer(&self) -> bool {
        let inner = self.copies.0.lock();
        inner.steered && inner.course.steer.keep_primary && inner.course.scripts[self.place].1
    }

    /// Records whether this node is the primary, as learnt from a start, stop or status check.
    pub fn set_primary(&self, writes: bool) {
        if self.copies.0.lock().course.scripts[self.place].1 != writes {
            self.copies.change(|inner| inner.course.scripts[self.place].1 = writes);
        }
    }
}

impl Drop for VerbGuard<'_> {
    fn drop(&mut self) {
        // This also runs while the runtime shuts down, when no task can be spawned.
        if tokio::runtime::Handle::try_current().is_ok() {
            self.0.copies.change(|inner| inner.busy -= 1);
        }
    }
}
