//! Takes over another configuration while the daemon runs (decision 55).
//!
//! A group that was not edited keeps its handle, and nothing happens to it. An edited group gets a new
//! handle, as under a new daemon, and inherits what is known of the services that it keeps.

use super::action::{Event, SaveUrgency};
use super::changes::GroupBuilder;
use super::definition::{CommonDrivers, NodeConfiguration};
use super::lifecycle::MemberFailure;
use super::probation::ProbationStage;
use super::saved::SavedState;
use super::state::{GroupHandle, Origin, Presence, WarmServices};
use super::supervisor::Supervisor;
use std::collections::{BTreeMap, BTreeSet};
use systole_config::{ResourceGroup, dropped_groups};
use systole_types::{GroupId, Moment};

/// The handles that [`Supervisor::configure`] has created and ended.
#[derive(Debug, Default)]
pub struct ReplacedGroups {
    /// The driver must cancel their procedures and monitoring, and ask nothing more about them.
    pub retired: Vec<GroupHandle>,
    /// The added and the edited groups. The core has each of them inspected.
    pub configured: Vec<GroupHandle>,
    /// The removed groups. [`Event::Remove`] follows for each.
    pub removed: Vec<GroupHandle>,
}

impl Supervisor {
    /// Returns the groups whose last change has failed. A reload counts them as edited, which repeats
    /// the change.
    pub fn failed_changes(&self) -> BTreeSet<GroupId> {
        let mut failed = BTreeSet::new();
        for handle in self.configured_groups() {
            let group = self.group(handle);
            let is_stuck = self
                .parts_removed_from(handle)
                .any(|it| self.stuck.contains_key(&it));
            if group.probation.has_failed() || group.change_failure.is_some() || is_stuck {
                failed.insert(group.definition.id);
            }
        }
        failed
    }

    /// Takes over a configuration in which each address stays with its group. No job may be running
    /// for a group that is `edited` or removed.
    pub fn configure(
        &mut self,
        configuration: NodeConfiguration<'_>,
        edited: &BTreeSet<GroupId>,
        now: Moment,
    ) -> ReplacedGroups {
        let groups = configuration.groups;
        let mut previous = self.saved_state();
        previous.recall_returned(groups);
        previous.forget_released(groups);
        self.present.clone_from(&previous.present);
        self.released.clear();

        let mut replaced = ReplacedGroups::default();
        let (kept, before) = self.retire_changed(groups, edited, &mut replaced);
        let interrupted = self.retire_removals(groups, &kept, &mut replaced);
        self.configured = groups.to_vec();
        // The deadline describes the state in which this daemon has found a group.
        let adoptable = &mut self.adoption_deadline.groups;
        adoptable.retain(|id| kept.contains_key(id));

        let labels = systole_config::labels(groups);
        let mut in_use = Vec::new();
        for handle in kept.values() {
            let group = self.group_mut(*handle);
            if let Some(label) = labels.get(&group.definition.key) {
                group.label.clone_from(label);
            }
            in_use.push(group.definition.clone());
        }

        let drivers = CommonDrivers::choose(groups.iter().chain(&previous.configured));
        let mut builder = GroupBuilder {
            supervisor: self,
            configuration,
            previous: &previous,
            drivers: drivers.keeping(&in_use),
            labels,
            now,
        };
        for group in groups.iter().filter(|it| !kept.contains_key(&it.id)) {
            let handle = builder.add_configured(group);
            if let Some(old) = before.get(&group.id) {
                builder.supervisor.continue_group(*old, handle);
            }
            replaced.configured.push(handle);
        }
        add_removals(&mut builder, &previous, &before, &mut replaced);
        for definition in interrupted {
            replaced.removed.extend(builder.add_stopping(definition));
        }

        self.save(SaveUrgency::Immediately);
        for handle in &replaced.removed {
            self.events.push_back(Event::Remove(*handle));
        }
        replaced
    }

    /// Returns whether the services of an edited group can be monitored before it is inspected.
    pub fn may_resume_monitoring(&self, handle: GroupHandle) -> bool {
        let group = self.group(handle);
        group.presence == Presence::Present
            && group.failure().is_none()
            && group.probation.stage != ProbationStage::Watching
    }

    /// Retires the edited and the removed groups. Returns the handles of the others, and of these.
    fn retire_changed(
        &mut self,
        groups: &[ResourceGroup],
        edited: &BTreeSet<GroupId>,
        replaced: &mut ReplacedGroups,
    ) -> (HandlesById, HandlesById) {
        let remaining: BTreeSet<_> = groups.iter().map(|group| group.id).collect();
        let mut kept = BTreeMap::new();
        let mut retired = BTreeMap::new();
        for handle in self.configured_groups() {
            let id = self.definition(handle).id;
            if remaining.contains(&id) && !edited.contains(&id) {
                kept.insert(id, handle);
                continue;
            }

            retired.insert(id, handle);
            let parts: Vec<_> = self.parts_removed_from(handle).collect();
            for outdated in parts.into_iter().chain([handle]) {
                self.retire(outdated, replaced);
            }
        }
        (kept, retired)
    }

