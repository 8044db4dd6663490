//! Applies changes to haresources across a daemon restart. Removed resources are stopped, new ones are started, and the
//! rest keep running.

use super::error::StuckMember;
use super::order::Order;
use super::runner::Runner;
use super::stop::Part;
use crate::bridge::Level;
use crate::hands::network::kernel;
use crate::hands::task::Locked;
use crate::state;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use systole_config::{Changes, Group};
use systole_core::{GroupId, Outcome};

/// The file with the group definitions. It is in the run directory, so a reboot clears it.
const FILE: &str = "lines";
/// The file with removed groups that are still being stopped.
const GONE: &str = "gone";

/// Reads the groups of the previous incarnation. Returns `None` if the file is missing or incompatible.
pub fn read(run_dir: &Path) -> Option<Vec<Group>> {
    state::left::<Vec<Group>>(run_dir, FILE)
}

/// Persists the current groups and the removed resources that have not stopped yet, in case this process is killed.
#[derive(Debug)]
pub(super) struct Book {
    run_dir: PathBuf,
    groups: Vec<Group>,
    /// Resources still to stop: the removed part of a group, under that group's id, or a whole removed group.
    ending: Locked<Vec<Group>>,
}

impl Book {
    pub(super) fn new(run_dir: &Path, groups: &[Group], before: &[Group]) -> Book {
        let part = |group: &Group| Some(Group { id: group.id, ..ending(before, group)? });
        let ending = Locked::new(groups.iter().filter_map(part).collect());
        Book { run_dir: run_dir.to_owned(), groups: groups.to_vec(), ending }
    }

    pub(super) fn run_dir(&self) -> &Path {
        &self.run_dir
    }

    /// Writes both files.
    pub(super) fn write(&self) -> std::io::Result<()> {
        let (mut groups, mut gone) = (self.groups.clone(), Vec::new());
        for ending in self.ending.lock().iter() {
            match groups.iter_mut().find(|group| group.id == ending.id) {
                Some(group) => group.resources.extend(ending.resources.iter().cloned()),
                None => gone.push(ending.clone()),
            }
        }
        state::leave(&self.run_dir, GONE, &gone)?;
        state::leave(&self.run_dir, FILE, &groups)
    }

    /// Records that a group is about to be stopped. An unwritable directory was already reported at start-up.
    fn begins(&self, group: Group) {
        self.ending.lock().push(group);
        let _ = self.write();
    }

    fn has_ended(&self, id: GroupId) {
        self.ending.lock().retain(|group| group.id != id);
        let _ = self.write();
    }
}

/// A group that was removed from haresources.
#[derive(Debug)]
pub(super) struct Dropped {
    runner: Arc<Runner>,
    group: Group,
    /// Whether the previous incarnation had begun to stop it.
    was_ending: bool,
}

/// Returns the resources that must stop before the group's new definition applies, as a group of their own.
pub(super) fn ending(before: &[Group], group: &Group) -> Option<Group> {
    let earlier = group.earlier(before)?;
    let ended = Changes::between(&earlier.resources, &group.resources).ended;
    let resources: Vec<_> = ended.into_iter().map(|ended| ended.resource).collect();
    (!resources.is_empty()).then(|| Group { resources, ..earlier.clone() })
}

/// Returns the groups in `before` that have no successor in `groups`.
pub fn dropped(before: &[Group], groups: &[Group]) -> Vec<Group> {
    let going_on: BTreeSet<_> = groups.iter().filter_map(|group| group.earlier(before)).map(|old| old.id).collect();
    before.iter().filter(|old| !going_on.contains(&old.id)).cloned().collect()
}

/// Returns the removed groups, including those that the previous incarnation was still stopping.
pub(super) fn to_drop(
    run_dir: &Path,
    before: &[Group],
    groups: &[Group],
    runner: impl Fn(&Group) -> Runner,
) -> Vec<Dropped> {
    let of = |all: &[Group], was_ending| -> Vec<Dropped> {
        let dropped = dropped(all, groups).into_iter();
        dropped.map(|group| Dropped { runner: Arc::new(runner(&group)), group, was_ending }).collect()
    };
    [of(before, false), of(&state::left::<Vec<Group>>(run_dir, GONE).unwrap_or_default(), true)]
        .into_iter()
        .flatten()
        .collect()
}

impl Runner {
    /// Stops the resources that were removed or changed since the group's previous definition.
    ///
    /// # Errors
    /// Returns the members that may still be running.
    pub(super) async fn end_earlier(&self, order: Order) -> Result<(), Vec<StuckMember>> {
        let Some(earlier) = self.memory().earlier.clone() else { return Ok(()) };
        let stuck = earlier.stop_members(Part::All, order).await;
        if earlier.conclude_stop(Part::All, &stuck) != Outcome::Done {
            return Err(stuck);
        }
        // Forget them only after the stop, so that a job that cancels this one can finish it.
        self.forget_earlier();
        Ok(())
    }

    /// Whether the group is active here under its previous definition. If it is not, forgets that definition.
    pub(super) fn runs_by_earlier_line(&self) -> bool {
        let Some(earlier) = self.memory().earlier.clone() else { return false };
        let specs = [self.specs(), earlier.specs()].concat();
        let here = kernel::present(&specs).is_ok_and(|there| !there.is_empty());
        if !here {
            self.forget_earlier();
        }
        here
    }

    fn forget_earlier(&self) {
        self.memory().earlier = None;
        self.shared.book.iter().for_each(|book| book.has_ended(self.id));
    }
}

impl Dropped {
    /// Stops the group if it was active here. Its addresses are removed first, because no node claims them any more.
    pub(super) fn stop(self) {
        let Dropped { runner, group, was_ending } = self;
        let is_here = || kernel::present(&runner.specs()).is_ok_and(|there| !there.is_empty());
        if !was_ending && !is_here() {
            return;
        }
        runner.shared.book.iter().for_each(|book| book.begins(group.clone()));
        let key = &runner.key;
        runner.note(Level::Notice, format!("{key} was removed from haresources; stopping it on this node"));
        runner.drop_addresses();
        tokio::spawn(async move {
            match runner.stop(Part::All, Order::AddressesFirst).await {
                Outcome::Stuck { why } => runner.note(Level::Crit, format!("Resource STOP failure: {why}")),
                _ => runner.shared.book.iter().for_each(|book| book.has_ended(runner.id)),
            }
        });
    }
}
