//! Keeps the tasks of the probes, checks and routes running, and replaces only those that a reload
//! affects.

use super::Readiness;
use super::rounds::{ProbeRounds, ProbedGroups};
use crate::routes::RouteTasks;
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use systole_drivers::requests::HeartRequest;
use systole_drivers::task::Task;
use systole_types::GroupId;
use tokio::sync::mpsc::Sender;
use tokio::sync::watch;

/// The tasks, which run until this is dropped.
#[derive(Debug)]
pub struct ReadinessTasks {
    readiness: Readiness,
    groups: watch::Sender<ProbedGroups>,
    /// The tasks that follow the Compose projects of each group.
    projects: BTreeMap<GroupId, Vec<Task>>,
    routes: RouteTasks,
    _rounds: Task,
    _reporting: Task,
}

impl ReadinessTasks {
    /// Starts the service probes and this node's own checks, and reports its readiness.
    pub fn start(
        readiness: Readiness,
        runners: &[Arc<GroupRunner>],
        heart: Sender<HeartRequest>,
    ) -> ReadinessTasks {
        let groups = watch::Sender::new(ProbedGroups::of(runners));
        let rounds = ProbeRounds::new(readiness.clone(), heart.clone());

        let mut routes = RouteTasks::new(readiness.routes.clone(), heart, readiness.peers.clone());
        routes.configure(runners);
        let mut projects = BTreeMap::new();
        for runner in runners {
            projects.insert(runner.id, readiness.follow_projects(runner));
        }

        ReadinessTasks {
            _rounds: Task::spawn(rounds.run(groups.subscribe())),
            _reporting: Task::spawn(readiness.observer.clone().report_readiness()),
            readiness,
            groups,
            projects,
            routes,
        }
    }

    /// Takes over a reload, after [`Readiness::configure`].
    pub fn configure(&mut self, runners: &[Arc<GroupRunner>]) {
        self.routes.configure(runners);

        let before = self.groups.borrow().clone();
        if before.runners.len() == runners.len() && runners.iter().all(|it| before.has(it)) {
            return;
        }

        let mut running = std::mem::take(&mut self.projects);
        for runner in runners {
            let tasks = match running.remove(&runner.id) {
                Some(tasks) if before.has(runner) => tasks,
                _ => self.readiness.follow_projects(runner),
            };
            self.projects.insert(runner.id, tasks);
        }
        self.groups.send_replace(ProbedGroups::of(runners));
    }
}
