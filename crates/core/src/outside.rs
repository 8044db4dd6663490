//! What a serial cable says of the other machine, and what an application says of its leader.
//! Not here: what follows (node/cables.rs, group/lead.rs).

use serde::{Deserialize, Serialize};

/// What a serial cable says of the power of the machine at its other end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Power {
    /// This cable does not report it.
    Unreported,
    On,
    /// The signal fell: the machine has no power, or the cable is gone.
    Lost,
}

/// Does this node lead, for a group that follows a leader?
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lead {
    /// A clear yes.
    Here,
    /// A clear no.
    NotHere,
    /// Nobody answers, or nobody was asked yet: that says nothing.
    #[default]
    Unclear,
}
