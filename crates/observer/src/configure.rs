//! Adapts the evidence to a configuration: at the start, and after each reload.

use crate::Observer;
use crate::address::{AddressRoute, ServiceAddress};
use crate::group::{GroupTraits, ObservedGroup};
use crate::incidents::incident::IncidentTiming;
use crate::saved::StoredProbe;
use crate::state::findings::CheckedPart;
use std::collections::{BTreeMap, BTreeSet};
use systole_config::{AddressSpec, Resource, ResourceGroup, ServiceOptions};
use systole_protocol::AddressKey;
use systole_types::GroupId;

impl Observer {
    /// Takes over the groups of a configuration, and its `defaults` for services.
    pub fn configure(
        &mut self,
        groups: &[ResourceGroup],
        defaults: &ServiceOptions,
        traits_of: impl Fn(&ResourceGroup) -> GroupTraits,
    ) {
        let labels = systole_config::labels(groups);
        let mut earlier_groups = std::mem::take(&mut self.groups);
        let mut earlier_addresses = std::mem::take(&mut self.addresses);
        let mut earlier_comparisons = std::mem::take(&mut self.comparisons);

        for group in groups {
            let traits = traits_of(group);
            let label = labels.get(&group.key).unwrap_or(&group.key);
            let mut observed = ObservedGroup::of(group, label, defaults, traits.clone());
            let mut keeps_ports = false;
            if let Some(earlier) = earlier_groups.get_mut(&group.id) {
                keeps_ports = observed.keeps_ports_of(earlier);
                observed.continue_from(earlier);
            }
            self.groups.insert(group.id, observed);

            for (id, spec, route) in client_addresses(group, traits.route.as_ref()) {
                let mut address = match earlier_addresses.remove(&id) {
                    Some(address) if keeps_ports && address.route == route => address,
                    _ => self.stored_address(group, label, id),
                };
                address.continue_in(group, label);
                address.spec = spec;
                address.route = route;
                address.start_timeout = traits.start_timeout;
                self.addresses.insert(id, address);
            }

            if traits.has_inventory {
                let mut comparisons = earlier_comparisons.remove(&group.id).unwrap_or_default();
                if traits.is_edited {
                    comparisons.follow_edit();
                }
                self.comparisons.insert(group.id, comparisons);
            }
        }
        self.forget_removed(&earlier_groups);
        self.forget_outdated_checks();
        self.incidents.set_labels(labels);
        self.report_split_brains();
        self.report();
    }

    /// Takes over the keys of `#@ accept`, whether there is a `#@ notify`, and the delays of notifications.
    pub fn configure_reports(
        &mut self,
        accepted: Vec<String>,
        has_recipients: bool,
        timing: IncidentTiming,
    ) {
        self.findings.set_accepted(accepted);
        self.set_has_recipients(has_recipients);
        self.incidents.set_timing(timing);
    }

    /// An edited group or route is not ready until it has been checked again.
    fn forget_outdated_checks(&mut self) {
        let groups = &self.groups;
        let is_unchanged = |id: &GroupId| groups.get(id).is_some_and(|it| !it.traits.is_edited);
        let keeps_route = |id: &GroupId| {
            let traits = groups.get(id).map(|it| &it.traits);
            traits.is_some_and(|it| it.route_subject.is_some() && !it.is_route_edited)
        };
        self.schedule.follow_reload(is_unchanged);
        self.routes.retain(|id, _| keeps_route(id));
        self.findings.retain_checked(|part| match part {
            CheckedPart::Node => !groups.is_empty(),
            CheckedPart::Group(id) => is_unchanged(id),
            CheckedPart::Route(id) => keeps_route(id),
        });
        if groups.is_empty() {
            self.set_booting(None);
        }
    }

    /// The runs of the `earlier` groups stay until the next reload, because this one may be rolled back.
    fn forget_removed(&mut self, earlier: &BTreeMap<GroupId, ObservedGroup>) {
        let groups = earlier.values().chain(self.groups.values());
        let known: BTreeSet<_> = groups.map(|group| group.fingerprint).collect();
        self.saved.runs.retain(|(hash, ..), _| known.contains(hash));
        self.unshared.retain(|(hash, ..)| known.contains(hash));

        self.saved
            .good_sites
            .retain(|id, _| self.groups.contains_key(id));
        self.saved
            .firewalls
            .retain(|id, _| self.groups.contains_key(id));
        self.saved
            .split_brains
            .retain(|id, _| self.groups.contains_key(id));

        let compared = &self.comparisons;
        self.saved.setups.retain(|id, _| compared.contains_key(id));
        self.saved.mounts.retain(|id, _| compared.contains_key(id));
    }

    /// Creates the state of an address from the saved evidence, unless the group's resources have changed.
    fn stored_address(&self, group: &ResourceGroup, label: &str, id: AddressKey) -> ServiceAddress {
        let mut address = ServiceAddress::new(group, label, id);
        if let Some(StoredProbe(hash, proven, has_probed)) = self.saved.ports.get(&id.ip)
            && *hash == address.fingerprint
            && id.public_of.is_none()
        {
            address.proven = proven.clone();
            address.has_probed = *has_probed;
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
