//! Applies changes to haresources across a daemon restart. Removed resources are stopped, new ones
//! are started, and the rest keep running.

use super::context::ExecutorContext;
use super::error::StuckMember;
use super::order::StopOrder;
use super::probation::{self, Probation, Probations};
use super::runner::GroupRunner;
use super::stop::StopScope;
use crate::task::Locked;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use systole_config::{AddressSpec, Resource, ResourceChanges, ResourceGroup};
use systole_host::state;
use systole_io::files;
use systole_protocol::bridge::LogLevel;
use systole_protocol::changes::PendingChanges;
use systole_types::{GroupId, JobOutcome};

/// The file with the group definitions. It is in the run directory, so a reboot clears it.
const FILE: &str = "lines";
/// The file with removed groups that are still being stopped.
const GONE: &str = "gone";
/// The file with the groups whose removed resources have not stopped yet.
const STOPPING: &str = "stopping";
/// The file with the groups whose warm services Systole has stopped.
const COLD: &str = "cold";
/// The file with resources that the next daemon must not stop, although they are removed.
const RELEASED: &str = "released";

/// Reads the group definitions saved by the daemon's previous run. Returns `None` if the file is
/// missing or incompatible.
///
/// # Errors
/// The file exists, but cannot be read.
pub fn read(run_dir: &Path) -> files::Result<Option<Vec<ResourceGroup>>> {
    state::load_runtime(run_dir, FILE)
}

/// Reads the progress of a change from the files of a released daemon, which cannot be asked for it.
///
/// # Errors
/// A file exists, but cannot be read.
pub fn read_changes(run_dir: &Path) -> files::Result<PendingChanges> {
    Ok(PendingChanges {
        unproven: probation::unproven(&probation::read(run_dir)?),
        removals: state::load_runtime(run_dir, STOPPING)?.unwrap_or_default(),
    })
}

/// Reports the progress of the last change from memory, because a full `/run` takes no files.
#[derive(Debug, Clone)]
pub struct ChangeTracker(pub(super) Arc<ExecutorContext>);

impl ChangeTracker {
    /// Returns what has not finished.
    pub fn pending(&self) -> PendingChanges {
        let Some(file) = &self.0.groups_file else {
            return PendingChanges::default();
        };
        PendingChanges {
            unproven: probation::unproven(&file.probations.lock()),
            removals: file.ending.lock().iter().map(|group| group.id).collect(),
        }
    }
}

/// Makes the next daemon leave these resources running, if its haresources lacks them.
///
/// # Errors
/// The file cannot be written.
pub fn release(run_dir: &Path, resources: &[&Resource]) -> std::io::Result<()> {
    state::save_runtime(run_dir, RELEASED, resources)
}

/// The groups of the daemon's previous run.
#[derive(Debug, Default)]
pub(super) struct PreviousRun {
    pub configured: Vec<ResourceGroup>,
    /// Removed groups that were still being stopped.
    stopping: Vec<ResourceGroup>,
    cold: BTreeSet<GroupId>,
    probations: Probations,
}

impl PreviousRun {
    /// Reads the files for a daemon that is to run `groups`.
    pub(super) fn read(run_dir: &Path, groups: &[ResourceGroup]) -> files::Result<PreviousRun> {
        let mut released: Vec<Resource> =
            state::load_runtime(run_dir, RELEASED)?.unwrap_or_default();
        for current in groups.iter().flat_map(|group| &group.resources) {
            released.retain(|resource| resource.word != current.word);
        }
        let mut configured = read(run_dir)?.unwrap_or_default();
        for group in &mut configured {
            group
                .resources
                .retain(|resource| !released.contains(resource));
        }

        Ok(PreviousRun {
            configured,
            stopping: state::load_runtime(run_dir, GONE)?.unwrap_or_default(),
            cold: state::load_runtime(run_dir, COLD)?.unwrap_or_default(),
            probations: probation::read(run_dir)?,
        })
    }

    /// Returns whether the warm services of a group were stopped. If they run, somebody else has
    /// started them.
    pub(super) fn has_cooled(&self, group: GroupId) -> bool {
        self.cold.contains(&group)
    }

    /// Returns the part of `group`, which is one of `groups`, that has not worked yet.
    pub(super) fn probation(&self, group: &ResourceGroup, groups: &[ResourceGroup]) -> Probation {
        if self.configured.is_empty() {
            return Probation::default();
        }
        let Some(earlier) = group.earlier(&self.configured, groups) else {
            return Probation::of_new_group(group);
        };
        let previous = self.probations.get(&earlier.key).cloned();
        Probation::of_change(earlier, &previous.unwrap_or_default(), group)
    }
}

