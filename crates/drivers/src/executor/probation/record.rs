//! What a reload has changed in a group, and whether that has worked yet. The next daemon
//! reads it from the run directory.

use crate::monitor::ServiceHealthCheck;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use systole_config::{Resource, ResourceChanges, ResourceGroup};
use systole_host::state;
use systole_io::files;
use systole_protocol::changes::UnprovenChange;

const FILE: &str = "probation";

/// The unproven changes, by the key of their group.
pub type Probations = BTreeMap<String, Probation>;

/// The progress of a group's added and removed resources.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbationStage {
    /// The group runs as before, until a start job applies the change.
    Pending,
    Watching,
    Failed(String),
    #[default]
    Passed,
}

/// The part of a group that has not worked on this node yet. The default is none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probation {
    pub stage: ProbationStage,
    pub(in crate::executor) added: Vec<Resource>,
    /// The group can serve without the change, so its failure does not fail the group.
    pub(in crate::executor) is_contained: bool,
    /// The resources whose `check=` has not passed since the change, each with its failure.
    pub(in crate::executor) checks: BTreeMap<String, Option<String>>,
    /// This only repeats a change that had failed before the last reload.
    pub is_retry: bool,
}

/// Reads the unproven changes of the groups that have run on this node.
///
/// # Errors
/// The file exists, but cannot be read.
pub(in crate::executor) fn read(run_dir: &Path) -> files::Result<Probations> {
    Ok(state::load_runtime(run_dir, FILE)?.unwrap_or_default())
}

pub(in crate::executor) fn write(run_dir: &Path, probations: &Probations) -> io::Result<()> {
    state::save_runtime(run_dir, FILE, probations)
}

/// Describes the probations for `systole reload` and `systole apply`.
pub(in crate::executor) fn unproven(all: &Probations) -> BTreeMap<String, UnprovenChange> {
    let mut changes = BTreeMap::new();
    for (key, probation) in all {
        let change = UnprovenChange {
            is_undecided: probation.is_undecided(),
            resource_failure: probation.resource_failure().map(str::to_owned),
            check_failure: probation.check_failure().map(str::to_owned),
            is_retry: probation.is_retry,
        };
        changes.insert(key.clone(), change);
    }
    changes
}

impl Probation {
    /// A new group has nothing to lose, but its checks could restart a service that it shares.
    pub(in crate::executor) fn of_new_group(group: &ResourceGroup) -> Probation {
        Probation {
            checks: checks_of(group, |_| true),
            ..Probation::default()
        }
    }

    /// Compares a group with its `earlier` definition, of which `previous` had not worked yet.
    pub(in crate::executor) fn of_change(
        earlier: &ResourceGroup,
        previous: &Probation,
        group: &ResourceGroup,
    ) -> Probation {
        let edit = ResourceChanges::between(&earlier.resources, &group.resources);
        let mut proven = earlier.resources.clone();
        proven.retain(|old| !previous.is_addition(&old.word));
        let changes = ResourceChanges::between(&proven, &group.resources);

        let is_changed = !edit.is_empty() || !changes.is_empty();
        let is_contained = is_changed && changes.keeps_serving(&group.resources);
        let stage = match (is_changed, is_contained) {
            (false, _) => ProbationStage::Passed,
            (true, true) => ProbationStage::Pending,
            (true, false) => ProbationStage::Watching,
        };

        let has_new_check = |new: &Resource| {
            let check = ServiceHealthCheck::of_resource(new);
            let is_known = |old: &Resource| {
                old.word == new.word && ServiceHealthCheck::of_resource(old) == check
            };
            check.is_some() && !earlier.resources.iter().any(is_known)
        };
        // An unchanged check may depend on a removed resource.
        let checks = checks_of(group, |new| {
            !edit.ended.is_empty() || has_new_check(new) || previous.checks.contains_key(&new.word)
        });

        Probation {
            stage,
            added: changes.new,
            is_contained,
            checks,
            is_retry: previous.has_failed()
                && edit.is_empty()
                && !group.resources.iter().any(has_new_check),
        }
    }

    /// Returns whether the resource is new, and may fail without its group.
    pub(in crate::executor) fn is_addition(&self, word: &str) -> bool {
        self.is_contained && self.added.iter().any(|added| added.word == word)
    }

    /// Returns whether everything has worked.
    pub(in crate::executor) fn is_over(&self) -> bool {
        self.stage == ProbationStage::Passed && self.checks.is_empty()
    }

    /// Returns whether a resource or a check has yet to pass or fail.
    pub fn is_undecided(&self) -> bool {
        match self.stage {
            ProbationStage::Pending | ProbationStage::Watching => true,
            ProbationStage::Failed(_) => false,
            ProbationStage::Passed => self.awaits_check(),
        }
    }

    pub(in crate::executor) fn awaits_check(&self) -> bool {
        self.checks.values().any(Option::is_none)
    }

    /// Returns why a resource could not be added or removed.
    pub fn resource_failure(&self) -> Option<&str> {
        match &self.stage {
            ProbationStage::Failed(why) => Some(why),
            _ => None,
        }
    }

    /// Returns the failure of a check that has not passed since the change.
    pub fn check_failure(&self) -> Option<&str> {
        self.checks.values().find_map(Option::as_deref)
    }

    pub(in crate::executor) fn has_failed(&self) -> bool {
        self.resource_failure().or(self.check_failure()).is_some()
    }
}

fn checks_of(
    group: &ResourceGroup,
    is_unproven: impl Fn(&Resource) -> bool,
) -> BTreeMap<String, Option<String>> {
    group
        .resources
        .iter()
        .filter(|it| ServiceHealthCheck::of_resource(it).is_some() && is_unproven(it))
        .map(|it| (it.word.clone(), None))
        .collect()
}
