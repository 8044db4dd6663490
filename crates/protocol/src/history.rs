//! A node's event history, as sent to peers and clients.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use systole_types::NodeName;

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// A sequence number that increases on the recording node.
    pub number: u64,
    /// Milliseconds since 1970, by the clock of this node.
    pub at_ms: u64,
    pub text: String,
    /// For each peer, the number of that peer's latest history entry known when this event was
    /// recorded.
    #[serde(default)]
    pub heard: BTreeMap<NodeName, u64>,
    /// The event only accompanies others, so `systole history` leaves it out by default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub routine: bool,
}

/// The latest events of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryExcerpt {
    /// The node's wall clock when it sent the events.
    pub now_ms: u64,
    pub entries: Vec<HistoryEntry>,
}

impl HistoryExcerpt {
    /// The most entries that a node sends.
    pub const ENTRIES_MAX: usize = 150;
}
