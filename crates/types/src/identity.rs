//! What a node knows about itself and its peers when its daemon starts.

use crate::grant::GrantRecords;
use crate::names::{Generation, GroupId, NodeName, Sequence, Uuid};
use crate::overrides::OverrideSet;
use crate::vote::QuorumRecord;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The identity and the persisted state with which the daemon starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    pub uuid: Uuid,
    pub generation: Generation,
    /// A random number drawn at each start. It determines the first sequence number, so that
    /// replayed acknowledgements do not match. Zero in recordings of older versions.
    #[serde(default)]
    #[serde(rename = "chance")]
    pub sequence_seed: u32,
    /// The last generation and sequence number received from each peer. Older frames are rejected
    /// as replays. Names that are not in ha.cf are ignored.
    pub known: Vec<(NodeName, Generation, Sequence)>,
    /// The groups that each peer last reported as failed to stop. They may still be running there.
    #[serde(default)]
    pub unstopped: BTreeMap<NodeName, BTreeSet<GroupId>>,
    #[serde(default)]
    pub agreed: QuorumRecord,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rights: GrantRecords,
    #[serde(default, skip_serializing_if = "OverrideSet::is_unused")]
    pub overrides: OverrideSet,
}
