//! Waits for the service addresses of a hung daemon, if they can expire just after deadtime.
//!
//! The ARP probe normally does that. Where it is off or useless, a host that still answers pings is
//! declared dead only when its addresses have expired. A host without power answers none, so its
//! failover is not delayed.

use crate::cluster::Cluster;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::api::network::{ArpProbeMode, ArpProbeProgress, ArpProbeResult};
use systole_types::level::OVERLAP_MAX;
use systole_types::probe_schedule::HostProbeProtocol;
use systole_types::settings::rules::Rules;
use systole_types::settings::timing::EXPIRED_WITHIN;

impl Peer {
    /// Returns the silence after which the addresses of an overdue peer have expired, if that is just
    /// above deadtime and no ARP probe would find them.
    pub(super) fn late_expiry(&self, cluster: &Cluster) -> Option<Duration> {
        let timing = cluster.settings.timing;
        let expiry = Duration::from_secs(timing.address_lifetime_s()?.into()) + EXPIRED_WITHIN;
        // A longer wait would defeat a short deadtime. The protection level reports that risk instead.
        let is_just_late = expiry > timing.deadtime() && expiry <= timing.deadtime() + OVERLAP_MAX;
        if !is_just_late
            || !cluster.settings.rules.include(Rules::LateEvidence)
            || self.restart.is_some()
            || !self.holds_unprobed_addresses(cluster)
        {
            return None;
        }

        let overdue_at = self.contact.silence.reaches(timing.suspicion_timeout());
        cluster.clock.due(overdue_at).then_some(expiry)
    }

    /// Returns the failure timeout that replaces deadtime while the peer's host is up.
    pub(super) fn extended_timeout(&self, cluster: &Cluster) -> Option<Duration> {
        // A reply to ARP does not count: these networks may answer it for a dead host.
        if self.host_probe.answers != Some(HostProbeProtocol::Icmp) {
            return None;
        }
        self.late_expiry(cluster)
    }

    fn holds_unprobed_addresses(&self, cluster: &Cluster) -> bool {
        for (index, group) in cluster.groups.iter().enumerate() {
            if !self.holds(group.settings.id) || group.settings.interfaces.is_empty() {
                continue;
            }
            let is_useless = matches!(
                cluster.arp_result(index),
                ArpProbeProgress::Finished(ArpProbeResult::Useless { .. })
            );
            if is_useless || cluster.network.arp_probe_mode(group) != ArpProbeMode::On {
                return true;
            }
        }
        false
    }
}
