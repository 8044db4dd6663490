//! The state of operator requests that are in progress.

use crate::input::AskId;
use crate::names::{NodeName, Sequence};
use crate::node::maintenance::Maintenance;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A move request times out after this long without any start or stop of its groups.
pub(crate) const PATIENCE: Duration = Duration::from_secs(180);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Asks {
    pub(crate) pending: Vec<Pending>,
    /// A planned restart that waits for the peers' confirmation.
    pub(crate) restart: Option<Restart>,
    #[serde(default)]
    pub(crate) halt: Option<Halt>,
}

/// A move request that is in progress.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Pending {
    pub(crate) id: AskId,
    pub(crate) wanted: Wanted,
    /// The index of each group, and its epoch when the request arrived.
    pub(crate) groups: Vec<(usize, u64)>,
    pub(crate) deadline: Moment,
    /// The last time that any of the groups was starting or stopping. That extends the deadline, as jobs have their own
    /// timeouts.
    #[serde(default)]
    pub(crate) worked_on: Moment,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Wanted {
    Away,
    Here,
}

/// A maintenance request that waits for the peers' confirmation.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Halt {
    pub(crate) id: AskId,
    /// The number of the maintenance record to be confirmed.
    pub(crate) number: u64,
    pub(crate) asked: Moment,
    /// The peers that were alive at the request. Each must confirm, even if it goes silent.
    pub(crate) living: Vec<NodeName>,
    /// The state to restore if a peer does not confirm.
    pub(crate) before: Maintenance,
}

/// A restart request that waits for the peers' confirmation.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Restart {
    pub(crate) id: AskId,
    pub(crate) within: Duration,
    pub(crate) asked: Moment,
    /// The peers that were alive at the request. Each must confirm, even if it goes silent.
    pub(crate) living: Vec<NodeName>,
    /// The first heartbeat that announced the restart, and its time. The address lifetime counts from sending it, the
    /// peers' wait from receiving it, so the addresses expire first.
    pub(crate) said: Option<(Sequence, Moment)>,
}
