//! Machine-readable reasons for starting and stopping a group. Programs should use these, because
//! the human-readable messages may be reworded.

use crate::names::NodeName;
use serde::{Deserialize, Serialize};

/// The reason for a decision to start or stop a group on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupCause {
    /// This node takes the group.
    Start(StartCause),
    /// An operator ran `systole group restart`.
    Restart,
    /// One service is restarted while the others keep running.
    Repair,
    /// This node gives the group up. `to` is the node that is expected to run it next.
    Stop {
        cause: StopCause,
        to: Option<NodeName>,
    },
}

/// The evidence that allowed this node to start a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartCause {
    /// No other node runs the group.
    Unclaimed,
    /// A healthy peer released the group, for an operator or for a failback.
    Switchover,
    /// A peer released the group because it is shutting down.
    PeerShuttingDown,
    /// A peer released the group because its service interface has no carrier.
    PeerNoCarrier,
    /// A peer released the group because it reaches fewer ping nodes.
    PeerFewerPings,
    /// A peer released the group because it reaches no neighbour on the service network.
    PeerCutOff,
    /// A peer released the group because it is no longer the application's leader.
    PeerNotLeader,
    /// A peer released the group because a `needs=` or `prefers=` check failed there.
    PeerCheckFailed,
    /// The group failed on a peer.
    FailedOnPeer,
    /// A peer has shut down cleanly.
    PeerLeft,
    /// A peer reports that it runs no group, and that it hears neither the other nodes nor the
    /// witness.
    PeerIsolated,
    /// A peer sends no heartbeats on any link.
    PeerSilent,
    /// A peer has lost power.
    PowerFailure,
    /// A peer's heartbeats are rejected, and no host answers for the service addresses.
    PeerRejected,
    /// A peer's heartbeats are rejected, and an operator has ordered the takeover.
    Forced,
}

impl StartCause {
    /// Returns whether a peer handed over a group that had not failed there.
    pub fn is_release(self) -> bool {
        matches!(
            self,
            Self::Switchover
                | Self::PeerShuttingDown
                | Self::PeerNoCarrier
                | Self::PeerFewerPings
                | Self::PeerCutOff
                | Self::PeerNotLeader
                | Self::PeerCheckFailed
        )
    }
}

/// The reason why this node gives a group up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopCause {
    /// An operator ran `standby`, `takeover` or `move`.
    Operator,
    /// This node is drained.
    Drained,
    /// An operator ran `systole group stop`.
    Stopped,
    /// The group fails back to its home node.
    Failback,
    /// The interface of a service address has no carrier.
    NoCarrier,
    /// A peer reaches more ping nodes.
    FewerPings,
    /// A peer reaches neighbours on the service network, and this node does not.
    CutOff,
    /// This node is no longer the application's leader.
    NotLeader,
    /// A `needs=` or `prefers=` check fails on this node.
    CheckFailed,
    /// This node is shutting down.
    Shutdown,
    /// This node stalled until its service addresses expired.
    AddressesExpired,
    /// This node has lost quorum.
    NoQuorum,
    /// This node's data may be stale, because the peer has permission to commit writes alone (the
    /// write grant).
    StaleReplica,
    /// A peer runs the group too, and wins the conflict.
    SplitBrain,
    /// The previously active node returned before the failover finished.
    FailoverCancelled,
    /// This node was unreachable, and the peer may have taken over.
    Interrupted,
    /// The group failed too often on this node.
    Failed,
}
