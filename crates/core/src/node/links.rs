//! The state of this node's links and interfaces.

use crate::small_map::SmallMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use systole_types::api::network::ExternalHost;
use systole_types::api::signals::PowerSignal;
use systole_types::names::{LinkName, NodeName};
use systole_types::time::Moment;

/// Maximum number of unknown senders to report, so that a flood of names cannot fill the log or the
/// memory.
const UNKNOWN_SENDERS_MAX: usize = 16;

/// Maximum number of neighbours per heartbeat, which must fit on a serial link.
const SEEN_MAX: usize = 8;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LocalNetwork {
    pub(crate) links: SmallMap<LinkName, LocalLink>,
    /// The carrier state of the interfaces of links and service addresses. An unlisted interface is
    /// assumed to have carrier.
    pub(crate) carriers: SmallMap<String, bool>,
    /// The time since which at least one link has been open and had carrier.
    pub(crate) connected_since: Option<Moment>,
    /// The last time that a link opened, or regained its carrier or the peer's power signal.
    pub(crate) reconnected: Moment,
    /// The last time that a carrier came back while no link worked.
    #[serde(default)]
    pub(crate) isolated_until: Option<Moment>,
    /// The start of the grace period in which a restored link may bring heartbeats.
    #[serde(default)]
    pub(crate) awaited_since: Moment,
    /// The neighbours that are being probed, with their results.
    #[serde(default)]
    pub(crate) neighbours: NeighbourProbes,
    #[serde(default)]
    pub(super) connectivity: Connectivity,
    /// Interfaces on which the network answers ARP from a cache, so that a reply does not prove
    /// that a host is up.
    #[serde(default)]
    pub(crate) arp_cached: BTreeSet<String>,
    /// Senders that are not in the configuration, or that use our name. Each is reported once.
    unknown_senders: BTreeSet<NodeName>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LocalLink {
    pub(crate) open: bool,
    pub(crate) detail: String,
    /// The peer's power state as signalled by a serial cable, if it was reported.
    #[serde(default)]
    pub(crate) power: Option<PowerSignal>,
    /// The power signal has dropped at least once, so it works. A port without that line always
    /// shows it as up.
    #[serde(default)]
    pub(crate) proven: bool,
    /// The number of signal losses since the cable was last stable.
    #[serde(default)]
    pub(super) losses: u8,
}

/// The interfaces on which other local hosts, such as the router, are being probed, and the results
/// for each.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct NeighbourProbes {
    pub(super) interfaces: Vec<String>,
    pub(super) hosts: SmallMap<String, Vec<ExternalHost>>,
    /// Whether the heartbeats report the results.
    #[serde(default)]
    pub(super) are_reported: bool,
}

/// Whether any neighbour answers this node while its peer is silent (connectivity.rs).
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) enum Connectivity {
    #[default]
    Unchecked,
    /// The neighbours are being probed. `cut_off` is set if one that used to answer has missed a
    /// probe.
    Checking {
        since: Moment,
        cut_off: bool,
    },
    Reached {
        cut_off_until: Option<Moment>,
    },
}

impl NeighbourProbes {
    /// Discards the probes and their results, after the hands (worker) process has restarted or
    /// this node was paused.
    pub(crate) fn forget(&mut self) {
        *self = NeighbourProbes::default();
    }

    pub(super) fn seen(&self) -> impl Iterator<Item = &ExternalHost> {
        self.hosts.values().flatten().take(SEEN_MAX)
    }
}

impl LocalNetwork {
    pub(crate) fn unopened(links: &[LinkName], now: Moment) -> LocalNetwork {
        let unopened = |link: &LinkName| {
            (
                link.clone(),
                LocalLink {
                    open: false,
                    detail: "not opened yet".into(),
                    power: None,
                    proven: false,
                    losses: 0,
                },
            )
        };
        LocalNetwork {
            links: links.iter().map(unopened).collect(),
            carriers: SmallMap::new(),
            connected_since: None,
            reconnected: now,
            isolated_until: None,
            awaited_since: now,
            neighbours: NeighbourProbes::default(),
            connectivity: Connectivity::Unchecked,
            arp_cached: BTreeSet::new(),
            unknown_senders: BTreeSet::new(),
        }
    }

    /// Returns whether the interface is known to have no carrier.
    pub(crate) fn lacks_carrier(&self, interface: &str) -> bool {
        self.carriers
            .iter()
            .any(|(known, carrier)| !carrier && known == interface)
    }

    /// Returns whether the link is open and has carrier.
    pub(crate) fn works(&self, link: &LinkName) -> bool {
        self.links
            .get(link)
            .is_some_and(|local_link| local_link.open)
            && !self.lacks_carrier(&link.0)
    }

    /// Updates the time since which at least one link has worked.
    pub(crate) fn watch(&mut self, now: Moment) {
        let connected = self.links.keys().any(|link| self.works(link));
        self.connected_since = if connected {
            self.connected_since.or(Some(now))
        } else {
            None
        };
    }

    /// Records that a link works again. The grace period for peers restarts at most once per
    /// deadtime, or a flapping link would prevent failover for ever.
    pub(super) fn reconnect(&mut self, now: Moment, deadtime: Duration) {
        self.reconnected = now;
        if now.since(self.awaited_since) >= deadtime {
            self.awaited_since = now;
        }
    }

    /// Records an unknown sender, and returns whether to report it.
    pub(crate) fn is_new(&mut self, stranger: &NodeName) -> bool {
        self.unknown_senders.len() < UNKNOWN_SENDERS_MAX
            && self.unknown_senders.insert(stranger.clone())
    }
}
