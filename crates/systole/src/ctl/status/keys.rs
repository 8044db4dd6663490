//! Describes each node's progress in a key rotation, as reported in its heartbeats.

use systole_core::Status;
use systole_core::status::{KeyId, KeyUse, NodeStatus};

/// A node's step in a key rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Accepts,
    Signs,
    /// The node rejects all other keys, so its rotation is complete.
    Refuses,
}

impl Step {
    /// Returns the node's step, or `None` if it does not have the new key.
    pub fn of(keys: KeyUse, new: KeyId) -> Option<Step> {
        match (keys.signs == new, keys.next == Some(new)) {
            (false, false) => None,
            (false, true) => Some(Step::Accepts),
            (true, true) => Some(Step::Signs),
            (true, false) => Some(Step::Refuses),
        }
    }

    /// Describes the step for the key with this number.
    pub fn words(self, key: u8) -> String {
        match self {
            Step::Accepts => format!("step 1 of 3, accepts key {key}"),
            Step::Signs => format!("step 2 of 3, sends with key {key}"),
            Step::Refuses => format!("step 3 of 3, refuses all keys except {key}"),
        }
    }
}

/// Returns the new key of a rotation in progress, preferring this node's.
pub fn next(status: &Status) -> Option<KeyId> {
    let all = status.nodes.iter().filter_map(|node| Some((node.me, node.keys?.next?)));
    all.max_by_key(|(me, _)| *me).map(|(_, next)| next)
}

/// Describes the keys of each node.
pub fn nodes(status: &Status) -> Vec<String> {
    let next = next(status);
    let words = |node: &NodeStatus| match (node.keys, next) {
        (None, _) => "has not reported its keys".to_owned(),
        (Some(keys), None) => format!("sends with key {}", keys.signs.index),
        (Some(keys), Some(new)) => {
            Step::of(keys, new).map_or_else(|| "does not have the new key".to_owned(), |step| step.words(new.index))
        }
    };
    status.nodes.iter().map(|node| format!("{}: {}", node.name, words(node))).collect()
}
