//! The quorum in a status, as a node and as a witness machine sees it.

use crate::names::NodeName;
use crate::vote::Rule;
use serde::{Deserialize, Serialize};

/// Which rule is in force here, and what the other two voices say.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoicesStatus {
    pub rule: Rule,
    pub voices: Vec<VoiceStatus>,
    /// For how long this node may hold groups without another answer; nothing where it needs none.
    pub lease_ms: Option<u64>,
    /// Its addresses are off until a voice answers.
    pub stands_back: bool,
    /// It needs no other voice: a person has said that both are gone, or the other two nodes have left.
    pub vouched: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoiceStatus {
    pub name: String,
    /// It is no node.
    pub witness: bool,
    /// Age of its newest word.
    pub word_ms: Option<u64>,
    /// The node that it counts out.
    pub out: Option<NodeName>,
    /// Why the third voice cannot count because of it.
    pub trouble: Option<String>,
}

/// One node as a witness machine hears it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witnessed {
    pub node: NodeName,
    pub last_beat_ms: Option<u64>,
    /// The one that it said last.
    pub rule: Option<Rule>,
    pub out: bool,
}
