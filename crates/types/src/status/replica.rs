//! The status of a group's replication.

use crate::grant::GrantArbiter;
use crate::names::NodeName;
use crate::replication::DetailKind;
use serde::{Deserialize, Serialize};

/// The state of a group's primary and replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationStatus {
    /// The current term number of the write grant (the permission to commit without the replica).
    pub number: u64,
    /// The node that may commit writes without its replica, if any.
    pub right: Option<NodeName>,
    pub arbiter: GrantArbiter,
    /// The peer is reachable, and agrees on the current write grant: which node, if any, may commit
    /// alone.
    pub agreed: bool,
    /// The replica is in sync: both nodes have every committed write.
    pub complete: bool,
    pub behind_bytes: Option<u64>,
    /// The reason why writes are blocked on this primary.
    pub frozen: Option<String>,
    /// The reason why this node cannot become the primary.
    pub outdated: Option<String>,
    /// The error of the replica script on this node.
    pub trouble: Option<String>,
    /// The messages of both nodes' replica scripts. `Observer` fills in this and the following
    /// fields.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<NodeDetail>,
    /// The script on this node reports that data are being replicated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub connected: bool,
    /// A switchover to this node would be refused because of a problem listed in `details`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blocked: bool,
    /// The group's mirror. The hands process fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<MirrorStatus>,
    /// The group's volume. The hands process fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeStatus>,
}

impl ReplicationStatus {
    /// Returns whether the group has a synchronous replica. Otherwise it has only a mirror, and
    /// `complete` means that the mirror lags by less than a minute.
    pub fn is_synchronous(&self) -> bool {
        self.mirror
            .as_ref()
            .is_none_or(|mirror| mirror.beside_replica)
    }
}

/// The state of the directories that a standby copies asynchronously.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub directories: Vec<String>,
    /// The group also has a synchronous replica, which decides which node may be promoted.
    pub beside_replica: bool,
    /// The standby has every change that is older than this. `None` if that is unknown.
    pub lag_ms: Option<u64>,
}

/// The directories on a replicated volume, and the room for them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeStatus {
    /// The directories in which a power cut loses no write.
    pub sync: Vec<String>,
    /// The directories in which a power cut loses what their programs have not synced.
    pub buffered: Vec<String>,
    /// Only the active node knows this.
    pub space: Option<VolumeSpace>,
}

/// The size of a volume's file system, and what its services can still use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpace {
    pub size_bytes: u64,
    pub free_bytes: u64,
}

/// One message of the replica script on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDetail {
    pub node: NodeName,
    pub kind: DetailKind,
    pub text: String,
    /// For work in progress on this node, such as a base backup, the time since it last advanced.
    pub unchanged_ms: Option<u64>,
}
