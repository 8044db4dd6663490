//! Describes each node's progress in a key rotation, as reported in its heartbeats.

use systole_types::ClusterStatus;
use systole_types::status::{KeyId, KeyUse, NodeStatus};

/// A node's step in a key rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RotationStep {
    Accepts,
    Signs,
    /// The node rejects all other keys, so its rotation is complete.
    Refuses,
}

impl RotationStep {
    /// Returns the rotation step that a node has reached, or `None` if it does not have the new
    /// key.
    pub fn of(keys: KeyUse, new: KeyId) -> Option<RotationStep> {
        match (keys.signs == new, keys.next == Some(new)) {
            (false, false) => None,
            (false, true) => Some(RotationStep::Accepts),
            (true, true) => Some(RotationStep::Signs),
            (true, false) => Some(RotationStep::Refuses),
        }
    }

    /// Describes the step for the key with this number.
    pub fn describe(self, key: u8) -> String {
        match self {
            RotationStep::Accepts => format!("step 1 of 3, accepts key {key}"),
            RotationStep::Signs => format!("step 2 of 3, sends with key {key}"),
            RotationStep::Refuses => format!("step 3 of 3, refuses all keys except {key}"),
        }
    }
}

/// Returns the new key of a rotation in progress, preferring this node's.
pub fn next(status: &ClusterStatus) -> Option<KeyId> {
    let all = status
        .nodes
        .iter()
        .filter_map(|node| Some((node.me, node.keys?.next?)));
    all.max_by_key(|(me, _)| *me).map(|(_, next)| next)
}

/// Describes the keys of each node.
pub fn nodes(status: &ClusterStatus) -> Vec<String> {
    let next = next(status);
    let words = |node: &NodeStatus| match (node.keys, next) {
        (None, _) => "has not reported its keys".to_owned(),
        (Some(keys), None) => format!("sends with key {}", keys.signs.index),
        (Some(keys), Some(new)) => RotationStep::of(keys, new).map_or_else(
            || "does not have the new key".to_owned(),
            |step| step.describe(new.index),
        ),
    };
    status
        .nodes
        .iter()
        .map(|node| format!("{}: {}", node.name, words(node)))
        .collect()
}
