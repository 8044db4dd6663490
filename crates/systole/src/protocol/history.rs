//! What is told of a history.
//! Not here: keeping it.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use systole_core::NodeName;

/// One thing that happened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Grows on this node.
    pub number: u64,
    /// Milliseconds since 1970, by the clock of this node.
    pub at_ms: u64,
    pub text: String,
    /// By node, the number of its newest entry that this node had heard of.
    #[serde(default)]
    pub heard: BTreeMap<NodeName, u64>,
}

/// The end of the history of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Story {
    /// The clock of that node when it was told.
    pub now_ms: u64,
    pub entries: Vec<Entry>,
}
