//! The evidence that outlives the daemon. Most parts have a released format, so each has a file of its own.

use crate::firewall::AdmittedPorts;
use crate::incidents::incident::Incident;
use crate::inventory::{NodeSetup, PeerMounts};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use systole_protocol::incident::IncidentLog;
use systole_protocol::web::SiteId;
use systole_protocol::{Finding, RunEvidence};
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
    /// The ports of each group that this node's firewall has admitted.
    pub firewalls: BTreeMap<GroupId, AdmittedPorts>,
    /// The findings of the checks and probes, as they were first reported.
    pub findings: Vec<Finding>,
    /// The sites that have answered without a server error, on any node. Only their 5xx answers are reported.
    pub good_sites: BTreeMap<GroupId, BTreeSet<SiteId>>,
    /// The split brains that no operator has acknowledged.
    pub split_brains: BTreeMap<GroupId, PastSplitBrain>,
    /// `None` before the first status that any daemon has observed.
    pub incidents: Option<SavedIncidents>,
}

/// The log for the status page, and the open incidents that matter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedIncidents {
    pub log: IncidentLog,
    pub open: Vec<Incident>,
}

/// What is stored for one service address: a hash of its group's resources, the targets that have
/// answered a probe, and whether the address has ever answered this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredProbe(pub GroupId, pub ProvenTargets, #[serde(default)] pub bool);

/// The hash of a group's resources, a node, and the evidence from there.
pub type RunRecord = (GroupId, NodeName, RunEvidence);

/// The last split brain of one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastSplitBrain {
    pub(crate) peer: NodeName,
    /// When the split brain ended, in milliseconds since 1970.
    pub(crate) at_ms: u64,
}
