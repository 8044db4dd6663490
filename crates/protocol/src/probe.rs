//! The messages that nodes exchange for their readiness checks, and the service probe's state for
//! `systole drill`.

use crate::web::ClientRequest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use systole_types::readiness::service::{ServiceResults, ServiceTarget};
use systole_types::{GroupId, NodeName};

/// The probe result for one service address. Only addresses that have answered a peer's probe
/// before are reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbedAddress {
    /// The key of its group.
    pub group: String,
    /// The active node that the outcome applies to.
    pub active: Option<NodeName>,
    pub outcome: ProbeOutcome,
}

/// The facts about a node that its peers need for their own checks and notes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFacts {
    /// Whether the sender lacks the receiver's facts.
    pub wants_reply: bool,
    /// The families in which the sender has a default route that does not move with a group.
    pub default_routes: BTreeSet<IpFamily>,
    /// The short keys of the sender's accepted findings.
    pub accepted: Vec<String>,
    /// The running services that the sender cannot monitor.
    pub unmonitored: Vec<String>,
    /// Whether the sender would not even notice that one of them has stopped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_miss_a_stop: bool,
    /// Whether the sender has `#@ notify`.
    pub has_recipients: bool,
    /// The groups that have answered a probe through their `route=`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reached_routes: Vec<GroupId>,
    /// Whether the sender probes on request, and sends its inventories. Versions up to 0.5 do not.
    pub observes: bool,
    /// The groups for which the sender's files or packages have changed since they ran there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_since_start: Vec<GroupId>,
}

/// What `systole drill --scheduled` reports to its daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DrillReport {
    /// A move is about to begin, which needs no notification if it works.
    Moving,
    /// The drill of the group with this key has failed.
    Failed { group: String, why: String },
}

/// The evidence from a group's run on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunEvidence {
    Started,
    /// A peer's probe has reached all known ports.
    Reached,
}

/// The hash of a group's resources, a node, the evidence from there, and its day since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedRecord(pub GroupId, pub NodeName, pub RunEvidence, pub u64);

/// The earliest expiry among the certificates of a service, on its active node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateExpiry {
    pub group: GroupId,
    pub service: String,
    /// Milliseconds since 1970.
    pub at_ms: u64,
}

/// An address family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IpFamily {
    Ipv4,
    Ipv6,
}

impl IpFamily {
    /// Returns the family of an address.
    pub fn of(ip: &IpAddr) -> IpFamily {
        if ip.is_ipv4() {
            IpFamily::Ipv4
        } else {
            IpFamily::Ipv6
        }
    }
}

impl fmt::Display for IpFamily {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            IpFamily::Ipv4 => "IPv4",
            IpFamily::Ipv6 => "IPv6",
        })
    }
}

/// The result of a service probe, ordered from best to worst.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeOutcome {
    Reachable,
    Pending,
    /// A port refuses connections, but the service's start timeout has not passed yet.
    NotOpenYet(String),
    Unreachable(String),
}

/// A message between two nodes about probing a service address. `run` is a random ID of one start
/// of the group, so that a late or replayed result cannot mark another start as failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeMessage {
    /// From the active node: the ports to probe.
    Ports {
        ip: IpAddr,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        public_of: Option<GroupId>,
        run: u64,
        ports: BTreeSet<u16>,
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        udp_ports: BTreeSet<u16>,
        /// The targets that have answered the witness.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        witnessed: BTreeSet<ServiceTarget>,
    },
    /// A standby's probe results. `neighbour` is a host that the standby can reach while the
    /// service address does not answer.
    Results {
        ip: IpAddr,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        public_of: Option<GroupId>,
        run: u64,
        results: ServiceResults,
        neighbour: Option<IpAddr>,
    },
}

impl ProbeMessage {
    /// Returns the address that the message is about.
    pub fn address(&self) -> AddressKey {
        let (ProbeMessage::Ports { ip, public_of, .. }
        | ProbeMessage::Results { ip, public_of, .. }) = *self;
        AddressKey { ip, public_of }
    }
}

/// Identifies, on all nodes, an address at which clients reach a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AddressKey {
    /// A service address, or the first `public=` address of its family.
    pub ip: IpAddr,
    /// The group, if `ip` stands for the public address of whichever node runs it.
    pub public_of: Option<GroupId>,
}

/// What a group's active node knows about its `route=`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteReport {
    pub group: GroupId,
    pub location: RouteLocation,
    /// The TCP ports that the standby should forward, because clients may still come to it.
    pub forward: Vec<u16>,
}

/// Where a route pointed when a node last had evidence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteLocation {
    #[default]
    Unknown,
    Here,
    Elsewhere,
}

/// A request for one probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeRequest {
    /// A random number, which the reply repeats.
    pub number: u64,
    /// A peer probes only the addresses of its own configuration.
    pub address: AddressKey,
    /// The address for the witness, which knows no groups.
    pub ip: IpAddr,
    pub targets: BTreeSet<ServiceTarget>,
    /// The requests for the `Web` targets.
    pub requests: Vec<ClientRequest>,
}

/// The results of the [`ProbeRequest`] with this number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeReply {
    pub number: u64,
    pub results: ServiceResults,
}
