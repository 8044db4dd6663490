//! The states of a group that its hook (`hook=`) is called with.

use serde::{Deserialize, Serialize};

/// The role of this node for a group. A start or stop in progress does not change it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupRole {
    /// The group runs on this node.
    Active,
    /// The group is stopped on this node.
    Standby,
    /// A failure keeps this node from running the group.
    Fault,
    /// The daemon is exiting.
    Stop,
}

impl GroupRole {
    /// Returns the argument for the hook.
    pub fn as_str(self) -> &'static str {
        match self {
            GroupRole::Active => "active",
            GroupRole::Standby => "standby",
            GroupRole::Fault => "fault",
            GroupRole::Stop => "stop",
        }
    }
}
