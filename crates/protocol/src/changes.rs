//! The progress of the last configuration change, which `reload` and `apply` wait for.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use systole_types::GroupId;

/// The parts of a change that have not finished on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingChanges {
    /// By the key of the group.
    pub unproven: BTreeMap<String, UnprovenChange>,
    /// The groups whose removed resources have not stopped yet.
    pub removals: Vec<GroupId>,
}

/// The added resources and changed checks of one group, which have not all worked yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnprovenChange {
    /// A resource or a check has yet to pass or fail.
    pub is_undecided: bool,
    /// Why a resource could not be added or removed.
    pub resource_failure: Option<String>,
    /// The failure of a check that has not passed since the change.
    pub check_failure: Option<String>,
    /// This only repeats a change that had failed before the last reload.
    pub is_retry: bool,
}
