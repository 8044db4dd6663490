//! The messages that nodes exchange for the service probe, and the probe's state as reported to `systole drill`.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;
use systole_types::NodeName;
use systole_types::readiness::service::ServiceResults;

/// One service address that has answered a peer before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbedAddress {
    /// The key of its group.
    pub group: String,
    /// The active node that the outcome applies to.
    pub active: Option<NodeName>,
    pub outcome: ProbeOutcome,
}

/// The result of a service probe, ordered from best to worst.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeOutcome {
    Reachable,
    Pending,
    /// A port refuses, and the service's start timeout has not passed.
    NotOpenYet(String),
    Unreachable(String),
}

/// A message between the hands processes of two nodes.
/// `run` is a random number for one start of the group, so that a late or replayed result cannot fail another start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeMessage {
    /// From the active node: the ports to probe.
    Ports { ip: IpAddr, run: u64, ports: BTreeSet<u16> },
    /// From a standby. `neighbour` is a host that answers it while the address does not.
    Results { ip: IpAddr, run: u64, results: ServiceResults, neighbour: Option<IpAddr> },
}

impl ProbeMessage {
    /// Returns the service address that the message is about.
    pub fn ip(&self) -> IpAddr {
        let (ProbeMessage::Ports { ip, .. } | ProbeMessage::Results { ip, .. }) = self;
        *ip
    }
}
