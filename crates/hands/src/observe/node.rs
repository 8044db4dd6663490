//! The checks that concern all groups of this node: its boot, its disk space and its default
//! routes.

use super::boot::{self, BootState};
use crate::shared_observer::SharedObserver;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use systole_config::{Configuration, ResourceKind};
use systole_drivers::network::DefaultRoute;
use systole_drivers::probe::space;
use systole_drivers::task::Locked;
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_protocol::{Finding, FindingKey, FindingKind, IpFamily};
use systole_types::NodeName;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

const DISK_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of the checks of the whole node.
#[derive(Debug)]
pub struct NodeChecks {
    scope: Locked<NodeScope>,
    has_booted: AtomicBool,
    /// Held during the disk check, so that a hung disk blocks only one thread.
    disk_turn: Arc<Mutex<()>>,
    observer: SharedObserver,
}

/// The part of the configuration on which the checks depend.
#[derive(Debug, Default)]
struct NodeScope {
    /// Without a group, the checks do not run.
    has_groups: bool,
    services: BTreeSet<IpAddr>,
    /// The families whose default routes are compared.
    families: BTreeSet<IpFamily>,
}

impl NodeScope {
    fn of(configuration: &Configuration) -> NodeScope {
        let services: BTreeSet<IpAddr> = configuration.service_addresses().into_iter().collect();
        // With the `Route` agent, a standby gets its routes only when it takes over.
        let names = systole_config::service_names(&configuration.groups);
        let routes_move = names
            .values()
            .flatten()
            .any(|name| name.rsplit(':').next() == Some("Route"));
        let mut families: BTreeSet<_> = services.iter().map(IpFamily::of).collect();
        families.retain(|family| !routes_move && !has_default_route(configuration, *family));
        NodeScope {
            has_groups: !configuration.groups.is_empty(),
            services,
            families,
        }
    }

    fn default_route(&self, family: IpFamily, peer: &NodeName) -> CheckOutcome {
        match DefaultRoute::of(family, &self.services) {
            Ok(DefaultRoute::Own | DefaultRoute::Other) => CheckOutcome::Passed,
            Ok(DefaultRoute::Missing) => CheckOutcome::Failed(format!(
                "this node has no {family} default route, unlike {peer}, so it cannot answer clients in other \
                 networks; add the route, or accept this finding if a service of the group sets it"
            )),
            Err(error) => CheckOutcome::Inconclusive(format!(
                "the check of the default route has no result: {error}"
            )),
        }
    }
}

/// Returns whether a group brings the default route with it, as a gateway's does.
fn has_default_route(configuration: &Configuration, family: IpFamily) -> bool {
    let mut resources = configuration
        .groups
        .iter()
        .flat_map(|group| &group.resources);
    resources.any(|resource| {
        let ResourceKind::Route(spec) = &resource.kind else {
            return false;
        };
        let is_default = |word: &String| matches!(word.as_str(), "default" | "0.0.0.0/0" | "::/0");
        spec.is_ipv6 == (family == IpFamily::Ipv6) && spec.words.iter().any(is_default)
    })
}

impl NodeChecks {
    /// Creates the checks without running any.
    pub fn new(observer: SharedObserver) -> NodeChecks {
        NodeChecks {
            scope: Locked::default(),
            has_booted: AtomicBool::new(false),
            disk_turn: Arc::default(),
            observer,
        }
    }

    /// Takes over a configuration. The node counts as unchecked if that adds a check.
    pub fn configure(&self, configuration: &Configuration) {
        let next = NodeScope::of(configuration);
        let mut scope = self.scope.lock();
        if !next.families.is_subset(&scope.families) {
            self.observer.lock().recheck_node();
        }
        *scope = next;
    }

    /// Returns the keys of the findings that the checks can have.
    pub fn subjects(&self) -> Vec<FindingKey> {
        let scope = self.scope.lock();
        let mut keys = Vec::new();
        if scope.has_groups {
            keys.extend([FindingKind::Boot.into(), FindingKind::DiskSpace.into()]);
        }
        for family in &scope.families {
            keys.push(FindingKind::DefaultRoute.of(family));
        }
        keys
    }

    /// Updates and returns the finding about the boot.
    pub async fn boot(&self) -> Option<Finding> {
        if self.has_booted.load(Relaxed) {
            return None;
        }
        let state = boot::state().await;
        // A concurrent query may have had a later answer.
        if self
            .has_booted
            .fetch_or(matches!(state, Ok(BootState::Finished)), Relaxed)
        {
            return None;
        }

        let finding = boot::finding(&state);
        let (expected, problem) = match state {
            Ok(BootState::Booting) => (finding.clone(), None),
            _ => (None, finding.clone()),
        };
        let mut observer = self.observer.lock();
        observer.set_finding(FindingKind::Boot.into(), problem);
        observer.set_booting(expected);
        finding
    }

    /// Checks that a service could write its files.
    pub async fn disk_space(&self) -> CheckResult {
        let check = async {
            let turn = Arc::clone(&self.disk_turn).lock_owned().await;
            spawn_blocking(move || {
                let _turn = turn;
                space::full_disk()
            })
            .await
        };
        let outcome = match timeout(DISK_TIMEOUT, check).await {
            Ok(Ok(None)) => CheckOutcome::Passed,
            Ok(Ok(Some(why))) => CheckOutcome::Failed(format!("services would fail to start on this node: {why}")),
            Ok(Err(_)) | Err(_) => CheckOutcome::Inconclusive(
                "the check of the disk space has no result, because a file system hangs; check the kernel's log".into(),
            ),
        };
        CheckResult {
            about: FindingKind::DiskSpace.into(),
            outcome,
        }
    }

    /// Returns the families whose default route is in this state.
    pub fn families_with(&self, state: DefaultRoute) -> BTreeSet<IpFamily> {
        let scope = self.scope.lock();
        let has_state = |family: &IpFamily| {
            DefaultRoute::of(*family, &scope.services).is_ok_and(|route| route == state)
        };
        scope.families.iter().copied().filter(has_state).collect()
    }

    /// Checks that this node has the default routes in `expected`, each of which names a peer that
    /// has it.
    pub fn default_routes(&self, expected: &BTreeMap<IpFamily, NodeName>) -> Vec<CheckResult> {
        let scope = self.scope.lock();
        let check = |family: &IpFamily| CheckResult {
            about: FindingKind::DefaultRoute.of(family),
            outcome: expected.get(family).map_or(CheckOutcome::Passed, |peer| {
                scope.default_route(*family, peer)
            }),
        };
        scope.families.iter().map(check).collect()
    }
}

#[cfg(test)]
#[test]
fn default_route_that_a_group_sets_is_not_demanded_of_the_standby() {
    use systole_config::route::{RouteObject, RouteSpec};
    use systole_drivers::testing::{address, configuration, resource};
    for (destination, is_compared) in [("10.1.0.0/16", true), ("default", false)] {
        let route = ResourceKind::Route(RouteSpec {
            object: RouteObject::Route,
            is_ipv6: false,
            words: [destination, "via", "10.9.0.1"].map(str::to_owned).into(),
            selectors: Vec::new(),
            protocol: String::new(),
            nodes: Vec::new(),
        });
        let group = vec![address("10.9.0.50/24/left"), resource("IProute", route)];
        let scope = NodeScope::of(&configuration(vec![group]));
        assert_eq!(scope.families.contains(&IpFamily::Ipv4), is_compared);
    }
}
