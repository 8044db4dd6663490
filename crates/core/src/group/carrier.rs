//! Decides how long a group stays on a node whose interface has lost its carrier.

use crate::cluster::Cluster;
use crate::group::{Interruption, ManagedGroup, ServiceCarrierLoss};
use crate::node::FAST_INTERVAL;
use std::time::Duration;
use systole_types::message::beat::Fitness;
use systole_types::names::NodeName;

impl Cluster {
    pub(super) fn watch_carrier(&mut self, index: usize, fitness: Fitness) {
        let group = &self.groups[index];
        let now = self.clock.now;
        let before = group.hold().and_then(|hold| hold.carrier_loss);
        let starting = || ServiceCarrierLoss { since: now, said: None, until: now + self.answer_timeout(group) };
        let no_carrier = (fitness == Fitness::NoCarrier).then(|| before.unwrap_or_else(starting));
        // Remove the addresses early: the peer sends ARP probes before it takes over, and another interface of this
        // node might answer them.
        let is_due = |no_carrier: &ServiceCarrierLoss| {
            let Some(respite) = self.host_probe_grace(group) else { return false };
            !self.has_link_to_peer() && self.can_suspend(group) && self.clock.due(no_carrier.since + respite / 3)
        };
        if let Some(ServiceCarrierLoss { until, .. }) = no_carrier.filter(is_due) {
            self.suspend(index, Interruption::NoCarrier, until);
        }
        if let Some(hold) = self.groups[index].hold_mut() {
            hold.carrier_loss = no_carrier;
        }
    }

    /// Returns whether a group without carrier may be released to `to`.
    ///
    /// Waits until `to` has acknowledged the heartbeat that reported the loss, or for a timeout. That node may not
    /// receive our heartbeats, or may have lost its own carrier on the same switch.
    pub(super) fn may_release_without_carrier(&self, to: &NodeName, group: &ManagedGroup) -> bool {
        let Some(no_carrier) = group.hold().and_then(|hold| hold.carrier_loss) else { return false };
        let heard = |said| self.peers.get(to).is_some_and(|peer| self.has_acknowledged(peer, said));
        no_carrier.said.is_some_and(heard) && self.clock.due(no_carrier.since + self.carrier_tolerance())
            || self.clock.due(no_carrier.until)
    }

    /// How long a group without carrier waits for the peer's answer. While another link works, waiting only delays the failover.
    /// Otherwise the group must be stopped, or suspended, before the peer declares this node dead.
    fn answer_timeout(&self, group: &ManagedGroup) -> Duration {
        let longest = self.longest_without_carrier();
        let before_verdict = self.host_probe_grace(group).map_or(longest, |respite| respite.min(longest));
        if self.has_link_to_peer() {
            FAST_INTERVAL.min(before_verdict).max(self.carrier_tolerance())
        } else if self.can_suspend(group) {
            longest
        } else {
            before_verdict
        }
    }

    /// The time without carrier that `#@ fastdead` tolerates.
    fn carrier_tolerance(&self) -> Duration {
        if !self.settings.continuity {
            return Duration::ZERO;
        }
        self.settings.timing.fastdead().floor().unwrap_or(Duration::MAX).min(self.longest_without_carrier())
    }

    /// The longest wait without carrier that still leaves time to stop the group before the peer's deadtime expires.
    fn longest_without_carrier(&self) -> Duration {
        self.deadtime().saturating_sub(self.keepalive()) * 3 / 4
    }

    fn has_link_to_peer(&self) -> bool {
        let mut links = self.peers.values().flat_map(|peer| peer.links.states.iter());
        links.any(|(link, sight)| sight.up && self.network.works(link))
    }
}
