//! Compares haresources with the groups that ran before, under this daemon or the previous one.
//! Removed resources are stopped, new ones are started, and the rest keep running.

use super::action::{Event, SaveUrgency};
use super::definition::{CommonDrivers, NodeConfiguration};
use super::probation::Probation;
use super::saved::SavedState;
use super::state::{Earlier, Group, GroupHandle, Origin, ResourceId, ResourceRecord, WarmServices};
use super::supervisor::Supervisor;
use std::collections::BTreeMap;
use systole_config::{AddressSpec, Resource, ResourceChanges, ResourceGroup, dropped_groups};
use systole_types::{GroupId, Moment};

impl SavedState {
    /// Returns the definition that `group`, which is one of `groups`, had before the edit.
    fn earlier(&self, group: &ResourceGroup, groups: &[ResourceGroup]) -> Option<ResourceGroup> {
        let mut earlier = group.earlier(&self.configured, groups)?.clone();
        let Some(probation) = self.probations.get(&earlier.key) else {
            return Some(earlier);
        };

        // No proven service depends on an addition. One that seems to has yet to stop, and was only saved
        // after its replacement.
        let mut proven = earlier.resources.clone();
        proven.retain(|it| !probation.is_addition(&it.word));
        let undone = ResourceChanges::between(&earlier.resources, &proven).ended;
        let is_misplaced = undone.iter().any(|it| it.restart_cause.is_some());
        let keeps_addition = group
            .resources
            .iter()
            .any(|it| probation.is_addition(&it.word));
        if is_misplaced && !keeps_addition {
            earlier
                .resources
                .sort_by_key(|it| probation.is_addition(&it.word));
        }
        Some(earlier)
    }

    /// Returns the part of `group`, which is one of `groups`, that has not worked yet.
    fn probation(&self, group: &ResourceGroup, groups: &[ResourceGroup]) -> Probation {
        if self.configured.is_empty() {
            return Probation::default();
        }
        let Some(earlier) = self.earlier(group, groups) else {
            return Probation::of_new_group(group);
        };
        let previous = self.probations.get(&earlier.key).cloned();
        Probation::of_change(&earlier, &previous.unwrap_or_default(), group)
    }

    /// Returns the resources that must stop before the new definition of `group` applies, as a group
    /// of their own.
    fn removed_from(&self, group: &ResourceGroup, all: &[ResourceGroup]) -> Option<ResourceGroup> {
        let earlier = self.earlier(group, all)?;
        let ended = ResourceChanges::between(&earlier.resources, &group.resources).ended;
        let mut resources: Vec<_> = ended.into_iter().map(|ended| ended.resource).collect();
        spare_moved_addresses(&mut resources, all);

        (!resources.is_empty()).then_some(ResourceGroup {
            resources,
            ..earlier
        })
    }
}

/// Leaves an address that has changed groups to its new group, which may have adopted it already.
fn spare_moved_addresses(to_stop: &mut Vec<Resource>, groups: &[ResourceGroup]) {
    to_stop.retain(|resource| !groups.iter().any(|group| group.has_address(resource)));
}

/// Adds the groups of a configuration to a supervisor.
pub(super) struct GroupBuilder<'a> {
    pub supervisor: &'a mut Supervisor,
    pub configuration: NodeConfiguration<'a>,
    pub previous: &'a SavedState,
    pub drivers: CommonDrivers<'a>,
    pub labels: BTreeMap<String, String>,
    pub now: Moment,
}

