//! Describes a configuration to the observer: at the start, and after each reload.

use super::{Readiness, inventory, unrouted, waiting};
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_config::{Configuration, Resource, ResourceGroup};
use systole_drivers::probe::profile::has_profile;
use systole_drivers::services::ports::listens_within;
use systole_observer::address::AddressRoute;
use systole_observer::group::GroupTraits;
use systole_observer::schedule::preflight::standby_subjects;
use systole_observer::schedule::waiting::queue_subject;
use systole_protocol::{FindingKey, FindingKind};
use systole_types::ClusterSettings;

impl Readiness {
    /// Takes over a configuration. A group with a new runner is not ready until it has been checked again.
    pub fn configure(&self, configuration: &Configuration, runners: &[Arc<GroupRunner>]) {
        let by_id: BTreeMap<_, _> = runners.iter().map(|it| (it.id, Arc::clone(it))).collect();
        let before = std::mem::replace(&mut *self.runners.lock(), by_id.clone());
        self.node.configure(configuration);
        *self.address_paths.lock() = unrouted::AddressPaths::of(configuration);
        self.profiles.configure(runners);
        self.inventories.configure(runners);
        let unchanged_routes = self
            .routes
            .configure(configuration, &self.observer, &self.reports);
        let resources = configuration.groups.iter().flat_map(|it| &it.resources);
        let specs = resources.filter_map(Resource::address);
        *self.service_addresses.lock() = Arc::new(specs.map(|spec| spec.ip).collect());

        let traits_of = |group: &ResourceGroup| match by_id.get(&group.id) {
            Some(runner) => GroupTraits {
                is_edited: before
                    .get(&group.id)
                    .is_some_and(|old| !Arc::ptr_eq(old, runner)),
                is_route_edited: !unchanged_routes.contains(&group.id),
                ..self.traits_of(group, runner)
            },
            None => GroupTraits::default(),
        };
        self.observer.configure(configuration);
        self.observer().configure(
            &configuration.groups,
            &configuration.service_defaults,
            traits_of,
        );
    }

    fn traits_of(&self, group: &ResourceGroup, runner: &GroupRunner) -> GroupTraits {
        let periods = runner
            .agents()
            .filter_map(|(_, agent)| agent.configured_period());
        GroupTraits {
            route: self.probed_route(group, runner),
            start_timeout: listens_within(&runner.services()),
            route_subject: self.routes.subject(group.id),
            forwards: runner.forwarded_route().is_some(),
            service_subjects: runner.service_subjects(),
            has_inventory: inventory::applies_to(runner),
            inventory_subjects: inventory::subjects(runner),
            service_count: runner.agents().count(),
            is_warm: runner.is_warm(),
            monitor_period: periods.fold(Duration::ZERO, Duration::max),
            has_profile: has_profile(&runner.services()),
            watches_queues: waiting::applies_to(runner),
            ..GroupTraits::default()
        }
    }

    /// Returns the route of a group that may run on this node, unless it has no public ports.
    fn probed_route(&self, group: &ResourceGroup, runner: &GroupRunner) -> Option<AddressRoute> {
        let route = group.route.as_ref()?;
        if route.ports.as_ref().is_some_and(Vec::is_empty) {
            return None;
        }
        let subject = self.routes.subject(group.id)?;
        let has_web_server = runner.agents().any(|(_, agent)| agent.web.is_some());
        Some(AddressRoute::new(route, subject, has_web_server))
    }

    /// Returns the keys of the findings that the checks and the routes can have.
    pub fn subjects(&self, core: &ClusterSettings) -> Vec<FindingKey> {
        let mut keys = self.node.subjects();
        keys.extend(self.routes.subjects());
        for group in core.groups.iter().filter(|it| it.nodes.contains(&self.me)) {
            let Some(runner) = self.runner(group.id) else {
                continue;
            };
            keys.extend(preflight_subjects(&runner));
            keys.extend(standby_subjects(&runner.key));
            keys.extend(inventory::subjects(&runner));
            keys.extend(self.address_paths.lock().subject(&runner));
            if waiting::applies_to(&runner) {
                keys.push(queue_subject(&runner.key));
            }
            keys.extend(self.profile_subjects(&runner));
        }
        keys
    }
}

fn preflight_subjects(runner: &GroupRunner) -> Vec<FindingKey> {
    let mut keys = vec![FindingKind::AddressPreflight.of(&runner.key)];
    keys.extend(runner.service_subjects());
    for project in runner.projects() {
        keys.push(FindingKind::Containers.of(project.directory.display()));
        keys.push(FindingKind::ForeignContainers.of(project.directory.display()));
        keys.push(FindingKind::Volumes.of(project.directory.display()));
    }
    keys
}
