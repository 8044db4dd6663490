//! Keeps each `route=` pointing to its group's active node, and reports when that would fail.
//!
//! `worker` runs the rules of `systole_supervisor::route`, and `publication` proves that a claim would
//! reach clients. `observe` resolves the names and connects through the route, as a client would.

mod forwarding;

mod policy;
mod publication;

mod saved;
mod state;
mod tasks;
mod worker;

pub(crate) use state::GroupRoute;
pub use state::RouteMoveError;
pub use tasks::RouteTasks;

use crate::shared_observer::SharedObserver;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use systole_config::Configuration;
use systole_config::client_route::RouteProvider;
use systole_drivers::client_route::OwnerPolls;
use systole_drivers::network::forwarding::ForwardingError;
use systole_drivers::reports::TaskReport;
use systole_drivers::task::Locked;
use systole_observer::route::RouteArrival;
use systole_protocol::health::notes::ClusterNotes;
use systole_protocol::{Finding, FindingKey, RouteLocation, RouteReport};
use systole_types::{GroupId, NodeName};
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;

/// The routes of all groups that this node may run. Clones share them.
#[derive(Debug, Clone)]
pub struct ClientRoutes {
    routes: Locked<BTreeMap<GroupId, Arc<GroupRoute>>>,
    pub owner_polls: OwnerPolls,
    changed: Arc<Notify>,
    run_dir: PathBuf,
}

impl ClientRoutes {
    /// Starts without any route.
    pub fn new(run_dir: &Path) -> ClientRoutes {
        ClientRoutes {
            routes: Locked::default(),
            owner_polls: OwnerPolls::default(),
            changed: Arc::default(),
            run_dir: run_dir.to_owned(),
        }
    }

    /// Takes over the routes of a configuration. Returns the groups whose routes are unchanged, and keep their state.
    pub fn configure(
        &self,
        configuration: &Configuration,
        observer: &SharedObserver,
        reports: &UnboundedSender<TaskReport>,
    ) -> BTreeSet<GroupId> {
        let core = &configuration.core;
        let mut routes = BTreeMap::new();
        let mut unchanged = BTreeSet::new();
        for (group, settings) in configuration.groups.iter().zip(&core.groups) {
            if settings.rank(&core.me).is_none() {
                continue;
            }
            let Some(new) = GroupRoute::new(
                group,
                configuration,
                &self.owner_polls,
                &self.run_dir,
                observer,
                reports,
            ) else {
                continue;
            };
            let route = match self.of(group.id) {
                Some(old) if old.is_same(&new) => {
                    unchanged.insert(group.id);
                    old
                }
                _ => Arc::new(new),
            };
            routes.insert(group.id, route);
        }

        *self.routes.lock() = routes;
        unchanged
    }

    /// Returns the keys of the findings that the routes can have.
    pub fn subjects(&self) -> Vec<FindingKey> {
        self.all()
            .iter()
            .flat_map(|route| route.subjects())
            .collect()
    }

    /// Returns the route of a group.
    pub(crate) fn of(&self, group: GroupId) -> Option<Arc<GroupRoute>> {
        self.routes.lock().get(&group).cloned()
    }

    fn all(&self) -> Vec<Arc<GroupRoute>> {
        self.routes.lock().values().cloned().collect()
    }

    /// Has the status read at once, because a group or the quorum may have changed.
    pub fn wake(&self) {
        self.changed.notify_one();
    }

    /// Handles the report of a group's active node.
    pub fn receive(&self, from: NodeName, report: RouteReport) {
        if let Some(route) = self.of(report.group) {
            route.receive(from, report);
        }
    }

    /// Returns where a group's route points, if it should point here.
    pub fn active_location(&self, group: GroupId) -> Option<RouteLocation> {
        self.of(group)?.active_location()
    }

    /// Returns the peers that were online when the group's route last read the status.
    pub fn live_peers(&self, group: GroupId) -> Vec<NodeName> {
        self.of(group)
            .map_or_else(Vec::new, |route| route.live_peers())
    }

    /// Reports whether a move from this node would lose clients, and returns the finding if so.
    pub fn report_forwarding(
        &self,
        group: GroupId,
        result: Result<(), ForwardingError>,
    ) -> Option<Finding> {
        forwarding::report(&*self.of(group)?, result)
    }

    /// Returns how far clients have followed a group that has started here, if it has a route.
    pub fn arrival(&self, group: GroupId) -> Option<RouteArrival> {
        Some(self.of(group)?.arrival())
    }

    /// Verifies the group's route on the target of a move, before anything stops.
    pub async fn prepare(
        &self,
        group: GroupId,
        progress: impl Fn(String),
    ) -> Result<(), RouteMoveError> {
        let Some(route) = self.of(group) else {
            return Ok(());
        };
        progress(format!("verifying the route of {}", route.subject));
        route.verify_afresh(progress).await
    }

    /// Waits until the route of a group that has moved here has followed it.
    pub async fn await_arrival(&self, group: GroupId) -> Result<(), RouteMoveError> {
        match self.of(group) {
            Some(route) => route.await_arrival().await,
            None => Ok(()),
        }
    }

    /// Adds the routes to the notes of the status.
    pub fn add_notes(&self, notes: &mut ClusterNotes) {
        for route in self.all() {
            route.add_notes(notes);
        }
    }

    /// Returns the names or addresses that the clients of a group use, if it has a route here.
    pub fn subject(&self, group: GroupId) -> Option<String> {
        Some(self.of(group)?.subject.clone())
    }

    /// Returns the addresses of a group whose route only the active node can test: its announcement.
    pub fn announced_subject(&self, group: GroupId) -> Option<String> {
        let route = self.of(group)?;
        matches!(route.settings.provider, RouteProvider::Bgp { .. }).then(|| route.subject.clone())
    }
}
