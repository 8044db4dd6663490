//! The reasons for stopping a group on this node, and their messages.

use crate::cause::StopCause;
use crate::names::NodeName;

/// The reason why a group leaves this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Move {
    /// An operator ran `standby`, `takeover` or `move`.
    Operator,
    /// The home node has recovered and is stable.
    Failback,
    /// The interface of a service address has lost its carrier.
    NoCarrier,
    /// This node has reached fewer ping nodes than a peer for long enough.
    Unreached { ours: u16, theirs: u16 },
    /// For long enough, neighbours on the service network have answered the peer but not this node.
    CutOff,
    /// This node is no longer the leader. Contains the response of the leader check.
    Led(String),
    /// This node is shutting down.
    Leaving,
    /// This node stalled until its addresses expired.
    Lapsed,
    /// This node's quorum lease has expired.
    Outvoted,
    /// The peer holds the write grant for the group's data.
    Outdated,
    /// A peer runs the group too, and wins the conflict.
    Conflict,
    /// The previously active node is back and keeps the group. The two nodes never served at the same time.
    FailoverCancelled,
    /// This node was cut off, and cannot rule out that the peer has taken over.
    Interrupted,
    /// The group failed too often on this node. Contains the last error.
    Failed(String),
}

impl Move {
    /// Returns whether this is a switchover: services and addresses still work, so clients need not notice the move.
    pub(crate) fn is_planned(&self) -> bool {
        matches!(self, Move::Operator | Move::Failback | Move::Unreached { .. } | Move::Leaving)
    }

    /// Returns whether a peer may already have the service addresses.
    pub(crate) fn is_loss(&self) -> bool {
        matches!(
            self,
            Move::Lapsed
                | Move::Outvoted
                | Move::Outdated
                | Move::Conflict
                | Move::FailoverCancelled
                | Move::Interrupted
        )
    }

    pub(crate) fn cause(&self) -> StopCause {
        match self {
            Move::Operator => StopCause::Operator,
            Move::Failback => StopCause::Failback,
            Move::NoCarrier => StopCause::NoCarrier,
            Move::Unreached { .. } => StopCause::FewerPings,
            Move::CutOff => StopCause::CutOff,
            Move::Led(_) => StopCause::NotLeader,
            Move::Leaving => StopCause::Shutdown,
            Move::Lapsed => StopCause::AddressesExpired,
            Move::Outvoted => StopCause::NoQuorum,
            Move::Outdated => StopCause::StaleReplica,
            Move::Conflict => StopCause::SplitBrain,
            Move::FailoverCancelled => StopCause::FailoverCancelled,
            Move::Interrupted => StopCause::Interrupted,
            Move::Failed(_) => StopCause::Failed,
        }
    }

    pub(crate) fn sentence(&self, target: Option<&NodeName>) -> String {
        let to = target.map_or_else(String::new, |n| format!("; moving to {n}"));
        match self {
            Move::Operator => format!("requested by an operator{to}"),
            Move::Failback => format!("auto_failback: its home node has recovered{to}"),
            Move::NoCarrier => format!("no carrier on the interface of its service address{to}"),
            Move::Unreached { ours, theirs } => {
                format!("this node reaches {ours} ping node(s), but the peer reaches {theirs}{to}")
            }
            Move::CutOff => format!("this node reaches no neighbour on the service network, but the peer does{to}"),
            Move::Led(said) => format!("this node is no longer the leader: {said}{to}"),
            Move::Leaving => format!("this node is shutting down{to}"),
            Move::Lapsed => format!("this node stalled until the service address expired{to}"),
            Move::Outvoted => "this node lost quorum, so another node may take over".to_owned(),
            Move::Outdated => {
                "the peer was allowed to write without its replica, so the data on this node may be stale".to_owned()
            }
            Move::Conflict => {
                format!("split brain resolved: {} keeps the group", target.map_or("the peer", NodeName::as_str))
            }
            Move::FailoverCancelled => {
                "the failover is cancelled: the active node is back and still runs the group".to_owned()
            }
            Move::Interrupted => "this node was cut off, and its peer may have taken over".to_owned(),
            Move::Failed(why) if to.is_empty() => {
                format!("{why}; stopping the group, although no other node can take over")
            }
            Move::Failed(why) => format!("{why}{to}"),
        }
    }
}