    /// Retires the removals that have failed, or whose line has returned. Returns what is left of them.
    fn retire_removals(
        &mut self,
        groups: &[ResourceGroup],
        kept: &HandlesById,
        replaced: &mut ReplacedGroups,
    ) -> Vec<ResourceGroup> {
        let mut interrupted = Vec::new();
        for handle in self.removed_groups() {
            let key = &self.definition(handle).key;
            let mut changed = groups.iter().filter(|it| !kept.contains_key(&it.id));
            let has_returned = changed.any(|group| group.key == *key);
            if has_returned || self.stuck.contains_key(&handle) {
                let rest = self.stopping.get(&handle).cloned();
                // The returned group stops the rest of its own earlier definition.
                interrupted.extend(rest.filter(|rest| !groups.iter().any(|it| it.id == rest.id)));
                self.retire(handle, replaced);
            }
        }
        interrupted
    }

    fn parts_removed_from(&self, group: GroupHandle) -> impl Iterator<Item = GroupHandle> {
        let outdated = self.stopping.keys().copied();
        outdated.filter(
            move |it| matches!(self.group(*it).origin, Origin::RemovedFrom(of) if of == group),
        )
    }

    fn retire(&mut self, handle: GroupHandle, replaced: &mut ReplacedGroups) {
        self.stopping.remove(&handle);
        self.unchecked.remove(&handle);
        self.stuck.remove(&handle);
        replaced.retired.push(handle);

        let group = &mut self.groups[handle.0];
        let was_configured = matches!(group.origin, Origin::Configured);
        group.origin = Origin::Retired;
        for (_, service) in group.services() {
            let users = &mut self.resources[service.resource.0].users;
            users.retain(|user| user.group != handle);
        }
        if !was_configured {
            return;
        }

        let key = group.definition.key.clone();
        self.cooled.remove(&group.definition.id);
        self.probations.remove(&key);
        if group.probation.has_failed() {
            let problem = None;
            self.events.push_back(Event::ChangeProblem { key, problem });
        }
    }

    /// Gives the new definition of a group what is known of the old one.
    fn continue_group(&mut self, old: GroupHandle, new: GroupHandle) {
        self.inherit_services(old, new);
        if let Some(earlier) = self.earlier(new) {
            self.inherit_services(old, earlier);
        }

        let failure = self.inherited_failure(old, new);
        let (presence, is_unmanaged) = (self.group(old).presence, self.group(old).is_unmanaged);
        let had_address = self.group(old).had_address;
        let group = self.group_mut(new);
        group.had_address = had_address;
        group.presence = presence;
        group.is_unmanaged = is_unmanaged;
        if let Some((index, failure)) = failure {
            group.set_failure(index, failure);
        }

        if self.loses_warm_service(old, new) {
            self.present.insert(self.definition(new).id);
        }
        match presence {
            Presence::Present => self.save_probation(new),
            Presence::Absent => _ = self.settle_earlier(new, &[]),
            Presence::Unknown | Presence::Withdrawn => {}
        }
    }

    /// Returns whether a service that may run here as a warm one stays in its group without being warm.
    /// Only a job stops that, and maintenance may delay the job past the next edit.
    fn loses_warm_service(&self, old: GroupHandle, new: GroupHandle) -> bool {
        let old = self.group(old);
        let was_warm = |resource| {
            old.services()
                .any(|(_, it)| it.is_warm && it.resource == resource)
        };
        let mut services = self.group(new).services();
        old.warm_services_may_run() && services.any(|(_, it)| !it.is_warm && was_warm(it.resource))
    }

    fn inherit_services(&mut self, old: GroupHandle, new: GroupHandle) {
        let mut known = BTreeMap::new();
        for (_, service) in self.group(old).services() {
            // Failures and repairs pass only to the group's new definition, and by rules of their own.
            let mut state = service.state.clone();
            state.forget_failure();
            state.end_repair();
            known.insert(service.resource, (state, service.evidence));
        }

        for (_, service) in self.group_mut(new).services_mut() {
            let Some((state, evidence)) = known.get(&service.resource) else {
                continue;
            };
            service.evidence = *evidence;
            if !service.state.is_in_repair() {
                service.state = state.clone();
            }
        }
    }

    fn inherited_failure(
        &self,
        old: GroupHandle,
        new: GroupHandle,
    ) -> Option<(usize, MemberFailure)> {
        let (index, failure) = self.group(old).failure()?;
        let resource = self.service(old.member(index))?.resource;
        let mut services = self.group(new).services();
        let (index, _) = services.find(|(_, service)| service.resource == resource)?;
        Some((index, failure))
    }
}

type HandlesById = BTreeMap<GroupId, GroupHandle>;

/// Adds the groups that this reload removes. `before` has their retired handles.
fn add_removals(
    builder: &mut GroupBuilder<'_>,
    previous: &SavedState,
    before: &HandlesById,
    replaced: &mut ReplacedGroups,
) {
    for definition in dropped_groups(&previous.configured, builder.configuration.groups) {
        // The others were removed before this daemon started.
        let Some(old) = before.get(&definition.id).copied() else {
            continue;
        };

        let id = definition.id;
        let removed = if builder.supervisor.group(old).is_known_here() {
            builder.add_stopping(definition)
        } else {
            Some(builder.add_removed(definition))
        };
        let supervisor = &mut *builder.supervisor;
        let Some(handle) = removed else {
            supervisor.events.push_back(Event::Removed(id));
            continue;
        };

        supervisor.inherit_services(old, handle);
        if supervisor.group(old).warm == WarmServices::Stopped {
            supervisor.group_mut(handle).warm = WarmServices::Stopped;
        }
        replaced.removed.push(handle);
    }
}
