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
    control_loop: ReplicaLoop,
    /// True once the core has requested a replica role. The control loop runs no script action before that.
    instructed: bool,
    /// The number of starts and stops in progress. No other replica script action runs concurrently with them.
    busy: usize,
    task: Option<Task>,
}

/// A handle to one replica, for the agent that starts and stops it.
#[derive(Debug)]
pub struct ReplicaHandle {
    replicas: GroupReplicas,
    index: usize,
}

/// A guard for a start or stop, which suspends all other replica script actions until it is dropped.
#[derive(Debug)]
pub struct VerbGuard<'a>(&'a ReplicaHandle);

impl GroupReplicas {
    /// Returns `None` if the group has no replica.
    pub fn of(
        group: &ResourceGroup,
        configuration: &Configuration,
        reports: &UnboundedSender<TaskReport>,
    ) -> Option<GroupReplicas> {
        let scripts: Vec<_> = ReplicaScript::of(group, configuration).map(|script| (script, false)).collect();
        if scripts.is_empty() {
            return None;
        }
        let label =
            systole_config::labels(&configuration.groups).remove(&group.key).unwrap_or_else(|| group.key.clone());
        let process_lock = ProcessLock::default();
        let reports = reports.clone();
        let key = group.key.clone();
        let control_loop = ReplicaLoop {
            group: group.id,
            key,
            label,
            scripts,
            instruction: ReplicaInstruction::default(),
            process_lock,
            verb_failed: Arc::default(),
            diverged: Locked::new(BTreeSet::new()),
            reports,
        };
        Some(GroupReplicas(Locked::new(ReplicasInner { control_loop, instructed: false, busy: 0, task: None })))
    }

    /// Returns the handle for a resource, named as in haresources.
    pub fn handle(&self, resource: &str) -> Option<ReplicaHandle> {
        let index = self.0.lock().control_loop.scripts.iter().position(|(script, _)| script.resource == resource)?;
        Some(ReplicaHandle { replicas: self.clone(), index })
    }

    /// Applies the role that the core requests.
    pub fn instruct(&self, instruction: ReplicaInstruction) {
        {
            let inner = &mut *self.0.lock();
            // If at most `keep_primary` has changed, do not interrupt the running script action.
            if inner.instructed
                && (inner.control_loop.instruction.serial, inner.control_loop.instruction.role)
                    == (instruction.serial, instruction.role)
            {
                inner.control_loop.instruction = instruction;
                return;
            }
        }
        self.change(|inner| (inner.control_loop.instruction, inner.instructed) = (instruction, true));
    }

    /// Stops calling the replica scripts after the heart process has exited, because the role that it requested may be
    /// out of date.
    pub fn suspend(&self) {
        self.change(|inner| inner.instructed = false);
    }

    /// Applies a change, kills the running script action and restarts the control loop.
    fn change(&self, change: impl FnOnce(&mut ReplicasInner)) {
        let inner = &mut *self.0.lock();
        change(inner);
        inner.task = (inner.instructed && inner.busy == 0).then(|| Task::spawn(inner.control_loop.clone().follow()));
    }
}

impl ReplicaHandle {
    /// Suspends the replica control loop until the guard is dropped, and waits for its running script action to end.
    pub async fn hold(&self) -> VerbGuard<'_> {
        self.replicas.change(|inner| inner.busy += 1);
        let busy = VerbGuard(self);
        let process_lock = self.replicas.0.lock().control_loop.process_lock.clone();
        process_lock.wait().await;
        busy
    }

    /// Waits until a replica script action fails on the primary. That may mean a crash, which only a status check can
    /// confirm.
    pub async fn verb_failed(&self) {
        let failed = Arc::clone(&self.replicas.0.lock().control_loop.verb_failed);
        failed.notified().await;
    }

    /// Whether stopping this primary would keep the peer from catching up, and so from taking over.
    pub fn is_needed_by_peer(&self) -> bool {
        let inner = self.replicas.0.lock();
        inner.instructed && inner.control_loop.instruction.keep_primary && inner.control_loop.scripts[self.index].1
    }

    /// Records whether this node is the primary, as learnt from a start, stop or status check.
    pub fn set_primary(&self, is_primary: bool) {
        if self.replicas.0.lock().control_loop.scripts[self.index].1 != is_primary {
            self.replicas.change(|inner| inner.control_loop.scripts[self.index].1 = is_primary);
        }
    }
}

impl Drop for VerbGuard<'_> {
    fn drop(&mut self) {
        // This also runs while the runtime shuts down, when no task can be spawned.
        if tokio::runtime::Handle::try_current().is_ok() {
            self.0.replicas.change(|inner| inner.busy -= 1);
        }
    }
}
