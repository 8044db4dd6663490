//! What one daemon tells the next, so that a restart resumes where the previous one has stopped.

use super::action::{Event, SaveUrgency};
use super::health::GroupHealth;
use super::probation::Probations;
use super::supervisor::Supervisor;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use systole_config::ResourceGroup;
use systole_types::{GroupId, Moment};

/// The state of a supervisor that an inspection cannot find out. The default is a node that has just
/// booted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedState {
    /// Its groups. Each ends with the resources that were removed from it and have not stopped yet.
    pub configured: Vec<ResourceGroup>,
    /// Removed groups that it is still stopping.
    pub stopping: Vec<ResourceGroup>,
    /// The groups whose warm services it has stopped. If those run, somebody else has started them.
    pub cooled: BTreeSet<GroupId>,
    /// The groups that it has not stopped. Their services outlast their addresses, which expire.
    #[serde(default)]
    pub present: BTreeSet<GroupId>,
    pub probations: Probations,
    /// By the key of the group.
    #[serde(default)]
    pub health: BTreeMap<String, GroupHealth>,
    /// The resources, as written, that keep running if the next configuration lacks them.
    pub released: BTreeSet<String>,
    pub adoption_deadline: AdoptionDeadline,
}

/// The groups with a route but no service address that a daemon has left running for the next. For
/// other groups, their addresses show that, and the lifetime of those is the deadline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptionDeadline {
    pub groups: Vec<GroupId>,
    pub until: Moment,
}

impl AdoptionDeadline {
    /// Returns the whole seconds that remain for adopting the group.
    pub(super) fn seconds_left(&self, group: GroupId, now: Moment) -> Option<u32> {
        let seconds = u32::try_from(self.until.since(now).as_secs()).ok()?;
        (seconds > 0 && self.groups.contains(&group)).then_some(seconds)
    }
}

impl SavedState {
    /// Turns each removed group whose line is in `groups` again into the earlier definition of that line.
    /// The group then counts as running here until all of it has stopped.
    pub(super) fn recall_returned(&mut self, groups: &[ResourceGroup]) {
        for removed in std::mem::take(&mut self.stopping) {
            if !groups.iter().any(|group| group.id == removed.id) {
                self.stopping.push(removed);
                continue;
            }

            let mut resources = removed.resources.iter();
            if resources.any(|resource| resource.options.warm != Some(true)) {
                self.present.insert(removed.id);
            }
            self.configured.push(removed);
        }
    }

    /// Forgets the released resources that `groups` lacks, so that nothing stops them.
    pub(super) fn forget_released(&mut self, groups: &[ResourceGroup]) {
        let mut released = std::mem::take(&mut self.released);
        for current in groups.iter().flat_map(|group| &group.resources) {
            released.remove(&current.word);
        }
        for group in &mut self.configured {
            group
                .resources
                .retain(|resource| !released.contains(&resource.word));
        }
    }
}

impl Supervisor {
    /// Returns what the next daemon must know, in case this one is killed.
    pub fn saved_state(&self) -> SavedState {
        let mut configured = self.configured.clone();
        let mut stopping = Vec::new();
        for part in self.stopping.values() {
            match configured.iter_mut().find(|group| group.id == part.id) {
                Some(group) => group.resources.extend(part.resources.iter().cloned()),
                None => stopping.push(part.clone()),
            }
        }
        configured.extend(self.unchecked.values().cloned());

        let mut health = BTreeMap::new();
        for handle in self.configured_groups() {
            let members = self.group(handle).saved_health();
            if !members.is_empty() {
                health.insert(self.definition(handle).key.clone(), members);
            }
        }

        SavedState {
            health,
            configured,
            stopping,
            cooled: self.cooled.clone(),
            present: self.present.clone(),
            probations: self.probations.clone(),
            released: self.released.clone(),
            adoption_deadline: self.left_running.clone(),
        }
    }

    /// Leaves these resources running if the next configuration lacks them, because they ran before
    /// the change that is about to be rolled back.
    pub fn release(&mut self, words: BTreeSet<String>) {
        self.released = words;
        self.save(SaveUrgency::Immediately);
    }

    /// Lets the next daemon adopt those of `groups` that run here without a service address.
    pub fn leave_running(&mut self, groups: &[GroupId], until: Moment) {
        let mut routed = Vec::new();
        for handle in self.configured_groups() {
            let group = self.group(handle);
            let is_routed = group.definition.route.is_some() && group.addresses.is_empty();
            if is_routed && group.is_held() && groups.contains(&group.definition.id) {
                routed.push(group.definition.id);
            }
        }

        if !routed.is_empty() {
            self.left_running = AdoptionDeadline {
                groups: routed,
                until,
            };
        }
        self.save(SaveUrgency::Immediately);
    }

    pub(super) fn save(&mut self, urgency: SaveUrgency) {
        self.events.push_back(Event::Save(urgency));
    }
}
