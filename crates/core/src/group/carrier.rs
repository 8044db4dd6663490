//! Decides how long a group stays on a node whose interface has lost its carrier.

use crate::cluster::{Cluster, RuleContext};
use crate::group::{Interruption, ManagedGroup, ServiceCarrierLoss};
use crate::node::{FAST_INTERVAL, LocalNetwork};
use crate::peer::Peers;
use std::time::Duration;
use systole_types::message::beat::Fitness;
use systole_types::names::NodeName;
use systole_types::settings::ClusterSettings;
use systole_types::settings::rules::Rules;

impl Cluster {
    pub(super) fn watch_carrier(&mut self, index: usize, fitness: Fitness) {
        let group = &self.groups[index];
        let now = self.clock.now;
        let mut carrier_loss = group.hold().and_then(|hold| hold.carrier_loss);
        if fitness != Fitness::NoCarrier {
            carrier_loss = None;
        } else if carrier_loss.is_none() {
            carrier_loss = Some(ServiceCarrierLoss {
                since: now,
                announced_in: None,
                until: now + group.answer_timeout(self),
            });
        }

        // Remove the addresses early: the peer sends ARP probes before it takes over, and another
        // interface of this node might answer them.
        if let Some(loss) = carrier_loss
            && let Some(grace) = group.host_probe_grace(self)
            && !self.network.has_link_to_peer(&self.peers)
            && group.can_suspend(self.context())
            && self.clock.due(loss.since + grace / 3)
        {
            self.suspend(index, Interruption::NoCarrier, loss.until);
        }

        if let Some(hold) = self.groups[index].hold_mut() {
            hold.carrier_loss = carrier_loss;
        }
    }
}

impl ManagedGroup {
    /// Returns whether a group without carrier may be released to `to`.
    ///
    /// Waits until `to` has acknowledged the heartbeat that reported the loss, or for a timeout.
    /// That node may not receive our heartbeats, or may have lost its own carrier on the same
    /// switch.
    pub(super) fn may_release_without_carrier(&self, cx: RuleContext<'_>, to: &NodeName) -> bool {
        let Some(no_carrier) = self.hold().and_then(|hold| hold.carrier_loss) else {
            return false;
        };
        let heard = |announced_in| {
            cx.peers
                .get(to)
                .is_some_and(|peer| peer.has_acknowledged(cx, announced_in))
        };
        no_carrier.announced_in.is_some_and(heard)
            && cx
                .clock
                .due(no_carrier.since + carrier_tolerance(cx.settings))
            || cx.clock.due(no_carrier.until)
    }

    /// How long to wait for the peer to acknowledge a carrier loss. If another link works, waiting
    /// only delays the failover. Otherwise the group must be stopped, or suspended, before the peer
    /// declares this node dead.
    fn answer_timeout(&self, cluster: &Cluster) -> Duration {
        let longest = longest_without_carrier(&cluster.settings);
        let before_timeout = self
            .host_probe_grace(cluster)
            .map_or(longest, |grace| grace.min(longest));
        if cluster.network.has_link_to_peer(&cluster.peers) {
            FAST_INTERVAL
                .min(before_timeout)
                .max(carrier_tolerance(&cluster.settings))
        } else if self.can_suspend(cluster.context()) {
            longest
        } else {
            before_timeout
        }
    }
}

impl LocalNetwork {
    fn has_link_to_peer(&self, peers: &Peers) -> bool {
        let mut links = peers.values().flat_map(|peer| peer.links.states.iter());
        links.any(|(link, link_state)| link_state.up && self.works(link))
    }
}

/// How long a group stays on a node without carrier: the minimum failure timeout that the operator
/// has set with `#@ fastdead` in ha.cf, capped so that the group can stop before the peer's
/// deadtime expires.
fn carrier_tolerance(settings: &ClusterSettings) -> Duration {
    if !settings.rules.include(Rules::Continuity) {
        return Duration::ZERO;
    }
    settings
        .timing
        .fastdead()
        .floor()
        .unwrap_or(Duration::MAX)
        .min(longest_without_carrier(settings))
}

/// The longest wait without carrier that still leaves time to stop the group before the peer's
/// deadtime expires.
fn longest_without_carrier(settings: &ClusterSettings) -> Duration {
    settings
        .timing
        .deadtime()
        .saturating_sub(settings.timing.keepalive())
        * 3
        / 4
}
