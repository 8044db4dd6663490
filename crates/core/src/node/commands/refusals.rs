//! Messages that explain why a node cannot run a group.

use crate::cluster::Cluster;
use crate::group::ManagedGroup;
use crate::peer::PeerProtocol;
use systole_types::api::command::SuggestedCommand::Cleanup;
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::NodeName;

/// Builds the refusal for a move that no peer can accept.
pub(crate) fn why_nobody(cluster: &Cluster, index: usize) -> String {
    format!("no other node can take {}: {}", cluster.groups[index].settings.label(), why_not_there(cluster, index))
}

/// Lists, for each peer, why it cannot take the group.
pub(crate) fn why_not_there(cluster: &Cluster, index: usize) -> String {
    let group = &cluster.groups[index];
    let others = group.settings.nodes.iter().filter(|n| **n != cluster.settings.me);
    let reasons: Vec<String> = others
        .map(|name| match cluster.peers.get(name) {
            Some(peer) if !peer.is_alive() => format!("{name} is {}", peer.state.as_str()),
            Some(peer) if peer.is_leaving() => format!("{name} is shutting down"),
            Some(peer) if peer.restart.is_some() => format!("{name} is being restarted"),
            Some(peer) if peer.incarnation.beat.is_none() && peer.incarnation.protocol != PeerProtocol::Heartbeat => {
                format!("{name} has not reported its state yet")
            }
            Some(peer) if cluster.network.is_peer_cut_off(peer, group) => nobody_answers(name),
            Some(peer) if let Some(reason) = group.peer_check_refusal(peer, cluster) => format!("{name}: {reason}"),
            Some(peer) => match peer.claim(group.settings.id) {
                Some(claim) if claim.state == ClaimState::Blocked => {
                    format!("{name}: the group failed to stop there earlier")
                }
                Some(claim)
                    if claim.fitness == Fitness::Unable
                        && let Some(blocker) = cluster.groups[index].peer_blocker(cluster.context()) =>
                {
                    format!("{name}: {}", replica_not_ready(blocker))
                }
                Some(claim) if claim.fitness == Fitness::Fit && peer.known_to_hear_us(cluster) == Some(false) => {
                    format!("{name} does not receive the heartbeats of this node: check the firewall on {name}")
                }
                Some(claim) => format!("{name}: {}", unfit(group, claim.fitness)),
                None => format!("{name} does not have this group in its configuration"),
            },
            None => format!("{name} is not a node of this cluster"),
        })
        .collect();
    reasons.join("; ")
}

pub(crate) fn replica_not_ready(blocker: &str) -> String {
    format!("its replica is not ready: {blocker}")
}

pub(crate) fn nobody_answers(name: &NodeName) -> String {
    format!("{name} reaches no neighbour on the service network: check its switch port and cable")
}

pub(crate) fn unfit(group: &ManagedGroup, fitness: Fitness) -> String {
    let why = match fitness {
        Fitness::Fit => "that node can run the group, but was not selected",
        Fitness::NoCarrier => "no carrier on the interface of the service address",
        Fitness::Failed => {
            return format!("the group failed there and will be retried later; fix it, then run: {Cleanup}");
        }
        Fitness::Unable if group.settings.follows => {
            "that node is not the leader according to the group's `#@ follow=` check; switch the leader over first"
        }
        Fitness::Unable if group.replica.is_some() => {
            "its replica is not in sync, or it is not ready to start resources"
        }
        Fitness::Unable => "that node is not ready to start resources",
    };
    why.to_owned()
}
