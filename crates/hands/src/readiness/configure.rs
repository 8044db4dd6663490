//! Adapts the evidence to a configuration: at the start, and after each reload.

use super::{CheckedGroup, Readiness, ReadinessEvidence, inventory, standby, waiting};
use crate::runner::GroupRunner;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use systole_config::{Configuration, Resource, ResourceGroup};
use systole_drivers::reports::CheckedPart;
use systole_drivers::services::ports::listens_within;
use systole_observer::address::AddressRoute;
use systole_observer::configure::GroupTraits;
use systole_observer::group::has_services;
use systole_protocol::{FindingKey, FindingKind};
use systole_types::GroupId;

impl Readiness {
    /// Takes over a configuration. A group with a new runner is not
    /// ready until it has been checked again.
    pub fn configure(&self, configuration: &Configuration, runners: &[Arc<GroupRunner>]) {
        let retired = self.configure_groups(configuration, runners);
        self.node.configure(configuration);
        self.profiles.configure(&configuration.groups, runners);
        self.inventories.configure(runners);
        self.routes
            .configure(configuration, &self.found, &self.reports);
        self.configure_observer(configuration, &retired);
        self.evidence.lock().configure(&configuration.groups);
        self.set_has_recipients(!configuration.notify.is_empty());
        self.publish();
    }

    fn configure_observer(&self, configuration: &Configuration, retired: &BTreeSet<GroupId>) {
        let resources = configuration.groups.iter().flat_map(|it| &it.resources);
        let specs = resources.filter_map(Resource::address);
        *self.service_addresses.lock() = Arc::new(specs.map(|spec| spec.ip).collect());

        let groups = self.groups.lock();
        let traits_of = |group: &ResourceGroup| match groups.get(&group.id) {
            Some(CheckedGroup { runner, .. }) => GroupTraits {
                route: self.probed_route(group, runner),
                start_timeout: listens_within(&runner.services()),
                has_inventory: self.inventories.has_group(group.id),
                is_edited: retired.contains(&group.id),
            },
            None => GroupTraits::default(),
        };
        self.observer().configure(
            &configuration.groups,
            &configuration.service_defaults,
            traits_of,
        );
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

    /// Returns the groups whose runners were replaced or removed.
    fn configure_groups(
        &self,
        configuration: &Configuration,
        runners: &[Arc<GroupRunner>],
    ) -> BTreeSet<GroupId> {
        let runners: BTreeMap<_, _> = runners.iter().map(|runner| (runner.id, runner)).collect();
        let mut groups = self.groups.lock();
        let mut retired = BTreeSet::new();
        groups.retain(|id, group| {
            let is_kept = runners
                .get(id)
                .is_some_and(|new| Arc::ptr_eq(new, &group.runner));
            if !is_kept {
                retired.insert(*id);
            }
            is_kept
        });

        for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
            let Some(runner) = runners.get(&group.id) else {
                continue;
            };
            groups.entry(group.id).or_insert_with(|| CheckedGroup {
                runner: Arc::clone(runner),
                may_run_here: settings.nodes.contains(&self.me),
                starts_programs: has_services(group) || group.all_hooks().next().is_some(),
                job: None,
                was_stopped: false,
            });
        }

        self.found.send_modify(|open| {
            for id in &retired {
                open.checked.remove(&CheckedPart::Group(*id));
            }
        });
        retired
    }

    /// Returns the keys of the findings that the checks, the probes and the routes can have.
    pub fn subjects(&self) -> Vec<FindingKey> {
        let mut keys = self.node.subjects();
        keys.extend(self.routes.subjects());
        keys.extend(self.observer().subjects());

        for group in self.groups.lock().values() {
            if group.may_run_here {
                keys.extend(preflight_subjects(&group.runner));
                keys.extend(standby::subjects(&group.runner));
                keys.extend(inventory::subjects(&group.runner));
                if waiting::applies_to(&group.runner) {
                    keys.push(waiting::subject(&group.runner));
                }
                keys.extend(self.profile_subjects(&group.runner));
            }
        }
        keys
    }
}

fn preflight_subjects(runner: &GroupRunner) -> Vec<FindingKey> {
    let mut keys = vec![FindingKind::AddressPreflight.of(&runner.key)];
    for (_, agent) in runner.agents() {
        keys.push(runner.service_key(FindingKind::ServicePreflight, agent));
        keys.push(runner.service_key(FindingKind::Certificate, agent));
    }
    for project in runner.projects() {
        keys.push(FindingKind::Containers.of(project.directory.display()));
        keys.push(FindingKind::ForeignContainers.of(project.directory.display()));
        keys.push(FindingKind::Volumes.of(project.directory.display()));
    }
    keys
}

impl ReadinessEvidence {
    fn configure(&mut self, groups: &[ResourceGroup]) {
        self.baselines
            .retain(|id, _| groups.iter().any(|group| group.id == *id));
        if groups.is_empty() {
            self.standby_checked = None;
            self.unverified.clear();
        }
    }
}
