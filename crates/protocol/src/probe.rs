//! The messages that nodes exchange for the service probe, and the probe's state as reported to `systole drill`.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;
use systole_types::NodeName;
use systole_types::readiness::service::ServiceResults;

/// The probe result for one service address. Only addresses that have answered a peer's probe before are reported.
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
    /// A port refuses connections, but the service's start timeout has not passed yet.
    NotOpenYet(String),
    Unreachable(String),
}

/// A message between two nodes about probing a service address. `run` is a random ID of one start of the group, so that
/// a late or replayed result cannot mark another start as failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeMessage {
    /// From the active node: the ports to probe.
    Ports { ip: IpAddr, run: u64, ports: BTreeSet<u16> },
    /// A standby's probe results. `neighbour` is a host that the standby can reach while the service address does not
    /// answer.
    Results { ip: IpAddr, run: u64, results: ServiceResults, neighbour: Option<IpAddr> },
}

impl ProbeMessage {
    /// Returns the service address that the message is about.
    pub fn ip(&self) -> IpAddr {
        let (ProbeMessage::Ports { ip, .. } | ProbeMessage::Results { ip, .. }) = self;
        *ip
    }
}
