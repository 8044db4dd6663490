//! The lines of haresources by which the last life of this program ran what it left here. Where they have changed, what only
//! they had is stopped, what is new is started, and the rest runs on.
//! Not here: what differs between two lines (systole-config), whether it may run on (core).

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

/// In the run directory, which a boot empties.
const FILE: &str = "lines";
/// Groups without a line that were still being stopped.
const GONE: &str = "gone";

/// Nothing where there is no such file, or one of another version.
pub fn read(run_dir: &Path) -> Option<Vec<Group>> {
    state::left::<Vec<Group>>(run_dir, FILE)
}

/// What the next life of this program has to know: the lines in force, and what of earlier ones has not ended yet, as this one may
/// be killed before it has.
#[derive(Debug)]
pub(super) struct Book {
    run_dir: PathBuf,
    groups: Vec<Group>,
    /// A part of a group that goes on, under the name of that, or a whole one that no line goes on with.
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

    /// # Errors
    /// As the kernel says.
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

    /// That is about to be stopped. A directory that cannot be written was told of at the start.
    fn begins(&self, group: Group) {
        self.ending.lock().push(group);
        let _ = self.write();
    }

    fn has_ended(&self, id: GroupId) {
        self.ending.lock().retain(|group| group.id != id);
        let _ = self.write();
    }
}

/// A group that no line goes on with.
#[derive(Debug)]
pub(super) struct Dropped {
    runner: Arc<Runner>,
    group: Group,
    /// The life before was stopping it.
    was_ending: bool,
}

/// What has to end before the group runs by its new line, as a group of its own; nothing where nothing has.
pub(super) fn ending(before: &[Group], group: &Group) -> Option<Group> {
    let earlier = group.earlier(before)?;
    let ended = Changes::between(&earlier.resources, &group.resources).ended;
    let resources: Vec<_> = ended.into_iter().map(|ended| ended.resource).collect();
    (!resources.is_empty()).then(|| Group { resources, ..earlier.clone() })
}

/// The groups that no line goes on with.
pub fn dropped(before: &[Group], groups: &[Group]) -> Vec<Group> {
    let going_on: BTreeSet<_> = groups.iter().filter_map(|group| group.earlier(before)).map(|old| old.id).collect();
    before.iter().filter(|old| !going_on.contains(&old.id)).cloned().collect()
}

/// Those, and what of them the life before was stopping.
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
    /// Stops what only the earlier line had, or has anew, if it runs here.
    ///
    /// # Errors
    /// Why something of it may still run.
    pub(super) async fn end_earlier(&self, order: Order) -> Result<(), String> {
        let Some(earlier) = self.memory().earlier.clone() else { return Ok(()) };
        if let Outcome::Stuck { why } = earlier.stop_members(Part::All, order, Vec::new()).await {
            return Err(why);
        }
        // Not before it has ended: a newer job may break this off, and has to go on with it.
        self.forget_earlier();
        Ok(())
    }

    /// Does the group run here by an earlier line? What that had says nothing of a node that does not hold the group.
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
    /// Where its address is here it ran here: that goes at once, as nobody claims it any more, and the rest is stopped.
    pub(super) fn stop(self) {
        let Dropped { runner, group, was_ending } = self;
        let is_here = || kernel::present(&runner.specs()).is_ok_and(|there| !there.is_empty());
        if !was_ending && !is_here() {
            return;
        }
        runner.shared.book.iter().for_each(|book| book.begins(group.clone()));
        let key = &runner.key;
        runner.note(Level::Notice, format!("{key} is not in haresources any more; what runs of it here is stopped"));
        runner.drop_addresses();
        tokio::spawn(async move {
            match runner.stop(Part::All, Order::AddressesFirst).await {
                Outcome::Stuck { why } => runner.note(Level::Crit, format!("Resource STOP failure: {why}")),
                _ => runner.shared.book.iter().for_each(|book| book.has_ended(runner.id)),
            }
        });
    }
}