/// Persists the current groups and the removed resources that have not stopped yet, in case this
/// process is killed.
#[derive(Debug)]
pub(super) struct GroupsFile {
    run_dir: PathBuf,
    groups: Vec<ResourceGroup>,
    /// Resources still to stop: the removed part of a group, under that group's id, or a whole
    /// removed group.
    ending: Locked<Vec<ResourceGroup>>,
    cold: Locked<BTreeSet<GroupId>>,
    probations: Locked<Probations>,
}

impl GroupsFile {
    pub(super) fn new(
        run_dir: &Path,
        groups: &[ResourceGroup],
        before: &[ResourceGroup],
    ) -> GroupsFile {
        let part = |group: &ResourceGroup| {
            Some(ResourceGroup {
                id: group.id,
                ..removed_resources(before, groups, group)?
            })
        };
        let ending = Locked::new(groups.iter().filter_map(part).collect());
        GroupsFile {
            run_dir: run_dir.to_owned(),
            groups: groups.to_vec(),
            ending,
            cold: Locked::default(),
            probations: Locked::default(),
        }
    }

    pub(super) fn run_dir(&self) -> &Path {
        &self.run_dir
    }

    /// Writes all files.
    pub(super) fn write(&self) -> std::io::Result<()> {
        let mut groups = self.groups.clone();
        let mut gone = Vec::new();
        for ending in self.ending.lock().iter() {
            match groups.iter_mut().find(|group| group.id == ending.id) {
                Some(group) => group.resources.extend(ending.resources.iter().cloned()),
                None => gone.push(ending.clone()),
            }
        }

        let stopping: Vec<_> = self.ending.lock().iter().map(|group| group.id).collect();
        state::save_runtime(&self.run_dir, STOPPING, &stopping)?;
        state::save_runtime(&self.run_dir, COLD, &*self.cold.lock())?;
        probation::write(&self.run_dir, &self.probations.lock())?;
        state::save_runtime(&self.run_dir, GONE, &gone)?;
        state::save_runtime(&self.run_dir, FILE, &groups)
    }

    /// Records that a group is about to be stopped. An unwritable directory was already reported at
    /// start-up.
    fn record_stopping(&self, group: ResourceGroup) {
        self.ending.lock().push(group);
        let _ = self.write();
    }

    pub(super) fn record_probation(&self, key: &str, probation: &Probation) {
        let mut all = self.probations.lock();
        if !probation.is_over() {
            all.insert(key.to_owned(), probation.clone());
        } else if all.remove(key).is_none() {
            return;
        }
        let _ = probation::write(&self.run_dir, &all);
    }

    fn record_cold(&self, id: GroupId, is_cold: bool) {
        let mut cold = self.cold.lock();
        let has_changed = if is_cold {
            cold.insert(id)
        } else {
            cold.remove(&id)
        };
        if has_changed {
            let _ = state::save_runtime(&self.run_dir, COLD, &*cold);
        }
    }

    fn record_stopped(&self, id: GroupId) {
        self.ending.lock().retain(|group| group.id != id);
        let _ = self.write();
    }
}

/// A group that was removed from haresources.
#[derive(Debug)]
pub(super) struct RemovedGroup {
    runner: Arc<GroupRunner>,
    group: ResourceGroup,
    /// All its addresses, including those that other groups have taken over.
    addresses: Vec<AddressSpec>,
    /// Whether the daemon's previous run had begun to stop this group.
    was_ending: bool,
}

/// Returns the resources that must stop before the group's new definition applies, as a group of
/// their own.
pub(super) fn removed_resources(
    before: &[ResourceGroup],
    groups: &[ResourceGroup],
    group: &ResourceGroup,
) -> Option<ResourceGroup> {
    let earlier = group.earlier(before, groups)?;
    let ended = ResourceChanges::between(&earlier.resources, &group.resources).ended;
    let mut resources: Vec<_> = ended.into_iter().map(|ended| ended.resource).collect();
    spare_moved_addresses(&mut resources, groups);
    (!resources.is_empty()).then(|| ResourceGroup {
        resources,
        ..earlier.clone()
    })
}

/// Leaves an address that has changed groups to its new group, which may have adopted it already.
fn spare_moved_addresses(to_stop: &mut Vec<Resource>, groups: &[ResourceGroup]) {
    to_stop.retain(|resource| !groups.iter().any(|group| group.has_address(resource)));
}

/// Returns the groups in `before` that have no successor in `groups`.
pub fn dropped(before: &[ResourceGroup], groups: &[ResourceGroup]) -> Vec<ResourceGroup> {
    let going_on: BTreeSet<_> = groups
        .iter()
        .filter_map(|group| group.earlier(before, groups))
        .map(|old| old.id)
        .collect();
    before
        .iter()
        .filter(|old| !going_on.contains(&old.id))
        .cloned()
        .collect()
}

