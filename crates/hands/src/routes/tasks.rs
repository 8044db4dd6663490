//! Keeps the tasks of each route running, and replaces only those that a reload affects.

use super::state::GroupRoute;
use super::{ClientRoutes, forwarding, publication, worker};
use crate::peer_messages::PeerSender;
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::requests::{HeartRequest, fetch_status};
use systole_drivers::task::Task;
use systole_types::GroupId;
use tokio::sync::mpsc::Sender;

/// The status is read after each event, and at this interval for changes that have none.
const STATUS_INTERVAL: Duration = Duration::from_secs(2);

/// The tasks of all routes, which run until this is dropped.
#[derive(Debug)]
pub struct RouteTasks {
    routes: ClientRoutes,
    heart: Sender<HeartRequest>,
    peers: PeerSender,
    running: BTreeMap<GroupId, RunningRoute>,
    status: Option<Task>,
}

#[derive(Debug)]
struct RunningRoute {
    route: Arc<GroupRoute>,
    runner: Arc<GroupRunner>,
    /// The tasks that talk to the provider. An edit of the group's services does not interrupt them.
    _of_provider: [Task; 3],
    of_services: Task,
}

impl RouteTasks {
    /// Starts without any task.
    pub fn new(routes: ClientRoutes, heart: Sender<HeartRequest>, peers: PeerSender) -> RouteTasks {
        RouteTasks {
            routes,
            heart,
            peers,
            running: BTreeMap::new(),
            status: None,
        }
    }

    /// Adapts the tasks to the current routes, and to these runners.
    pub fn configure(&mut self, runners: &[Arc<GroupRunner>]) {
        let mut before = std::mem::take(&mut self.running);
        for runner in runners {
            let Some(route) = self.routes.of(runner.id) else {
                continue;
            };
            let mut running = match before.remove(&runner.id) {
                Some(running) if Arc::ptr_eq(&running.route, &route) => running,
                _ => self.start(route, runner),
            };
            if !Arc::ptr_eq(&running.runner, runner) {
                running.of_services = self.start_for_services(&running.route, runner);
                running.runner = Arc::clone(runner);
            }
            self.running.insert(runner.id, running);
        }

        if self.running.is_empty() {
            self.status = None;
        } else if self.status.is_some() {
            self.routes.wake();
        } else {
            let following = follow_status(self.routes.clone(), self.heart.clone());
            self.status = Some(Task::spawn(following));
        }
    }

    fn start(&self, route: Arc<GroupRoute>, runner: &Arc<GroupRunner>) -> RunningRoute {
        RunningRoute {
            _of_provider: [
                Task::spawn(worker::run(Arc::clone(&route), self.heart.clone())),
                Task::spawn(worker::verify_new_secrets(Arc::clone(&route))),
                Task::spawn(publication::watch(Arc::clone(&route))),
            ],
            of_services: self.start_for_services(&route, runner),
            runner: Arc::clone(runner),
            route,
        }
    }

    fn start_for_services(&self, route: &Arc<GroupRoute>, runner: &Arc<GroupRunner>) -> Task {
        Task::spawn(forwarding::exchange(
            route.clone(),
            runner.clone(),
            self.peers.clone(),
        ))
    }
}

async fn follow_status(routes: ClientRoutes, heart: Sender<HeartRequest>) {
    loop {
        let status = fetch_status(&heart, "the routes").await;
        for route in routes.all() {
            route.follow(status.as_deref());
        }
        let _ = tokio::time::timeout(STATUS_INTERVAL, routes.changed.notified()).await;
    }
}
