//! Runs the periodic checks that the observer asks for, and cancels those that it no longer wants.

use super::{Readiness, compose, names};
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use systole_drivers::task::Task;
use systole_observer::schedule::{CheckId, CheckWork, GroupActivity, Occasion};
use systole_types::{ClusterStatus, GroupId};

/// The checks that are running.
#[derive(Debug, Default)]
pub struct PeriodicChecks(BTreeMap<CheckId, Task>);

/// Tells the observer of the end of a check, even if that is cancelled.
struct RunningCheck {
    readiness: Readiness,
    runner: Arc<GroupRunner>,
    id: CheckId,
}

impl PeriodicChecks {
    /// Cancels the checks of groups that have moved or changed.
    pub fn cancel_unwanted(&mut self, readiness: &Readiness) {
        self.0.retain(|id, _| readiness.observer().is_wanted(*id));
    }

    /// Starts the checks that are due.
    pub fn start_due(&mut self, readiness: &Readiness, status: &ClusterStatus, occasion: Occasion) {
        for group in &status.groups {
            if let Some(runner) = readiness.runner(group.group) {
                compose::set_role(group, &runner, status);
            }
        }
        let due = readiness
            .observer()
            .take_checks(status, occasion, |group| activity(readiness, group));
        self.cancel_unwanted(readiness);

        for (id, work) in due {
            let Some(runner) = readiness.runner(id.group) else {
                readiness.observer().end_check(id);
                continue;
            };
            // It runs programs of the services. So any job for the group cancels it, and never waits for it.
            let yields_to_jobs = matches!(work, CheckWork::Preflight(_));
            let check = RunningCheck {
                readiness: readiness.clone(),
                runner: Arc::clone(&runner),
                id,
            };
            let task = Task::spawn(check.run(work));
            if yields_to_jobs {
                runner.memory().standby_check = Some(task);
            } else {
                self.0.insert(id, task);
            }
        }
    }
}

fn activity(readiness: &Readiness, group: GroupId) -> GroupActivity {
    let Some(runner) = readiness.runner(group) else {
        return GroupActivity::default();
    };
    let has_changed_project = runner.projects().any(|project| project.is_check_due());
    GroupActivity {
        is_held: runner.is_held(),
        has_changed_project,
    }
}

impl RunningCheck {
    async fn run(self, work: CheckWork) {
        let (readiness, runner, id) = (&self.readiness, &*self.runner, self.id);
        // The futures are large, and most checks need only a small one.
        match work {
            CheckWork::Preflight(plan) => {
                Box::pin(readiness.check_preflight(id, runner, plan)).await
            }
            CheckWork::Machine => Box::pin(readiness.check_machine(id)).await,
            CheckWork::Requests => Box::pin(readiness.check_requests(id, runner)).await,
            CheckWork::Inventory { active } => {
                Box::pin(readiness.compare_inventory(id, runner, &active)).await
            }
            CheckWork::Mounts => {
                let results = readiness.check_mounts(runner).await;
                readiness.observer().record_comparison(id, results);
            }
            CheckWork::Forwarding => _ = Box::pin(readiness.check_forwarding(runner)).await,
            CheckWork::Names { active, uptime } => {
                if let Some(route) = readiness.routes.of(id.group) {
                    let result = names::resolve(&route, &active, uptime).await;
                    readiness
                        .observer()
                        .record_lookup(id, result.map_err(|error| error.to_string()));
                }
            }
            CheckWork::Waiting => readiness.check_queues(id, runner).await,
        }
    }
}

impl Drop for RunningCheck {
    fn drop(&mut self) {
        self.readiness.observer().end_check(self.id);
    }
}
