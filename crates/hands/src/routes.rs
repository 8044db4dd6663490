//! Keeps each `route=` pointing to its group's active node, and reports when that would fail.
//!
//! `worker` runs the rules of `systole_supervisor::route`, and `probe` connects as a client would.

mod forwarding;
mod location;
mod probe;
mod secondaries;
mod state;
mod worker;

pub use state::{RouteArrival, RouteMoveError};

use crate::findings::OpenFindings;
use state::GroupRoute;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::client_route::OwnerPolls;
use systole_drivers::executor::GroupRunner;
use systole_drivers::peer_messages::PeerSender;
use systole_drivers::requests::{HeartRequest, fetch_status};
use systole_drivers::task::Task;
use systole_drivers::work::TaskReport;
use systole_protocol::health::notes::ClusterNotes;
use systole_protocol::{Finding, RouteLocation, RouteReport};
use systole_types::{GroupId, NodeName};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::sync::{Notify, watch};

/// The status is read after each event, and at this interval for changes that have none.
const STATUS_INTERVAL: Duration = Duration::from_secs(2);

/// The routes of all groups that this node may run. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct ClientRoutes {
    routes: BTreeMap<GroupId, Arc<GroupRoute>>,
    pub owner_polls: OwnerPolls,
    changed: Arc<Notify>,
}

impl ClientRoutes {
    /// Creates the routes. Their groups are not ready until each has been verified.
    pub fn new(
        configuration: &Configuration,
        found: &watch::Sender<OpenFindings>,
        reports: &UnboundedSender<TaskReport>,
    ) -> ClientRoutes {
        let owner_polls = OwnerPolls::default();
        let core = &configuration.core;
        let mut routes = BTreeMap::new();
        for (group, settings) in configuration.groups.iter().zip(&core.groups) {
            if settings.rank(&core.me).is_some()
                && let Some(route) = GroupRoute::new(group, configuration, &owner_polls, reports)
            {
                routes.insert(group.id, Arc::new(route));
            }
        }
        found.send_modify(|open| open.routed = routes.keys().copied().collect());
        ClientRoutes {
            routes,
            owner_polls,
            changed: Arc::default(),
        }
    }

    /// Starts the tasks, which run until the result is dropped.
    pub fn start(
        &self,
        runners: &[Arc<GroupRunner>],
        heart: &Sender<HeartRequest>,
        peers: &PeerSender,
    ) -> Vec<Task> {
        let mut tasks = Vec::new();
        for runner in runners {
            if let Some(route) = self.routes.get(&runner.id) {
                tasks.push(Task::spawn(worker::run(Arc::clone(route), heart.clone())));
                tasks.push(Task::spawn(secondaries::watch(Arc::clone(route))));
                tasks.push(Task::spawn(probe::run(
                    Arc::clone(route),
                    Arc::clone(runner),
                    heart.clone(),
                )));
                tasks.push(Task::spawn(forwarding::exchange(
                    Arc::clone(route),
                    Arc::clone(runner),
                    peers.clone(),
                )));
                tasks.push(Task::spawn(forwarding::watch(
                    Arc::clone(route),
                    Arc::clone(runner),
                )));
            }
        }
        if !tasks.is_empty() {
            tasks.push(Task::spawn(self.clone().follow_status(heart.clone())));
        }
        tasks
    }

    /// Has the status read at once, because a group or the quorum may have changed.
    pub fn wake(&self) {
        self.changed.notify_one();
    }

    /// Handles the report of a group's active node.
    pub fn receive(&self, from: NodeName, report: RouteReport) {
        if let Some(route) = self.routes.get(&report.group) {
            route.receive(from, report);
        }
    }

    /// Checks on the source of a move that no client would be lost.
    pub async fn check_forwarding(&self, runner: &GroupRunner) -> Option<Finding> {
        let route = self.routes.get(&runner.id)?;
        // Clients that never came here need no forwarding.
        if route.active_location() == Some(RouteLocation::Elsewhere) {
            return None;
        }
        forwarding::check(route, runner).await
    }

    /// Returns how far clients have followed a group that has started here, if it has a route.
    pub fn arrival(&self, group: GroupId) -> Option<RouteArrival> {
        Some(self.routes.get(&group)?.arrival())
    }

    /// Verifies the group's route on the target of a move, before anything stops.
    pub async fn prepare(
        &self,
        group: GroupId,
        progress: impl Fn(String),
    ) -> Result<(), RouteMoveError> {
        let Some(route) = self.routes.get(&group) else {
            return Ok(());
        };
        progress(format!("verifying the route of {}", route.subject));
        route.verify_afresh().await
    }

    /// Waits until the route of a group that has moved here has followed it.
    pub async fn await_arrival(&self, group: GroupId) -> Result<(), RouteMoveError> {
        match self.routes.get(&group) {
            Some(route) => route.await_arrival().await,
            None => Ok(()),
        }
    }

    /// Adds the routes to the notes of the status.
    pub fn add_notes(&self, notes: &mut ClusterNotes) {
        self.routes
            .values()
            .for_each(|route| route.add_notes(notes));
    }

    /// Records that a peer has reached the group through its route.
    pub fn record_reached(&self, group: GroupId) {
        if let Some(route) = self.routes.get(&group) {
            route.record_reached();
        }
    }

    /// Returns the groups that some node has reached through their routes.
    pub fn reached(&self) -> impl Iterator<Item = GroupId> {
        self.routes
            .values()
            .filter(|route| route.is_reached())
            .map(|route| route.group)
    }

    async fn follow_status(self, heart: Sender<HeartRequest>) {
        loop {
            let status = fetch_status(&heart, "the routes").await;
            for route in self.routes.values() {
                route.follow(status.as_deref());
            }
            let _ = tokio::time::timeout(STATUS_INTERVAL, self.changed.notified()).await;
        }
    }
}