/// Returns the groups removed from haresources, including those that the daemon's previous run was
/// still stopping.
pub(super) fn to_drop(
    previous: &PreviousRun,
    groups: &[ResourceGroup],
    runner: impl Fn(&ResourceGroup) -> GroupRunner,
) -> Vec<RemovedGroup> {
    let of = |all: &[ResourceGroup], was_ending| -> Vec<RemovedGroup> {
        let dropped = dropped(all, groups).into_iter();
        dropped
            .map(|mut group| {
                let addresses = group
                    .resources
                    .iter()
                    .filter_map(Resource::address)
                    .collect();
                spare_moved_addresses(&mut group.resources, groups);
                RemovedGroup {
                    runner: Arc::new(runner(&group)),
                    group,
                    addresses,
                    was_ending,
                }
            })
            .collect()
    };
    [
        of(&previous.configured, false),
        of(&previous.stopping, true),
    ]
    .into_iter()
    .flatten()
    .collect()
}

impl GroupRunner {
    /// Stops the resources that were removed or changed since the group's previous definition.
    ///
    /// # Errors
    /// Returns the members that may still be running.
    pub(super) async fn stop_removed_resources(
        &self,
        order: StopOrder,
    ) -> Result<(), Vec<StuckMember>> {
        let Some(earlier) = self.memory().earlier.clone() else {
            return Ok(());
        };
        let stuck = earlier.stop_members(StopScope::All, order).await;
        if earlier.conclude_stop(StopScope::All, &stuck) != JobOutcome::Done {
            return Err(stuck);
        }
        // Forget the removed resources only after they have stopped. If a new job cancels this one,
        // it can then finish stopping them.
        self.forget_earlier();
        Ok(())
    }

    /// Whether the group runs on this node as it was defined before haresources changed. If not,
    /// forgets the old definition.
    pub(super) fn runs_previous_definition(&self) -> bool {
        let Some(earlier) = self.memory().earlier.clone() else {
            return false;
        };
        let specs = [self.specs(), earlier.specs()].concat();
        let here = earlier.was_left_here(&specs);
        if !here {
            self.memory().earlier = None;
            earlier.stop_removed_warm_services(self);
        }
        here
    }

    /// Stops the warm services of this outdated definition on a standby, in the background. The
    /// jobs of `current` wait for that.
    fn stop_removed_warm_services(self: &Arc<Self>, current: &GroupRunner) {
        if !self.is_warm() || self.memory().cold {
            return current.forget_earlier();
        }
        let lock = Arc::clone(&current.removal_lock).try_lock_owned();
        let id = current.id;
        let runner = Arc::clone(self);
        tokio::spawn(async move {
            runner.stop_for_good(StopScope::Warm, id).await;
            drop(lock);
        });
    }

    /// Stops removed resources, and then strikes them from the record of the group `id`.
    async fn stop_for_good(&self, scope: StopScope, id: GroupId) {
        if let JobOutcome::Stuck { why } = self.stop(scope, StopOrder::AddressesFirst).await {
            return self.log(LogLevel::Crit, format!("Resource STOP failure: {why}"));
        }
        if let Some(groups_file) = &self.shared.groups_file {
            groups_file.record_stopped(id);
        }
    }

    /// Tells the next daemon whether the warm services run.
    pub(super) fn save_warm_state(&self) {
        if let Some(groups_file) = &self.shared.groups_file {
            groups_file.record_cold(self.id, self.is_warm() && self.memory().cold);
        }
    }

    fn forget_earlier(&self) {
        self.memory().earlier = None;
        if let Some(groups_file) = &self.shared.groups_file {
            groups_file.record_stopped(self.id);
        }
    }
}

impl RemovedGroup {
    /// Stops what runs of the group here. Its addresses are removed first, because no node claims
    /// them any more.
    pub(super) fn stop(self) {
        let RemovedGroup {
            runner,
            mut group,
            addresses,
            was_ending,
        } = self;
        let scope = if was_ending || runner.was_left_here(&addresses) {
            StopScope::All
        } else if runner.is_warm() && !runner.memory().cold {
            group
                .resources
                .retain(|resource| resource.options.warm == Some(true));
            StopScope::Warm
        } else {
            return;
        };
        if let Some(groups_file) = &runner.shared.groups_file {
            groups_file.record_stopping(group);
        }
        let key = &runner.key;
        runner.log(
            LogLevel::Notice,
            format!("{key} was removed from haresources; stopping it on this node"),
        );
        runner.drop_addresses();
        tokio::spawn(async move { runner.stop_for_good(scope, runner.id).await });
    }
}
