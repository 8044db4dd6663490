//! The versions of the core's rules.

use serde::{Deserialize, Serialize};

/// The version of the rules by which a core decides. Each includes those before it.
///
/// A daemon always has [`Rules::CURRENT`]. The earlier ones replay the recordings of released
/// versions, and stand in for such peers in simulations. A change that would alter those replays
/// adds a variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rules {
    /// The rules of version 0.3 and earlier.
    Original,
    /// Version 0.4 keeps a group on the node that has been serving it (decision 45).
    Continuity,
    /// Version 0.5 shares readiness, prepares and verifies moves, and stops a group only if that
    /// helps (decision 48).
    NoHarm,
    /// Version 0.6 withdraws the addresses of a node that hears its peer but is not heard. It also
    /// corrects some cases in which two faults, or a fault and a move, coincide.
    OneWayLoss,
    /// Version 0.7 closes races in which a node acted on evidence that was late or incomplete.
    LateEvidence,
}

impl Rules {
    /// The rules of this version.
    pub const CURRENT: Rules = Rules::LateEvidence;

    /// Returns whether these rules have all that `version` introduced.
    pub fn include(self, version: Rules) -> bool {
        self >= version
    }
}
