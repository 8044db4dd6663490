//! What a reload has changed in a group, and whether that has worked yet. It is part of the
//! state for the next daemon.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use systole_config::service_options::{CheckSpec, ExpectedResponse};
use systole_config::{AddressSpec, Resource, ResourceChanges, ResourceGroup};

/// The unproven changes, by the key of their group.
pub type Probations = BTreeMap<String, Probation>;

/// The progress of a group's added and removed resources.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ProbationStage {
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
    pub(super) stage: ProbationStage,
    pub(super) added: Vec<Resource>,
    /// The group can serve without the change, so its failure does not fail the group.
    pub(super) is_contained: bool,
    /// The change interrupts the group, and no start job has completed it yet.
    #[serde(default)]
    pub(super) is_interrupting: bool,
    /// The resources whose `check=` has not passed since the change, each with its failure.
    pub(super) checks: BTreeMap<String, Option<String>>,
    /// This only repeats a change that had failed before the last reload.
    pub(super) is_retry: bool,
}

impl Probation {
    /// A new group has nothing to lose, so a failure of its services is not contained. They are watched
    /// for the result of the change. Its checks could restart a service that it shares.
    pub(super) fn of_new_group(group: &ResourceGroup) -> Probation {
        let mut added = group.resources.clone();
        added.retain(|resource| resource.address().is_none());
        let stage = if added.is_empty() {
            ProbationStage::Passed
        } else {
            ProbationStage::Watching
        };

        Probation {
            stage,
            added,
            checks: checks_of(group, |_| true),
            ..Probation::default()
        }
    }

    /// Compares a group with its `earlier` definition, of which `previous` had not worked yet.
    pub(super) fn of_change(
        earlier: &ResourceGroup,
        previous: &Probation,
        group: &ResourceGroup,
    ) -> Probation {
        let edit = ResourceChanges::between(&earlier.resources, &group.resources);
        let mut proven = earlier.resources.clone();
        proven.retain(|old| !previous.is_addition(&old.word));
        let changes = ResourceChanges::between(&proven, &group.resources);

        let is_changed = !edit.is_empty() || !changes.is_empty();
        // What remains of an interrupted change can look like a mere removal, and the replacement of an
        // unproven service like a mere addition.
        let interrupts =
            previous.is_interrupting || edit.ended.iter().any(|it| it.restart_cause.is_some());
        let is_contained = is_changed && !interrupts && changes.keeps_serving(&group.resources);
        let stage = match (is_changed, is_contained) {
            (false, _) => ProbationStage::Passed,
            (true, true) => ProbationStage::Pending,
            (true, false) => ProbationStage::Watching,
        };

        let has_new_check = |new: &Resource| {
            let check = check_of(new);
            let is_known = |old: &Resource| old.word == new.word && check_of(old) == check;
            check.is_some() && !earlier.resources.iter().any(is_known)
        };
        // An unchanged check may depend on a removed resource.
        let checks = checks_of(group, |new| {
            !edit.ended.is_empty() || has_new_check(new) || previous.checks.contains_key(&new.word)
        });

        // An addition that this edit removes stays unproven, because it may return before its stop.
        let mut added = changes.new;
        for ended in &edit.ended {
            let word = &ended.resource.word;
            if previous.is_addition(word) && !added.iter().any(|it| it.word == *word) {
                added.push(ended.resource.clone());
            }
        }

        Probation {
            stage,
            added,
            is_contained,
            is_interrupting: is_changed && !is_contained,
            checks,
            is_retry: previous.has_failed()
                && edit.is_empty()
                && !group.resources.iter().any(has_new_check),
        }
    }

    /// Returns whether the resource is new, and may fail without its group.
    pub(super) fn is_addition(&self, word: &str) -> bool {
        self.is_contained && self.is_new(word)
    }

    pub(super) fn is_new(&self, word: &str) -> bool {
        self.added.iter().any(|added| added.word == word)
    }

    /// Returns whether a change that needs no interruption awaits a start job.
    pub(super) fn is_pending(&self) -> bool {
        self.stage == ProbationStage::Pending
    }

    pub(super) fn has_failed_resource(&self) -> bool {
        self.resource_failure().is_some()
    }

    /// Returns whether the group runs without its additions, because they have failed or have not been
    /// started yet.
    pub(super) fn lacks_additions(&self) -> bool {
        self.is_pending() || self.has_failed_resource()
    }

    /// Returns those of the addresses that the group needs in order to count as running.
    pub(super) fn required_addresses(&self, addresses: &[AddressSpec]) -> Vec<AddressSpec> {
        let mut required = addresses.to_vec();
        if self.lacks_additions() {
            for added in self.added.iter().filter_map(Resource::address) {
                required.retain(|address| address.ip != added.ip);
            }
        }
        required
    }

    /// Returns whether everything has worked.
    pub(super) fn is_over(&self) -> bool {
        self.stage == ProbationStage::Passed && self.checks.is_empty()
    }

    /// Returns whether a resource or a check has yet to pass or fail.
    pub(super) fn is_undecided(&self) -> bool {
        match self.stage {
            ProbationStage::Pending | ProbationStage::Watching => true,
            ProbationStage::Failed(_) => false,
            ProbationStage::Passed => self.awaits_check(),
        }
    }

    pub(super) fn awaits_check(&self) -> bool {
        self.checks.values().any(Option::is_none)
    }

    /// Returns why a resource could not be added or removed.
    pub(super) fn resource_failure(&self) -> Option<&str> {
        match &self.stage {
            ProbationStage::Failed(why) => Some(why),
            _ => None,
        }
    }

    /// Returns the failure of a check that has not passed since the change.
    pub(super) fn check_failure(&self) -> Option<&str> {
        self.checks.values().find_map(Option::as_deref)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.resource_failure().or(self.check_failure()).is_some()
    }

    /// Describes the failure of the change, for the status of the group `label`.
    pub(super) fn problem(&self, label: &str) -> Option<String> {
        if let Some(why) = self.resource_failure() {
            return Some(format!(
                "a change of {label} has failed: {why}. The rest of the group keeps running, but a failover may \
                 not work. Fix the cause or undo the edit, then run: systole reload"
            ));
        }

        let why = self.check_failure()?;
        Some(format!(
            "a `check=` of {label} has not passed since the last change: {why}. It restarts nothing until it has \
             passed once, but a failover may not work. Fix the service, or correct the check"
        ))
    }
}

/// Returns the resource's health check, and the response that it expects.
fn check_of(resource: &Resource) -> Option<(&CheckSpec, Option<&ExpectedResponse>)> {
    match resource.options.check.as_ref()? {
        CheckSpec::Unit => None,
        check @ CheckSpec::Http(_) => Some((check, resource.options.expect.as_ref())),
        check => Some((check, None)),
    }
}

fn checks_of(
    group: &ResourceGroup,
    is_unproven: impl Fn(&Resource) -> bool,
) -> BTreeMap<String, Option<String>> {
    group
        .resources
        .iter()
        .filter(|it| check_of(it).is_some() && is_unproven(it))
        .map(|it| (it.word.clone(), None))
        .collect()
}