impl GroupBuilder<'_> {
    /// Adds a group of haresources, and the resources that it has lost as a group of their own.
    pub fn add_configured(&mut self, definition: &ResourceGroup) -> GroupHandle {
        let all = self.configuration.groups;
        let handle = self.add(definition, Origin::Configured);

        let mut probation = self.previous.probation(definition, all);
        let Supervisor {
            groups, resources, ..
        } = &mut *self.supervisor;
        for (index, service) in groups[handle.0].services() {
            let users = &mut resources[service.resource.0].users;
            users.push(handle.member(index));
            // A check that never runs cannot be awaited.
            if !service.is_monitored {
                probation.checks.remove(&service.word);
            }
        }
        self.supervisor.group_mut(handle).probation = probation;
        if let Some(health) = self.previous.health.get(&definition.key) {
            self.supervisor.group_mut(handle).restore_health(health);
        }

        if let Some(removed) = self.previous.removed_from(definition, all) {
            let earlier = self.add_outdated(&removed, Origin::RemovedFrom(handle));
            self.supervisor.group_mut(handle).earlier = Earlier::Pending(earlier);
            let part = ResourceGroup {
                id: definition.id,
                ..removed
            };
            self.supervisor.stopping.insert(earlier, part);
        }
        handle
    }

    /// Adds a group that haresources no longer has, and that may or may not run here.
    pub fn add_removed(&mut self, definition: ResourceGroup) -> GroupHandle {
        let addresses = definition.resources.iter().filter_map(Resource::address);
        let origin = Origin::Removed {
            addresses: addresses.collect(),
        };
        let mut own = definition.clone();
        spare_moved_addresses(&mut own.resources, self.configuration.groups);

        let handle = self.add_outdated(&own, origin);
        self.supervisor.unchecked.insert(handle, definition);
        handle
    }

    /// Adds a removed group that runs here. If the line has returned meanwhile, only the resources that
    /// it lacks are stopped. Returns `None` if there are none.
    pub fn add_stopping(&mut self, mut definition: ResourceGroup) -> Option<GroupHandle> {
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
            return None;
        }

        let handle = self.add_outdated(&definition, Origin::Stopping);
        self.supervisor.stopping.insert(handle, definition);
        Some(handle)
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

        let Supervisor {
            resources,
            resource_ids,
            ..
        } = &mut *self.supervisor;
        let identify = |resource: &Resource| {
            let identity = resource.identity().unwrap_or_else(|| resource.word.clone());
            *resource_ids.entry(identity).or_insert_with(|| {
                resources.push(ResourceRecord::default());
                ResourceId(resources.len() - 1)
            })
        };
        let defaults = self.configuration.service_defaults;
        let group = Group::new(definition, label, origin, defaults, self.now, identify);

        self.supervisor.groups.push(group);
        GroupHandle(self.supervisor.groups.len() - 1)
    }
}

impl Supervisor {
    /// Creates the supervisor of a daemon that follows `previous`. It knows nothing about the resources
    /// until they are inspected.
    pub fn new(
        configuration: NodeConfiguration<'_>,
        mut previous: SavedState,
        now: Moment,
    ) -> Self {
        let groups = configuration.groups;
        previous.recall_returned(groups);
        previous.forget_released(groups);

        let mut supervisor = Supervisor::empty();
        supervisor.configured = groups.to_vec();
        supervisor.present = previous.present.clone();
        supervisor.adoption_deadline = previous.adoption_deadline.clone();
        let mut builder = GroupBuilder {
            supervisor: &mut supervisor,
            configuration,
            previous: &previous,
            drivers: CommonDrivers::choose(groups.iter().chain(&previous.configured)),
            labels: systole_config::labels(groups),
            now,
        };

        for group in groups {
            builder.add_configured(group);
        }
        for group in dropped_groups(&previous.configured, groups) {
            builder.add_removed(group);
        }
        for group in &previous.stopping {
            builder.add_stopping(group.clone());
        }
        supervisor
    }

    /// Returns whether the group runs here as it was defined before the edit. If not, its earlier
    /// definition is forgotten, after any warm services of that have stopped.
    pub(super) fn settle_earlier(&mut self, current: GroupHandle, present: &[AddressSpec]) -> bool {
        let Some(earlier) = self.earlier(current) else {
            return false;
        };
        let mut addresses = self.group(current).addresses.clone();
        addresses.extend_from_slice(&self.group(earlier).addresses);
        if self.group(current).is_known_here() || self.was_left_here(earlier, &addresses, present) {
            return true;
        }

        if self.group(earlier).warm_services_may_run() {
            self.group_mut(current).earlier = Earlier::Cooling(earlier);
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

    /// Forgets the services of an outdated definition that have stopped. A rollback adds them again, and
    /// must not take them for crashed.
    pub(super) fn record_partly_removed(&mut self, outdated: GroupHandle) {
        let Some(rest) = self.stopping.get_mut(&outdated) else {
            return;
        };
        for (_, service) in self.groups[outdated.0].services() {
            if service.state.is_stopped()
                && let Some(position) = rest
                    .resources
                    .iter()
                    .rposition(|it| it.word == service.word)
            {
                rest.resources.remove(position);
            }
        }
        self.save(SaveUrgency::Soon);
    }

    /// Records that nothing remains to be stopped of an outdated definition.
    pub(super) fn record_removed(&mut self, outdated: GroupHandle) {
        self.unchecked.remove(&outdated);
        self.stopping.remove(&outdated);
        self.save(SaveUrgency::Soon);

        let id = self.definition(outdated).id;
        if !self.configured.iter().any(|group| group.id == id) {
            self.present.remove(&id);
        }

        let group = self.group(outdated);
        if !matches!(group.origin, Origin::RemovedFrom(_)) {
            self.events.push_back(Event::Removed(id));
        }
    }
}
