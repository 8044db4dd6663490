//! What the peers have been told, and what they have said.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::Discriminant;
use systole_protocol::NodeFacts;
use systole_types::status::ClientService;
use systole_types::{GroupId, Moment, NodeName};

/// The facts that this node has sent, and what it compares those of its peers with.
#[derive(Debug, Clone, Default)]
pub(crate) struct FactExchange {
    /// Whether this node has a `#@ notify` line.
    pub has_recipients: bool,
    pub sent: Option<(Moment, NodeFacts)>,
    /// The peers that run a group whose standby this node is.
    pub active_peers: BTreeSet<NodeName>,
    /// The live peers that understand the observer's messages. Only they report their readiness.
    pub listeners: BTreeSet<NodeName>,
    /// The round in which those last changed.
    pub listeners_since: u64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ClientExchange {
    /// What the peers were last told, without the times.
    pub sent: Vec<(GroupId, Discriminant<ClientService>)>,
    pub repeats_left: u32,
    pub received: BTreeMap<NodeName, (Moment, BTreeMap<GroupId, ClientService>)>,
}
