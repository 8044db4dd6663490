//! How far each node is with a change of keys, as its beats tell.
//! Not here: taking the steps (ctl/keys).

use systole_core::Status;
use systole_core::status::{KeyId, KeyUse, NodeStatus};

/// What a node does with the new key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Accepts,
    Signs,
    /// It refuses every other key: the change is over there.
    Refuses,
}

impl Step {
    /// Nothing for a node that does not have that key.
    pub fn of(keys: KeyUse, new: KeyId) -> Option<Step> {
        match (keys.signs == new, keys.next == Some(new)) {
            (false, false) => None,
            (false, true) => Some(Step::Accepts),
            (true, true) => Some(Step::Signs),
            (true, false) => Some(Step::Refuses),
        }
    }

    pub fn words(self, key: u8) -> String {
        match self {
            Step::Accepts => format!("step 1 of 3, accepts key {key}"),
            Step::Signs => format!("step 2 of 3, sends with key {key}"),
            Step::Refuses => format!("step 3 of 3, refuses all keys except {key}"),
        }
    }
}

/// The key that is being changed to, by this node or else by another.
pub fn next(status: &Status) -> Option<KeyId> {
    let all = status.nodes.iter().filter_map(|node| Some((node.me, node.keys?.next?)));
    all.max_by_key(|(me, _)| *me).map(|(_, next)| next)
}

/// A few words for each node.
pub fn nodes(status: &Status) -> Vec<String> {
    let next = next(status);
    let words = |node: &NodeStatus| match (node.keys, next) {
        (None, _) => "has not told of its keys".to_owned(),
        (Some(keys), None) => format!("sends with key {}", keys.signs.index),
        (Some(keys), Some(new)) => {
            Step::of(keys, new).map_or_else(|| "does not have the new key".to_owned(), |step| step.words(new.index))
        }
    };
    status.nodes.iter().map(|node| format!("{}: {}", node.name, words(node))).collect()
}
