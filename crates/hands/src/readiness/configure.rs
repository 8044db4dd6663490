//! Adapts the evidence to a configuration: at the start, and after each reload.

use super::address::{AddressRoute, ServiceAddress, has_services};
use super::notes::UncheckedParts;
use super::{CheckedGroup, Readiness, ReadinessEvidence, inventory, standby, store, waiting};
use crate::runner::GroupRunner;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use systole_config::{AddressSpec, Configuration, Resource, ResourceGroup};
use systole_drivers::reports::CheckedPart;
use systole_protocol::{AddressKey, FindingKey, FindingKind};
use systole_types::GroupId;

impl Readiness {
    /// Takes over a configuration, which replaces the groups `before`. A group with a new runner is not
    /// ready until it has been checked again.
    pub fn configure(
        &self,
        before: &[ResourceGroup],
        configuration: &Configuration,
        runners: &[Arc<GroupRunner>],
    ) {
        self.configure_groups(configuration, runners);
        self.node.configure(configuration);
        self.profiles.configure(&configuration.groups, runners);
        self.inventories.configure(runners);
        self.routes
            .configure(configuration, &self.found, &self.reports);
        let routes = self.probed_routes(configuration, runners);
        self.evidence
            .lock()
            .configure(before, &configuration.groups, &routes);
        self.set_has_recipients(!configuration.notify.is_empty());
        self.publish();
    }

    /// Returns the routes of this node's groups, except those without public ports.
    fn probed_routes(
        &self,
        configuration: &Configuration,
        runners: &[Arc<GroupRunner>],
    ) -> BTreeMap<GroupId, AddressRoute> {
        let mut routes = BTreeMap::new();
        for group in &configuration.groups {
            let (Some(route), Some(subject)) = (&group.route, self.routes.subject(group.id)) else {
                continue;
            };
            if route.ports.as_ref().is_some_and(Vec::is_empty) {
                continue;
            }
            let runner = runners.iter().find(|runner| runner.id == group.id);
            let has_web_server =
                runner.is_some_and(|runner| runner.agents().any(|(_, agent)| agent.web.is_some()));
            routes.insert(group.id, AddressRoute::new(route, subject, has_web_server));
        }
        routes
    }

    fn configure_groups(&self, configuration: &Configuration, runners: &[Arc<GroupRunner>]) {
        let runners: BTreeMap<_, _> = runners.iter().map(|runner| (runner.id, runner)).collect();
        let mut groups = self.groups.lock();
        let mut retired = Vec::new();
        groups.retain(|id, group| {
            let is_kept = runners
                .get(id)
                .is_some_and(|new| Arc::ptr_eq(new, &group.runner));
            if !is_kept {
                retired.push(*id);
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
                unchecked: UncheckedParts::of(group, configuration),
                starts_programs: has_services(group) || group.all_hooks().next().is_some(),
                job: None,
                was_stopped: false,
            });
        }

        self.found.send_modify(|open| {
            for id in retired {
                open.checked.remove(&CheckedPart::Group(id));
            }
        });
    }

    /// Returns the keys of the findings that the checks, the probes and the routes can have.
    pub fn subjects(&self) -> Vec<FindingKey> {
        let mut keys = self.node.subjects();
        keys.extend(self.routes.subjects());
        for address in self.evidence.lock().addresses.values() {
            if address.route.is_none() {
                keys.push(FindingKind::ServiceProbe.of(address.id.ip));
            }
        }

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
    fn configure(
        &mut self,
        before: &[ResourceGroup],
        after: &[ResourceGroup],
        routes: &BTreeMap<GroupId, AddressRoute>,
    ) {
        let before: BTreeMap<_, _> = before.iter().map(|group| (group.id, group)).collect();
        let labels = systole_config::labels(after);
        let mut known = std::mem::take(&mut self.addresses);
        for group in after {
            let label = labels.get(&group.key).unwrap_or(&group.key);
            // A port may belong to a removed service, and must then not be expected to answer. Nor must
            // one that was only assumed while the group had no services.
            let keeps_ports = before.get(&group.id).is_some_and(|old| {
                words(old).is_subset(&words(group)) && has_services(old) == has_services(group)
            });

            for (id, spec, route) in client_addresses(group, routes.get(&group.id)) {
                let mut address = match known.remove(&id) {
                    Some(address) if keeps_ports && address.route == route => address,
                    _ => self.stored_address(group, label, id),
                };
                address.continue_in(group, label);
                address.spec = spec;
                address.route = route;
                self.addresses.insert(id, address);
            }
        }

        let specs = self.addresses.values().filter_map(|it| it.spec.as_ref());
        self.service_addresses = Arc::new(specs.map(|spec| spec.ip).collect());
        self.baselines
            .retain(|id, _| after.iter().any(|group| group.id == *id));
        self.served.configure(after);
        if after.is_empty() {
            self.standby_checked = None;
            self.unverified.clear();
        }
    }

    /// Creates the state of an address from what earlier runs of the daemon have persisted.
    fn stored_address(&self, group: &ResourceGroup, label: &str, id: AddressKey) -> ServiceAddress {
        let mut address = ServiceAddress::new(group, label, id);
        if id.public_of.is_none() {
            (address.proven, address.has_probed) =
                self.file.proven(id.ip, store::fingerprint(group));
        }
        address
    }
}

/// Lists the addresses at which clients reach a group. Its route leads to the nodes' public addresses if
/// it has any, and otherwise to its service addresses.
fn client_addresses(
    group: &ResourceGroup,
    route: Option<&AddressRoute>,
) -> Vec<(AddressKey, Option<AddressSpec>, Option<AddressRoute>)> {
    let public = group.route.as_ref().map_or(&[][..], |route| &route.public);
    let mut addresses = Vec::new();
    for spec in group.resources.iter().filter_map(Resource::address) {
        let id = AddressKey {
            ip: spec.ip,
            public_of: None,
        };
        addresses.push((id, Some(spec), route.filter(|_| public.is_empty()).cloned()));
    }

    for is_ipv4 in [true, false] {
        let of_family = public.iter().filter(|(_, ip)| ip.is_ipv4() == is_ipv4);
        let by_node: BTreeMap<_, _> = of_family.cloned().collect();
        let (Some(route), Some(&ip)) = (route, by_node.values().next()) else {
            continue;
        };
        let mut route = route.clone();
        route.public = by_node;
        let public_of = Some(group.id);
        addresses.push((AddressKey { ip, public_of }, None, Some(route)));
    }
    addresses
}

fn words(group: &ResourceGroup) -> BTreeSet<&str> {
    let resources = group.resources.iter();
    resources.map(|resource| resource.word.as_str()).collect()
}
