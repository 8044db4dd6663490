//! The messages that Systole's processes exchange on one host, and their interpretation.
//!
//! The control socket takes a [`ControlRequest`] and returns a [`ControlResponse`], each as one
//! line of JSON.
//!
//! - [`bridge`] is the protocol between the heart and hands processes.
//! - [`health`] and [`mod@level`] derive the problems and the protection level from a status and
//!   its [`Finding`]s.
//! - [`decision`] holds the records that `systole why` shows.
//! - [`exit`] lists the exit statuses. [`text`] and [`time`] format values for display.
#![forbid(unsafe_code)]

pub mod apply;
pub mod bridge;
pub mod changes;
mod counters;
pub mod decision;
mod delivery;
mod detail;
pub mod exit;
mod fencing;
mod finding;
pub mod finding_key;
pub mod health;
mod history;
pub mod incident;
pub mod level;
mod probe;
pub mod report;
#[cfg(any(test, feature = "testing"))]
pub mod samples;
pub mod text;
pub mod time;
pub mod web;
mod witness;

pub use counters::GroupCounters;
pub use delivery::DeliveryReport;
pub use detail::{
    AddressConflict, FindingDetail, LostRoute, PermanentAddress, ServiceFinding, ServiceState,
};
pub use fencing::FenceDeviceStatus;
pub use finding::{Finding, NodeFindings};
pub use finding_key::{FindingKey, FindingKind};
pub use history::{HistoryEntry, HistoryExcerpt};
pub use level::ProtectionLevel;
pub use probe::{
    AddressKey, CertificateExpiry, DrillReport, IpFamily, NodeFacts, ProbeMessage, ProbeOutcome,
    ProbeReply, ProbeRequest, ProbedAddress, RouteLocation, RouteReport, RunEvidence, ServedRecord,
};
pub use witness::WitnessedPairStatus;

use decision::GroupDecisions;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use systole_config::KeySummary;
use systole_types::{ClusterRequest, ClusterResponse, NodeName};

/// The version from `scripts/version.sh`, which packaging hands to the compiler.
pub const VERSION: &str = match option_env!("SYSTOLE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

/// Longest request line, in bytes.
pub const REQUEST_MAX: usize = 64 * 1024;

/// The prefix of the refusal of an unknown request. It is part of the protocol and must not be
/// reworded.
pub const NOT_UNDERSTOOD: &str = "the request is not understood";

/// A request, such as `{"ask":"status"}`, `{"want":"history"}` or `{"explain":true,"level":true}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlRequest {
    #[serde(flatten)]
    pub wanted: RequestKind,
    /// Include the protection level in a status.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub level: bool,
}

/// A control request that the hands process, which serves the control socket, answers itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HandsRequest {
    /// Take over the current ha.cf and haresources, if that needs no restart.
    Reload,
    /// Fetch the history of all nodes.
    History,
    /// Fetch a text that changes with the history, without asking the peers.
    HistoryRevision,
    /// Fetch the peers' parts of `systole report`.
    Reports,
    /// Send a test notification to all recipients.
    #[serde(rename = "notices")]
    TestNotification,
    /// Reload authkeys.
    Keys,
    /// Fetch the state of the service probe, the standby's test that the service is reachable.
    Probes,
    /// Record that a load balancer has requested `/owner`.
    OwnerPolled,
}

/// The kind of a request. The two booleans are always true, and exist because released versions
/// send them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestKind {
    /// A request for the heart process.
    #[serde(rename = "ask")]
    Cluster(ClusterRequest),
    /// A request that the hands process answers itself.
    Want(HandsRequest),
    /// The configurations of all nodes.
    Compare(bool),
    /// A status, with the last decisions about each group.
    Explain(bool),
    /// A request of `systole apply`, to be relayed to that node.
    Apply {
        node: NodeName,
        request: apply::ApplyRequest,
    },
    /// The result of the last change on this node, once it is known.
    AwaitChange(changes::ChangeGoal),
    /// The resources, as written, that must keep running if the next configuration lacks them.
    Release(std::collections::BTreeSet<String>),
    /// A step of `systole drill --scheduled`.
    Drill(DrillReport),
}

/// The main part of a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlReply {
    /// The age of the answer. It is above zero if the heart process is slow and this is its last
    /// known status.
    pub age_ms: u64,
    pub answer: ClusterResponse,
}

