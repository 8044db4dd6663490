//! Checks whether this node reaches any neighbour while its peer is silent.
//!
//! A switch port can have carrier and still drop all traffic, especially while spanning tree
//! examines a cable that was just plugged in (decision 45).

use super::links::Connectivity;
use crate::clock::CoreClock;
use crate::cluster::{Cluster, RuleContext};
use crate::node::LocalNetwork;
use crate::node::neighbours::service_links;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::api::network::ExternalHost;
use systole_types::settings::rules::Rules;
use systole_types::time::Moment;

/// The longest wait for a blocked port; classic spanning tree needs up to 50 s. After that, assume
/// that router and peer are both down.
const BLOCKED_AT_MOST: Duration = Duration::from_secs(60);
/// The time after which every neighbour has been probed, even if a failover has used up one
/// second's ARP budget. Until then, an unprobed host counts as answering.
pub(crate) const ALL_PROBED_AFTER: Duration = Duration::from_millis(2400);
/// Keep reporting the loss of connectivity for this long after it ends, so that the report reaches
/// the peer.
const REPORTED_FOR: Duration = Duration::from_secs(1);

impl Cluster {
    pub(crate) fn reconcile_connectivity(&mut self) {
        let now = self.clock.now;
        let is_doubtful = self.network.is_connectivity_doubtful(self.context());
        self.network.connectivity = match self.network.connectivity {
            Connectivity::Unchecked if is_doubtful => Connectivity::Checking {
                since: now,
                cut_off: false,
            },
            Connectivity::Checking { since, cut_off } => {
                match self.network.reaches_neighbour(&self.clock, since) {
                    answer if is_doubtful && answer != Some(true) => Connectivity::Checking {
                        since,
                        cut_off: cut_off || answer.is_some(),
                    },
                    _ => Connectivity::Reached {
                        cut_off_until: cut_off.then_some(now),
                    },
                }
            }
            Connectivity::Reached { .. }
                if !is_doubtful && !self.network.was_cut_off_lately(&self.clock) =>
            {
                Connectivity::Unchecked
            }
            unchanged => unchanged,
        };
    }
}

impl LocalNetwork {
    /// Returns whether the peer has been silent since this node regained its carrier, or took over
    /// on a timeout alone.
    fn is_connectivity_doubtful(&self, cx: RuleContext<'_>) -> bool {
        let can_check = cx.settings.rules.include(Rules::Continuity)
            && cx.settings.outside
            && cx.incarnation.hands.up;
        if !can_check {
            return false;
        }
        let Some(peer) = cx.partner() else {
            return false;
        };
        let has_taken = || {
            cx.groups
                .iter()
                .any(|group| group.hold().is_some_and(|hold| hold.taken_from.is_some()))
        };
        let is_doubtful =
            self.replugged_at(peer).is_some() || !peer.is_alive() && !peer.is_down() && has_taken();
        is_doubtful && service_links(cx).any(|link| self.works(link))
    }

    fn replugged_at(&self, peer: &Peer) -> Option<Moment> {
        self.isolated_until
            .filter(|at| peer.contact.last < Some(*at))
    }

    /// Returns whether any neighbour answers, or `None` while that is unknown. Without known
    /// neighbours, the port is assumed to work.
    fn reaches_neighbour(&self, clock: &CoreClock, since: Moment) -> Option<bool> {
        let probed = self.probed_neighbours()?;
        let hosts = || probed.iter();
        if hosts().next().is_none() {
            return Some(true);
        }
        if clock.due(since + ALL_PROBED_AFTER) {
            return Some(hosts().any(|host| host.answers));
        }
        hosts()
            .any(|host| host.router && !host.answers)
            .then_some(false)
    }

    /// Returns the neighbours on all probed interfaces, or `None` until each interface has a
    /// result.
    pub(crate) fn probed_neighbours(&self) -> Option<Vec<&ExternalHost>> {
        let outside = &self.neighbours;
        if outside.interfaces.is_empty() || outside.hosts.keys().count() < outside.interfaces.len()
        {
            return None;
        }
        Some(outside.hosts.values().flatten().collect())
    }

    pub(super) fn is_checking_connectivity(&self) -> bool {
        matches!(self.connectivity, Connectivity::Checking { .. })
    }

    pub(crate) fn is_cut_off_from_neighbours(&self) -> bool {
        matches!(
            self.connectivity,
            Connectivity::Checking { cut_off: true, .. }
        )
    }

    pub(crate) fn was_cut_off_lately(&self, clock: &CoreClock) -> bool {
        match self.connectivity {
            Connectivity::Unchecked => false,
            Connectivity::Checking { cut_off, .. } => cut_off,
            Connectivity::Reached { cut_off_until } => {
                cut_off_until.is_some_and(|at| !clock.due(at + REPORTED_FOR))
            }
        }
    }

    /// Returns whether the carrier came back too recently to expect the peer's heartbeats.
    pub(crate) fn may_port_be_blocked(&self, cx: RuleContext<'_>) -> bool {
        let unheard = cx
            .partner()
            .filter(|peer| self.replugged_at(peer).is_some());
        unheard.is_some_and(|peer| peer.is_alive() || self.port_blocked_until(cx, peer).is_some())
    }

    /// Returns until when a blocked switch port may explain the peer's silence. Once the port
    /// forwards, the peer gets one deadtime.
    pub(crate) fn port_blocked_until(&self, cx: RuleContext<'_>, peer: &Peer) -> Option<Moment> {
        let latest = self.replugged_at(peer)? + BLOCKED_AT_MOST;
        let until = match self.connectivity {
            Connectivity::Unchecked => return None,
            Connectivity::Checking { cut_off, .. } => cut_off.then_some(latest)?,
            Connectivity::Reached { cut_off_until } => latest.min(cut_off_until? + cx.deadtime()),
        };
        Some(until).filter(|until| !cx.clock.due(*until))
    }
}
