//! Builds the network part of a group's status, including the time needed to detect a failure of
//! the active node.

use crate::cluster::Cluster;
use crate::group::ManagedGroup;
use crate::legacy;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::api::network::{ArpProbeMode, ArpProbeProgress, ArpProbeResult};
use systole_types::status::{DetectionLimit, DetectionTime, GroupNetwork};

pub(super) fn status(cluster: &Cluster, index: usize) -> Option<GroupNetwork> {
    let group = cluster.groups.get(index)?;
    let answering = match cluster.arp_result(index) {
        ArpProbeProgress::Finished(ArpProbeResult::Answered { by, .. }) => {
            cluster.peers.values().find(|peer| {
                peer.is_gone() && peer.hardware_addresses.values().any(|known| known == by)
            })
        }
        _ => None,
    };
    let can_fail_over =
        cluster.quorum.may_fail_over(cluster.context()) && group.settings.nodes.len() > 1;
    Some(GroupNetwork {
        detection: if can_fail_over {
            detection(cluster, index)
        } else {
            None
        },
        suspended: group.is_suspended(),
        cut_off: group.hold().is_some()
            && (cluster.network.is_cut_off_from_neighbours() || cluster.quorum.is_cut_off()),
        answering_node: answering.map(|peer| peer.name.clone()),
    })
}

fn detection(cluster: &Cluster, index: usize) -> Option<DetectionTime> {
    let settings = &cluster.settings;
    let group = &cluster.groups[index];
    if let Some(limit) = DetectionLimit::of(settings, &group.settings) {
        return Some(DetectionTime::at_deadtime(settings, limit));
    }
    let is_active = |peer: &&Peer| {
        peer.holds(group.settings.id)
            || peer.is_legacy() && legacy::legacy_peer_holds(cluster, index)
    };
    Some(
        match host_probe_time(cluster, cluster.peers.values().find(is_active)?) {
            Ok(within) => DetectionTime::by_host_probe(settings, within),
            Err(limit) => DetectionTime::at_deadtime(settings, limit),
        },
    )
}

fn host_probe_time(cluster: &Cluster, peer: &Peer) -> Result<Duration, DetectionLimit> {
    let is_unprobed = |group: &&ManagedGroup| {
        cluster.network.arp_probe_mode(group) != ArpProbeMode::On && peer.holds(group.settings.id)
    };
    match cluster.groups.iter().find(is_unprobed) {
        Some(group) if group.settings.probe == ArpProbeMode::On => {
            Err(DetectionLimit::ArpSuppression)
        }
        Some(_) => Err(DetectionLimit::NoArpProbe),
        None if peer.host_probe.lacks_neighbour => Err(DetectionLimit::NoNeighbour),
        None => peer
            .host_probe_time(cluster)
            .ok_or(DetectionLimit::Unanswered),
    }
}
