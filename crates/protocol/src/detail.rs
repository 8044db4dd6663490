//! Ongoing problems (findings) that have structured fields in the JSON status, and their messages.

use crate::finding_key::{FindingKey, FindingKind};
use crate::time::span;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;
use systole_types::GroupId;

/// The structured data of an ongoing problem, for the JSON status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FindingDetail {
    AddressConflict(AddressConflict),
    PermanentAddress(PermanentAddress),
    Route(LostRoute),
    Service(ServiceFinding),
}

/// Another machine that answers for one of this node's service addresses, or for all addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressConflict {
    /// `None` if the machine answers for unused addresses (proxy ARP).
    pub address: Option<IpAddr>,
    /// The machine's MAC address or, if `unanswered`, its IP address.
    pub by: String,
    /// Milliseconds since the machine was first seen. `last_ms` is the time since it was last seen.
    pub for_ms: u64,
    pub last_ms: u64,
    /// True if the other machine does not use the service address, but ignores requests from it
    /// while answering those from this node's own address.
    #[serde(default)]
    pub unanswered: bool,
}

/// A service address that would outlive a dead daemon, because the kernel rejected its lifetime.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermanentAddress {
    pub address: IpAddr,
    pub interface: String,
    /// The kernel's error.
    pub why: String,
}

/// A route that has disappeared from this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostRoute {
    /// The route in the syntax of `ip route add`.
    pub route: String,
    /// The service address whose subnet the route covered, or `None` for the default route.
    pub address: Option<IpAddr>,
    /// The reason why the route cannot be restored.
    pub why: Option<String>,
}

/// A service on this node whose state is worth reporting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceFinding {
    pub group: GroupId,
    pub service: String,
    pub state: ServiceState,
}

/// The reportable states of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceState {
    /// The service has been starting for `for_ms`. `unasked` is true if the daemon did not request
    /// the start.
    Starting {
        for_ms: u64,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        unasked: bool,
    },
    Stopping {
        for_ms: u64,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        unasked: bool,
    },
    /// The `status` action does not report whether the service runs, and there is no other health
    /// check.
    NotWatched,
    /// The service runs, but reports a problem.
    Degraded { why: String },
    /// The service has failed, and its group serves without it because no other node can run it.
    Failed { why: String },
}

impl FindingDetail {
    /// Returns the problem's key, whether it is merely informational, and its message.
    pub(super) fn describe(&self) -> (FindingKey, bool, String) {
        match self {
            FindingDetail::AddressConflict(conflicting) => (
                FindingKind::AddressConflict.of(&conflicting.by),
                false,
                conflicting.sentence(),
            ),
            FindingDetail::PermanentAddress(PermanentAddress {
                address,
                interface,
                why,
            }) => {
                let text = format!(
                    "{address} on {interface} does not expire, because the kernel rejected its lifetime ({why}). \
                     If this daemon hangs or is killed, the address stays here, and you must remove it manually. \
                     Until then, only the peer's ARP probe (#@ probe) prevents a duplicate address"
                );
                (FindingKind::AddressLifetime.of(address), false, text)
            }
            FindingDetail::Route(lost) => {
                (FindingKind::Route.of(&lost.route), false, lost.to_string())
            }
            FindingDetail::Service(ServiceFinding { service, state, .. }) => {
                let (remark, text) = state.describe(service);
                (FindingKind::Service.of(service), remark, text)
            }
        }
    }
}

impl AddressConflict {
    fn sentence(&self) -> String {
        let by = &self.by;
        let lasts = span(self.for_ms);
        let ago = span(self.last_ms);
        match self.address {
            Some(address) if self.unanswered => format!(
                "{by} answers this node, but not its service address {address} (for {lasts}). That host or a \
                 switch may have a stale entry for the address. Check its neighbour table (ip neigh, arp -a) and \
                 its firewall"
            ),
            Some(address) => format!(
                "{by} also answers for {address}, which is active on this node (address conflict for {lasts}, \
                 last seen {ago} ago); find that machine and remove the address from it"
            ),
            None => format!(
                "{by} answers for unused addresses (proxy ARP, last seen {ago} ago), so ARP probes cannot \
                 prevent a split brain; disable proxy ARP on that host for this network"
            ),
        }
    }
}

impl ServiceState {
    /// Returns whether the service's state is merely informational, and its message. A slow or
    /// unmonitored service may be intended.
    fn describe(&self, name: &str) -> (bool, String) {
        let under_way = |how: &str, for_ms: u64, unasked: bool| {
            let more = if unasked {
                ", but Systole did not request that; check the service's log"
            } else {
                ""
            };
            (
                !unasked,
                format!("{name} has been {how} for {} s{more}", for_ms / 1000),
            )
        };
        match self {
            ServiceState::Starting { for_ms, unasked } => under_way("starting", *for_ms, *unasked),
            ServiceState::Stopping { for_ms, unasked } => under_way("stopping", *for_ms, *unasked),
            ServiceState::Degraded { why } => {
                (false, format!("{name} is running but unhealthy: {why}"))
            }
            ServiceState::Failed { why } => (
                false,
                format!("{name} has failed, and its group runs without it: {why}"),
            ),
            ServiceState::NotWatched => {
                let how = format!(
                    "add a health check below its line in haresources: #@ {name}: check=proc=NAME"
                );
                (
                    true,
                    format!(
                        "{name} is not monitored, because its status action does not report whether it runs; {how}"
                    ),
                )
            }
        }
    }
}

impl fmt::Display for LostRoute {
    /// Writes the message for the log and `status`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address {
            None => write!(
                f,
                "the default route is gone, so clients in other networks cannot reach this node; unless \
                 networking is being restarted, restore it: ip route add {}",
                self.route
            ),
            Some(address) => write!(
                f,
                "the subnet route for {address} is gone and cannot be restored ({}), so clients in that subnet \
                 get no answer; check ip rule and ip route. The route was: {}",
                self.why.as_deref().unwrap_or("reason unknown"),
                self.route
            ),
        }
    }
}
