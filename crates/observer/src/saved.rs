//! The evidence that outlives the daemon. Each part has a released format, and so a file of its own.

use crate::inventory::{NodeSetup, PeerMounts};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use systole_protocol::RunEvidence;
use systole_types::readiness::service::ProvenTargets;
use systole_types::{GroupId, NodeName};

/// All that the observer passes on to its successor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedEvidence {
    /// The addresses and ports that have answered a probe, so that their failure counts.
    pub ports: BTreeMap<IpAddr, StoredProbe>,
    /// The last day on which each record was renewed.
    pub runs: BTreeMap<RunRecord, u64>,
    /// This node's files and packages, as they were when each group last ran here.
    pub setups: BTreeMap<GroupId, NodeSetup>,
    /// The mounts that each group has used on a peer.
    pub mounts: BTreeMap<GroupId, PeerMounts>,
}

/// What is stored for one service address: a hash of its group's resources, the targets that have
/// answered a probe, and whether the address has ever answered this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredProbe(
    pub(crate) GroupId,
    pub(crate) ProvenTargets,
    #[serde(default)] pub(crate) bool,
);

/// The hash of a group's resources, a node, and the evidence from there.
pub type RunRecord = (GroupId, NodeName, RunEvidence);