/// A complete response: the reply, and the data that the hands process adds for the kind of
/// request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlResponse {
    #[serde(flatten)]
    pub reply: ControlReply,
    /// The refusal concerns a move that was tried and undone. Older commands know no such reply,
    /// and ignore this flag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undone: bool,
    /// The keys that authenticate the heartbeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protection: Option<KeySummary>,
    #[serde(flatten)]
    pub found: NodeFindings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared: Option<ConfigComparison>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decisions: Option<Vec<GroupDecisions>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<BTreeMap<NodeName, NodeHistory>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reports: Option<BTreeMap<NodeName, report::NodeReport>>,
    /// The result of a test notification, for each recipient.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notified: Option<Vec<DeliveryReport>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probes: Option<Vec<ProbedAddress>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apply: Option<apply::ApplyResponse>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reload: Option<changes::ReloadOutcome>,
    /// Present if requested. Older daemons omit it until they have simulated it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<ProtectionLevel>,
    /// Sent only by older daemons: why their simulation could not determine the protection level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_level: Option<String>,
    /// Maps each name, address or service that identifies a group to the group's key. Sent in
    /// response to `Explain`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "called")]
    pub group_aliases: BTreeMap<String, String>,
    /// The configured name of each group, by key. Sent in response to `Explain`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, String>,
    /// The services of each group, by key; sent with a status. Its JSON name differs, because the
    /// field `found` already uses `services`.
    #[serde(
        default,
        rename = "group_services",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub services: BTreeMap<String, Vec<String>>,
    /// The daemon's version. The earliest releases do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Sent with a status: the fence devices for the peers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fences: Vec<FenceDeviceStatus>,
    /// Sent with a status: what is not verified, and what the peers have accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notes: Option<health::notes::ClusterNotes>,
    /// The recent incidents. Sent in response to `Explain`, like `certificates`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incidents: Option<incident::IncidentLog>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateExpiry>,
    /// The clusters that a witness machine serves. A witness refuses the request itself, and adds
    /// this list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witnessing: Option<Vec<WitnessedPairStatus>>,
}

/// Resolves a user's name for a group to its key. A key or an unknown name is returned unchanged.
pub fn resolve_group(name: &str, keys: &[&str], aliases: &BTreeMap<String, String>) -> String {
    if keys.contains(&name) {
        return name.to_owned();
    }
    let known = aliases
        .get(name)
        .or_else(|| aliases.get(&name.to_lowercase()));
    known.map_or_else(|| name.to_owned(), String::clone)
}

impl ControlResponse {
    /// Creates a response without additional data.
    pub fn from_reply(reply: ControlReply) -> ControlResponse {
        let (answer, undone) = match reply.answer {
            ClusterResponse::Undone { why } => (ClusterResponse::Refused { why }, true),
            answer => (answer, false),
        };
        ControlResponse {
            reply: ControlReply {
                age_ms: reply.age_ms,
                answer,
            },
            undone,
            protection: None,
            found: NodeFindings::default(),
            compared: None,
            decisions: None,
            history: None,
            reports: None,
            notified: None,
            probes: None,
            apply: None,
            reload: None,
            level: None,
            no_level: None,
            group_aliases: BTreeMap::new(),
            names: BTreeMap::new(),
            services: BTreeMap::new(),
            version: None,
            fences: Vec::new(),
            notes: None,
            incidents: None,
            certificates: Vec::new(),
            witnessing: None,
        }
    }
}

/// The configuration lines of one node, or the reason why they are unavailable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeConfigLines {
    Lines(Vec<String>),
    Unknown { why: String },
}

/// The configurations of all nodes. `me` is the responding node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigComparison {
    pub me: NodeName,
    pub nodes: BTreeMap<NodeName, NodeConfigLines>,
}

/// The history of one node, or the reason why it is unavailable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeHistory {
    #[serde(rename = "told")]
    Received {
        /// How far that node's clock is ahead of the local one.
        ahead_ms: i64,
        entries: Vec<HistoryEntry>,
    },
    Unknown {
        why: String,
    },
}

impl NodeHistory {
    /// Wraps a history that was received at local time `at_ms`.
    pub fn of(excerpt: HistoryExcerpt, at_ms: u64) -> NodeHistory {
        let ms = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
        NodeHistory::Received {
            ahead_ms: ms(excerpt.now_ms).saturating_sub(ms(at_ms)),
            entries: excerpt.entries,
        }
    }
}

/// Parses a request line.
///
/// # Errors
/// Returns the refusal to send if the line is not a valid request.
pub fn parse_request(line: &[u8]) -> Result<ControlRequest, ControlReply> {
    serde_json::from_slice(line).map_err(|error| refused(format!("{NOT_UNDERSTOOD}: {error}")))
}

/// Creates a reply that refuses a control request for the reason `why`, without involving the heart
/// process.
pub fn refused(why: String) -> ControlReply {
    ControlReply {
        age_ms: 0,
        answer: ClusterResponse::Refused { why },
    }
}
