//! Findings whose facts programs read as fields, and the one sentence of each.
//! Not here: finding them out (hands).

use crate::time::span;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;
use systole_core::GroupId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Detail {
    Rival(Rival),
    Fixed(Fixed),
    Route(LostRoute),
    Service(Service),
}

/// Another machine that answers for an address of ours, or for everybody's, as `status` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rival {
    /// Nothing: it answers for addresses that nobody has.
    pub address: Option<IpAddr>,
    /// Its hardware address; where `unanswered`, its address.
    pub by: String,
    /// Milliseconds since it was first heard, and last.
    pub for_ms: u64,
    pub last_ms: u64,
    /// It claims nothing: it is a host outside that answers this node, and not that address, which is here.
    #[serde(default)]
    pub unanswered: bool,
}

/// An address of ours that would stay for ever without this daemon, because the kernel refused its lifetime.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fixed {
    pub address: IpAddr,
    pub interface: String,
    /// What the kernel said.
    pub why: String,
}

/// A route that this node had and has no more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostRoute {
    /// As `ip route add` takes it.
    pub route: String,
    /// The held address whose neighbours it led to; nothing: it is the default route.
    pub address: Option<IpAddr>,
    /// Why it is not put back.
    pub why: Option<String>,
}

/// A service of this node that people should know something of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub group: GroupId,
    pub service: String,
    pub state: ServiceState,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceState {
    /// `unasked`: the daemon has not asked for it.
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
    /// Its `status` does not say whether it runs, and nothing else is asked.
    NotWatched,
    /// It runs, and says itself that something is wrong.
    Degraded { why: String },
}

/// By these words the verdict knows that something may be dead.
pub const NOT_WATCHED: &str = "is not watched";

impl Detail {
    /// What it is about, whether it is only a remark, and its sentence.
    pub(super) fn words(&self) -> (String, bool, String) {
        match self {
            Detail::Rival(rival) => (format!("the machine {}", rival.by), false, rival.sentence()),
            Detail::Fixed(Fixed { address, interface, why }) => {
                let text = format!(
                    "{address} on {interface} does not expire, as the kernel refuses it a lifetime ({why}): if this daemon \
                     hangs or is killed, the address stays here, and only the other node's question on the wire (#@ probe) \
                     keeps two from having it"
                );
                (format!("the lifetime of {address}"), false, text)
            }
            Detail::Route(lost) => (format!("the route {}", lost.route), false, lost.to_string()),
            Detail::Service(Service { service, state, .. }) => {
                let (remark, text) = state.words(service);
                (format!("the service {service}"), remark, text)
            }
        }
    }
}

impl Rival {
    fn sentence(&self) -> String {
        let (by, lasts, ago) = (&self.by, span(self.for_ms), span(self.last_ms));
        match self.address {
            Some(address) if self.unanswered => format!(
                "{by} answers this node, but not {address}, which is here (for {lasts}): it or a switch between believes that \
                 another machine has it; look at its neighbour table (ip neigh, arp -a) and its firewall"
            ),
            Some(address) => format!(
                "{by} also answers for {address}, which is here (for {lasts}, last heard {ago} ago): find that machine and \
                 take the address off it"
            ),
            None => format!(
                "{by} answers for addresses that nobody has (proxy ARP, last {ago} ago), so a takeover goes by silence alone: \
                 switch proxy ARP off on it for this network"
            ),
        }
    }
}

impl ServiceState {
    /// A service that takes long, or is not watched, may be as it should be.
    fn words(&self, name: &str) -> (bool, String) {
        let under_way = |how: &str, for_ms: u64, unasked: bool| {
            let more = if unasked { ", and this daemon has not asked for that: look at its log" } else { "" };
            (!unasked, format!("{name} is {how} for {} s{more}", for_ms / 1000))
        };
        match self {
            ServiceState::Starting { for_ms, unasked } => under_way("starting", *for_ms, *unasked),
            ServiceState::Stopping { for_ms, unasked } => under_way("stopping", *for_ms, *unasked),
            ServiceState::Degraded { why } => (false, format!("{name} runs, but not as it should: {why}")),
            ServiceState::NotWatched => {
                let how =
                    format!("below its line in haresources another question can be given: #@ {name}: check=proc=NAME");
                (true, format!("{name} {NOT_WATCHED}, as its status does not say whether it runs; {how}"))
            }
        }
    }
}

impl fmt::Display for LostRoute {
    /// The sentence of log and `status`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address {
            None => write!(
                f,
                "the default route is gone, so this node answers nobody outside its own networks; if the network is not being \
                 restarted, put it back: ip route add {}",
                self.route
            ),
            Some(address) => write!(
                f,
                "the route to the neighbours of {address} is gone, so they get no answer, and it cannot be put back ({}): \
                 look at ip rule and ip route; it was {}",
                self.why.as_deref().unwrap_or("no reason is known"),
                self.route
            ),
        }
    }
}
