//! Compares haresources with the groups of the previous daemon. Removed resources are stopped, new
//! ones are started, and the rest keep running.

use super::action::{Event, SavedPart};
use super::definition::{CommonDrivers, NodeConfiguration};
use super::probation::{Probation, Probations};
use super::state::{Earlier, Group, GroupHandle, Origin, ResourceId, ResourceRecord, WarmServices};
use super::supervisor::{AdoptionDeadline, Supervisor};
use crate::maintenance::Maintenance;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use systole_config::{AddressSpec, Resource, ResourceChanges, ResourceGroup};
use systole_types::{GroupId, Moment};

/// What one daemon tells the next. The default is a node that has just booted.
#[derive(Debug, Clone, Default)]
pub struct PreviousRun {
    /// Its groups. Each ends with the resources that were removed from it and had not stopped yet.
    pub configured: Vec<ResourceGroup>,
    /// Removed groups that it was still stopping.
    pub stopping: Vec<ResourceGroup>,
    /// The groups whose warm services it had stopped. If those run, somebody else has started them.
    pub cooled: BTreeSet<GroupId>,
    pub probations: Probations,
}

impl PreviousRun {
    /// Leaves the `released` resources running, unless `groups` still has them.
    pub fn release(&mut self, mut released: Vec<Resource>, groups: &[ResourceGroup]) {
        for current in groups.iter().flat_map(|group| &group.resources) {
            released.retain(|resource| resource.word != current.word);
        }
        for group in &mut self.configured {
            group
                .resources
                .retain(|resource| !released.contains(resource));
        }
    }

    /// Returns the part of `group`, which is one of `groups`, that has not worked yet.
    fn probation(&self, group: &ResourceGroup, groups: &[ResourceGroup]) -> Probation {
        if self.configured.is_empty() {
            return Probation::default();
        }
        let Some(earlier) = group.earlier(&self.configured, groups) else {
            return Probation::of_new_group(group);
        };
        let previous = self.probations.get(&earlier.key).cloned();
        Probation::of_change(earlier, &previous.unwrap_or_default(), group)
    }

    /// Returns the resources that must stop before the new definition of `group` applies, as a group
    /// of their own.
    fn removed_from(&self, group: &ResourceGroup, all: &[ResourceGroup]) -> Option<ResourceGroup> {
        let earlier = group.earlier(&self.configured, all)?;
        let ended = ResourceChanges::between(&earlier.resources, &group.resources).ended;
        let mut resources: Vec<_> = ended.into_iter().map(|ended| ended.resource).collect();
        spare_moved_addresses(&mut resources, all);

        (!resources.is_empty()).then(|| ResourceGroup {
            resources,
            ..earlier.clone()
        })
    }
}

/// Returns the groups in `before` that have no successor in `groups`.
pub fn dropped(before: &[ResourceGroup], groups: &[ResourceGroup]) -> Vec<ResourceGroup> {
    let continued: BTreeSet<_> = groups
        .iter()
        .filter_map(|group| group.earlier(before, groups))
        .map(|old| old.id)
        .collect();
    before
        .iter()
        .filter(|old| !continued.contains(&old.id))
        .cloned()
        .collect()
}

/// Leaves an address that has changed groups to its new group, which may have adopted it already.
fn spare_moved_addresses(to_stop: &mut Vec<Resource>, groups: &[ResourceGroup]) {
    to_stop.retain(|resource| !groups.iter().any(|group| group.has_address(resource)));
}

/// Adds groups to a new supervisor.
struct Builder<'a> {
    supervisor: Supervisor,
    configuration: NodeConfiguration<'a>,
    previous: &'a PreviousRun,
    drivers: CommonDrivers<'a>,
    labels: BTreeMap<String, String>,
    /// By identity.
    resource_ids: BTreeMap<String, ResourceId>,
}

