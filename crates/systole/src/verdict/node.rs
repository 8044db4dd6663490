//! What is amiss with another node and the links to it.
//! Not here: what follows for groups (group.rs).

use super::{Trouble, degraded};
use crate::time::span;
use systole_core::status::{Apart, Named, NodeStatus};
use systole_core::{NodeName, NodeState};

pub(super) fn of_node(node: &NodeStatus) -> Vec<Trouble> {
    let name = &node.name;
    if let Some(unheard) = node.named.iter().find_map(|named| refused(name, named)).or_else(|| silent(node)) {
        return vec![unheard];
    }
    let by = node.links.iter().find(|other| other.up).map(|other| format!("; beats go on by {}", other.link));
    let by = by.unwrap_or_default();
    let cut = node.links.iter().filter(|link| !link.up).map(|link| &link.link);
    let mut all: Vec<_> =
        cut.map(|link| degraded!("link {link} to {name} is down{by}: look at its cable and port")).collect();
    if node.hears_us == Some(false) {
        all.push(degraded!(
            "node {name} is heard but does not hear us: look at the firewall there (udpport), the other half of the cable, and \
             its ucast lines"
        ));
    }
    all.extend(node.apart.iter().map(|apart| missed(name, apart)));
    if node.same_configuration == Some(false) {
        all.push(degraded!(
            "the configuration of node {name} differs from ours: systole diff shows where; then on one node: systole reload"
        ));
    }
    all.extend(node.named.iter().filter_map(|named| match named {
        Named::Restarting { left_ms } => {
            Some(degraded!("node {name} is being restarted and is waited for, for {} at most", span(*left_ms)))
        }
        Named::LaterVersion { version } => {
            Some(degraded!("node {name} speaks version {version} of the beat, later than ours: upgrade this node too"))
        }
        _ => None,
    }));
    all
}

fn silent(NodeStatus { name, state, stopped, seen_by, .. }: &NodeStatus) -> Option<Trouble> {
    Some(match state {
        NodeState::Dead if *stopped => {
            degraded!("node {name} was shut down, so no failover is possible; there: systemctl start systoled")
        }
        NodeState::Dead if let Some(by) = seen_by => {
            degraded!("this node cannot reach node {name}, but {by} hears it: check the network between the two nodes")
        }
        NodeState::Dead => {
            degraded!(
                "node {name} is dead, or out of reach: check its power and cables, then there: systemctl start systoled"
            )
        }
        NodeState::Init => {
            degraded!("node {name} was never heard: does systoled run there, with the same authkeys and udpport?")
        }
        NodeState::Up | NodeState::Active | NodeState::Ping => return None,
    })
}

/// The two nodes miss each other on one network: why that moves something, or nothing.
fn missed(name: &NodeName, Apart { link, answered }: &Apart) -> Trouble {
    let then = match answered {
        Some((true, true)) => "others there answer both, so nothing moves: look at what is between the two",
        Some((false, true)) => {
            "others there answer that node and not this one: what runs here goes there; look at the port and cable of this one"
        }
        Some((true, false)) => "others there answer this node and not that one: look at the port and cable of that one",
        Some((false, false)) => "nobody there answers either, so nothing moves: look at the switch and the router",
        None => "nobody else there is known to both: look at port, cable and switch",
    };
    degraded!("node {name} is heard, but not on {link}; {then}")
}

/// A peer that speaks and cannot be believed is neither well nor dead.
fn refused(name: &NodeName, named: &Named) -> Option<Trouble> {
    match named {
        Named::WrongKey { link, .. } => Some(degraded!(
            "node {name} speaks on {link} with another key than ours; it counts as alive, and nothing is taken from it while \
             it may have it: make authkeys the same on both nodes, then on the one that was changed: systole reload"
        )),
        Named::WrongVersion { link, .. } => Some(degraded!(
            "node {name} speaks on {link} a version that cannot be read here; it counts as alive, and nothing is taken from it \
             while it may have it: install the same version on both nodes"
        )),
        Named::NoDaemon => {
            Some(degraded!("node {name} is dead: its machine answers, but no systoled runs there; start it"))
        }
        Named::OneWay | Named::LaterVersion { .. } | Named::OtherFiles | Named::Restarting { .. } => None,
    }
}
