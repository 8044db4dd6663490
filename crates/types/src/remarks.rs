//! What the core's observer sends to peers, and saves for the next daemon.

use crate::names::GroupId;
use crate::status::{KeyUse, UptimePeriod};
use crate::time::Moment;
use serde::{Deserialize, Serialize};

/// Maximum number of uptime periods per heartbeat, which must fit on a serial link. Further groups
/// are sent in rotation.
pub const PERIODS_MAX: usize = 8;

/// Extra data that some heartbeats carry for the peer's status output. No decision depends on it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObserverRemarks {
    /// The sender's software version.
    pub version: String,
    pub keys: Option<KeyUse>,
    /// The uptime of the groups that the sender runs, and the downtime of those that are down.
    pub periods: Vec<(GroupId, UptimePeriod)>,
}

/// A snapshot of all uptime periods, saved for the next daemon on this host. A reboot invalidates
/// it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPeriods {
    pub at: Moment,
    pub groups: Vec<(GroupId, UptimePeriod)>,
}

impl SavedPeriods {
    /// Drops the periods of other groups, and returns whether there were any.
    pub fn restrict_to(&mut self, configured: &[GroupId]) -> bool {
        let count = self.groups.len();
        self.groups.retain(|(group, _)| configured.contains(group));
        self.groups.len() < count
    }
}
