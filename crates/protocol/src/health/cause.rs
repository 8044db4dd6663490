//! The cause behind a line of the status. Lines are merged by it, and incidents are named after it.

use crate::FindingKind;
use serde::{Deserialize, Serialize};
use systole_types::NodeName;

/// The cause of a problem. Of several causes, the one that sorts first explains the most. Groups
/// are given by their labels.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemCause {
    SplitBrain,
    AddressConflict,
    /// The local node reaches neither its peers nor anything else.
    CutOff(NodeName),
    DaemonCrash(NodeName),
    /// The node is alive, but heartbeats between it and the local node fail.
    Partition(NodeName),
    NodeLost(NodeName),
    MoveFailed(String),
    ServiceFailed(String),
    /// A check or a missing carrier keeps the group from running on a node.
    NodeUnfit {
        group: String,
        node: NodeName,
    },
    /// A finding of the local node, by its short key.
    Finding(String),
    /// A finding that a peer reports.
    PeerFinding {
        node: NodeName,
        key: String,
    },
    Other,
    NodeStopped(NodeName),
    Link(String),
    /// The witness, or the quorum of three nodes, by its description.
    Quorum(String),
    CommitsBlocked(String),
    ReplicaRisk {
        group: String,
        node: NodeName,
    },
    ReplicaNotReady {
        group: String,
        node: NodeName,
    },
    ReplicaBehind(String),
    /// A standby cannot start the group at the moment, and gives no reason.
    StandbyUnable(String),
    Maintenance,
    GroupStopped(String),
    /// A service, by its name, was stopped cleanly outside Systole.
    ServiceStopped(String),
    GroupRestart,
    Switchover,
    Reconfiguration,
    /// The group serves, although one of its services has not finished starting.
    ServiceStarting(String),
    NodeUnseen(NodeName),
    /// The node is booting, or its daemon is restarting or running its first checks.
    NodeStarting(NodeName),
    /// No node serves a group, or only one without quorum. This is the effect of some other cause.
    Unserved,
}

impl ProblemCause {
    /// Returns the cause behind the finding with this short key on `node`.
    pub(super) fn of_finding(key: &str, node: &NodeName, is_local: bool) -> ProblemCause {
        let node = node.clone();
        if FindingKind::Boot.has_key(key) {
            Self::NodeStarting(node)
        } else if !is_local {
            Self::PeerFinding {
                node,
                key: key.to_owned(),
            }
        } else if FindingKind::SplitBrain.has_key(key) {
            Self::SplitBrain
        } else if FindingKind::Configuration.has_key(key) {
            Self::Reconfiguration
        } else {
            Self::Finding(key.to_owned())
        }
    }

    /// Returns whether an operator, a boot or a failback brings this about on purpose.
    pub fn is_planned(&self) -> bool {
        matches!(
            self,
            Self::NodeStopped(_)
                | Self::Maintenance
                | Self::GroupStopped(_)
                | Self::ServiceStopped(_)
                | Self::GroupRestart
                | Self::Switchover
                | Self::Reconfiguration
                | Self::ServiceStarting(_)
                | Self::NodeUnseen(_)
                | Self::NodeStarting(_)
        )
    }

    /// Returns whether this is to be expected for a while after a node has left or a group has moved.
    pub fn is_after_effect(&self) -> bool {
        matches!(
            self,
            Self::Link(_)
                | Self::Quorum(_)
                | Self::CommitsBlocked(_)
                | Self::ReplicaNotReady { .. }
                | Self::ReplicaBehind(_)
                | Self::StandbyUnable(_)
        )
    }

    /// Returns whether the nodes have lost contact without notice.
    pub fn is_lost_contact(&self) -> bool {
        matches!(
            self,
            Self::CutOff(_) | Self::DaemonCrash(_) | Self::Partition(_) | Self::NodeLost(_)
        )
    }

    /// Returns whether clients may get errors although the group runs.
    pub fn affects_clients(&self) -> bool {
        use FindingKind::{
            Misrouted, PublicProbe, ServedCertificate, ServerError, Service, ServiceProbe,
        };
        match self {
            Self::AddressConflict | Self::CommitsBlocked(_) | Self::GroupStopped(_) => true,
            Self::Finding(key) | Self::PeerFinding { key, .. } => [
                Misrouted,
                PublicProbe,
                ServedCertificate,
                ServerError,
                Service,
                ServiceProbe,
            ]
            .iter()
            .any(|kind| kind.has_key(key)),
            _ => false,
        }
    }

    /// Returns whether only the local node notifies anyone of this cause.
    pub fn is_local(&self) -> bool {
        matches!(self, Self::Finding(key) if !super::readiness::SHARED.iter().any(|kind| kind.has_key(key)))
    }

    /// Names the cause in a few words, or returns `None` if only its message can.
    pub fn summary(&self, is_over: bool) -> Option<String> {
        let is = if is_over { "was" } else { "is" };
        Some(match self {
            Self::SplitBrain => "split brain".to_owned(),
            Self::AddressConflict => format!("a service address {is} in use on two hosts"),
            Self::CutOff(node) => format!("{node} {is} cut off"),
            Self::DaemonCrash(node) => format!("the daemon of {node} crashed"),
            Self::Partition(node) => format!("{node} {is} up but out of contact"),
            Self::NodeLost(node) => format!("{node} {is} unreachable"),
            Self::MoveFailed(_) => "a switchover failed".to_owned(),
            Self::ServiceFailed(group) => format!("a service of {group} failed"),
            Self::NodeUnfit { group, node } => format!("{node} {is} unfit to run {group}"),
            Self::NodeStopped(node) => format!("{node} was shut down"),
            Self::Link(link) => format!("{link} {is} down"),
            Self::Quorum(subject) => format!("{subject} {is} not usable"),
            Self::CommitsBlocked(group) => format!("{group} {is} unable to commit writes"),
            Self::ReplicaRisk { node, .. } => format!("replication {is} at risk on {node}"),
            Self::ReplicaNotReady { node, .. } => format!("the replica on {node} {is} not ready"),
            Self::ReplicaBehind(group) => format!("the replica of {group} {is} not in sync"),
            Self::StandbyUnable(group) => format!("the standby of {group} {is} not ready"),
            Self::Maintenance => format!("failover {is} paused for maintenance"),
            Self::GroupStopped(group) => format!("{group} was stopped by an operator"),
            Self::ServiceStopped(service) => format!("{service} was stopped"),
            Self::GroupRestart => "restart by an operator".to_owned(),
            Self::Switchover => "switchover".to_owned(),
            Self::Reconfiguration => format!("a configuration change {is} unfinished"),
            Self::ServiceStarting(group) => format!("a service of {group} {is} slow to start"),
            Self::NodeUnseen(node) => format!("{node} {is} missing"),
            Self::NodeStarting(node) if is_over => format!("{node} started"),
            Self::NodeStarting(node) => format!("{node} is still starting"),
            Self::Finding(_) | Self::PeerFinding { .. } | Self::Other | Self::Unserved => {
                return None;
            }
        })
    }
}