impl Builder<'_> {
    fn add_configured(&mut self, definition: &ResourceGroup) {
        let all = self.configuration.groups;
        let handle = self.add(definition, Origin::Configured);

        let mut probation = self.previous.probation(definition, all);
        let Supervisor {
            groups, resources, ..
        } = &mut self.supervisor;
        for (index, service) in groups[handle.0].services() {
            let users = &mut resources[service.resource.0].users;
            users.push(handle.member(index));
            // A check that never runs cannot be awaited.
            if !service.is_monitored {
                probation.checks.remove(&service.word);
            }
        }
        self.supervisor.group_mut(handle).probation = probation;

        if let Some(removed) = self.previous.removed_from(definition, all) {
            let earlier = self.add_outdated(&removed, Origin::RemovedFrom(handle));
            self.supervisor.group_mut(handle).earlier = Earlier::Pending(earlier);
            let part = ResourceGroup {
                id: definition.id,
                ..removed
            };
            self.supervisor.stopping.insert(earlier, part);
        }
    }

    fn add_removed(&mut self, definition: ResourceGroup) {
        let addresses = definition.resources.iter().filter_map(Resource::address);
        let origin = Origin::Removed {
            addresses: addresses.collect(),
        };
        let mut own = definition.clone();
        spare_moved_addresses(&mut own.resources, self.configuration.groups);

        let handle = self.add_outdated(&own, origin);
        self.supervisor.unchecked.insert(handle, definition);
    }

    /// Continues a removal that the previous daemon has begun. If the line has returned meanwhile, only
    /// the resources that it lacks are stopped.
    fn add_stopping(&mut self, mut definition: ResourceGroup) {
        let all = self.configuration.groups;
        let before = [definition.clone()];
        let continues =
            |it: &&ResourceGroup| it.key == definition.key || it.earlier(&before, all).is_some();
        if let Some(returned) = all.iter().find(continues) {
            let is_kept = |old: &Resource| returned.resources.iter().any(|it| it.word == old.word);
            definition.resources.retain(|resource| !is_kept(resource));
            definition.id = GroupId::of_key(&format!("removed {}", definition.key));
        }
        spare_moved_addresses(&mut definition.resources, all);
        if definition.resources.is_empty() {
            return;
        }

        let handle = self.add_outdated(&definition, Origin::Stopping);
        self.supervisor.stopping.insert(handle, definition);
    }

    fn add_outdated(&mut self, definition: &ResourceGroup, origin: Origin) -> GroupHandle {
        let handle = self.add(definition, origin);
        if self.previous.cooled.contains(&definition.id) {
            self.supervisor.group_mut(handle).warm = WarmServices::Stopped;
        }
        handle
    }

    fn add(&mut self, definition: &ResourceGroup, origin: Origin) -> GroupHandle {
        let definition = self.drivers.localise(definition, self.configuration.me);
        let label = self.labels.get(&definition.key).unwrap_or(&definition.key);
        let label = label.clone();

        let resources = &mut self.supervisor.resources;
        let identify = |resource: &Resource| {
            let identity = resource.identity().unwrap_or_else(|| resource.word.clone());
            *self.resource_ids.entry(identity).or_insert_with(|| {
                resources.push(ResourceRecord::default());
                ResourceId(resources.len() - 1)
            })
        };
        let defaults = self.configuration.service_defaults;
        let group = Group::new(definition, label, origin, defaults, identify);

        self.supervisor.groups.push(group);
        GroupHandle(self.supervisor.groups.len() - 1)
    }
}

impl Supervisor {
    /// Creates the supervisor of a daemon that follows `previous`. It knows nothing about the resources
    /// until they are inspected.
    pub fn new(configuration: NodeConfiguration<'_>, previous: &PreviousRun, now: Moment) -> Self {
        let groups = configuration.groups;
        let supervisor = Supervisor {
            groups: Vec::new(),
            resources: Vec::new(),
            configured: groups.to_vec(),
            stopping: BTreeMap::new(),
            unchecked: BTreeMap::new(),
            cooled: BTreeSet::new(),
            probations: Probations::new(),
            adoption_deadline: AdoptionDeadline::default(),
            maintenance: Maintenance::default(),
            is_inspecting: false,
            created: now,
            events: VecDeque::new(),
        };
        let mut builder = Builder {
            supervisor,
            configuration,
            previous,
            drivers: CommonDrivers::choose(groups.iter().chain(&previous.configured)),
            labels: systole_config::labels(groups),
            resource_ids: BTreeMap::new(),
        };

        for group in groups {
            builder.add_configured(group);
        }
        for group in dropped(&previous.configured, groups) {
            builder.add_removed(group);
        }
        for group in &previous.stopping {
            builder.add_stopping(group.clone());
        }
        builder.supervisor
    }

    /// Returns what the next daemon must know, in case this one is killed.
    pub fn saved_state(&self) -> PreviousRun {
        let mut configured = self.configured.clone();
        let mut stopping = Vec::new();
        for part in self.stopping.values() {
            match configured.iter_mut().find(|group| group.id == part.id) {
                Some(group) => group.resources.extend(part.resources.iter().cloned()),
                None => stopping.push(part.clone()),
            }
        }
        configured.extend(self.unchecked.values().cloned());

        PreviousRun {
            configured,
            stopping,
            cooled: self.cooled.clone(),
            probations: self.probations.clone(),
        }
    }

    /// Returns the groups whose warm services are stopped.
    pub fn cooled_groups(&self) -> &BTreeSet<GroupId> {
        &self.cooled
    }

    /// Returns the unproven changes of the groups that have run on this node.
    pub fn probations(&self) -> &Probations {
        &self.probations
    }

    /// Returns the groups whose removed resources have not stopped yet.
    pub fn unfinished_removals(&self) -> Vec<GroupId> {
        self.stopping.values().map(|group| group.id).collect()
    }

    /// Returns whether the group runs here as it was defined before the edit. If not, its earlier
    /// definition is forgotten, after any warm services of that have stopped.
    pub(super) fn settle_earlier(&mut self, current: GroupHandle, present: &[AddressSpec]) -> bool {
        let Some(earlier) = self.earlier(current) else {
            return false;
        };
        let mut addresses = self.group(current).addresses.clone();
        addresses.extend_from_slice(&self.group(earlier).addresses);
        if self.was_left_here(earlier, &addresses, present) {
            return true;
        }

        if self.group(earlier).warm_services_may_run() {
            self.group_mut(current).earlier = Earlier::Cooling;
            self.events.push_back(Event::Remove(earlier));
        } else {
            self.forget_earlier(current);
        }
        false
    }

    pub(super) fn forget_earlier(&mut self, current: GroupHandle) {
        if let Some(earlier) = self.earlier(current) {
            self.group_mut(current).earlier = Earlier::None;
            self.record_removed(earlier);
        }
    }

    /// Records that nothing remains to be stopped of an outdated definition.
    pub(super) fn record_removed(&mut self, outdated: GroupHandle) {
        self.unchecked.remove(&outdated);
        // One save is enough for any number of groups that were not running here.
        if self.stopping.remove(&outdated).is_some() || self.unchecked.is_empty() {
            self.events.push_back(Event::Save(SavedPart::Groups));
        }
    }
}
