//! Determines whether a group is available to clients and, if not, why.

use systole_types::status::{ClientService, GroupStatus, NodeStatus, PartitionStatus, PeerProblem};
use systole_types::{ClaimState, ClusterStatus, Fitness, NodeName, NodeState, UnknownLocation};

/// The reason why one node does not run a group.
enum NodeObstacle<'a> {
    /// The group failed on this node. Failures on two nodes are merged into one clause of the
    /// message.
    Failed(&'a NodeName),
    /// Any other reason, as a finished clause.
    Other(String),
}

impl NodeObstacle<'_> {
    fn clause(&self) -> String {
        match self {
            Self::Failed(node) => format!("{node} cannot start it"),
            Self::Other(clause) => clause.clone(),
        }
    }
}

/// The availability of a group to clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupAvailability {
    /// The group is running, possibly on an unreachable node or on another machine that answers for
    /// its address.
    Served,
    /// The group is starting, stopping or waiting to start, so it is not available yet.
    InTransition,
    Down,
}

/// Returns the group's availability as seen from this node.
pub fn availability(group: &GroupStatus, me: &NodeName) -> GroupAvailability {
    match group.clients {
        Some(ClientService::Unserved) => return GroupAvailability::Down,
        Some(ClientService::Changing | ClientService::Adopting | ClientService::Elsewhere) => {
            return GroupAvailability::Served;
        }
        Some(ClientService::Served { .. } | ClientService::Unknown) | None => {}
    }
    if group.serving(me).next().is_some() || runs_beyond_reach(group).is_some() {
        return GroupAvailability::Served;
    }
    match (&group.elsewhere, group.here) {
        (Some(UnknownLocation::Answers { serves, .. }), _) if *serves != Some(false) => {
            GroupAvailability::Served
        }
        _ if matches!(group.partition, Some(PartitionStatus::NoQuorum { .. })) => {
            GroupAvailability::Down
        }
        (_, ClaimState::Want | ClaimState::Starting | ClaimState::Stopping) => {
            GroupAvailability::InTransition
        }
        _ if !group.starting.is_empty() => GroupAvailability::InTransition,
        _ => GroupAvailability::Down,
    }
}

/// Returns the unreachable node that runs the group, and the witness or node that still sees it.
/// `None` if the service is known to be down.
pub fn runs_beyond_reach(group: &GroupStatus) -> Option<(&NodeName, &str)> {
    match (&group.partition, &group.elsewhere) {
        (
            _,
            Some(UnknownLocation::Answers {
                serves: Some(false),
                ..
            }),
        ) => None,
        (Some(PartitionStatus::RunsOn { node, by }), _) => Some((node, by)),
        _ => None,
    }
}

/// Returns whether this node has lost its peers together with the witness or its own network. It then
/// cannot tell whether the peers still serve.
pub fn is_cut_off(status: &ClusterStatus) -> bool {
    let mut peers = status.nodes.iter().filter(|node| !node.me);
    let lacks_quorum = status
        .groups
        .iter()
        .any(|group| matches!(group.partition, Some(PartitionStatus::NoQuorum { .. })));
    let is_silent = |peer: &NodeStatus| {
        (peer.state == NodeState::Dead || peer.state == NodeState::Init && lacks_quorum)
            && !peer.stopped
            && peer.seen_by.is_none()
            && peer.problems.is_empty()
    };
    if status.nodes.len() < 2 || !peers.all(is_silent) {
        return false;
    }

    if let Some(quorum) = &status.quorum {
        let mut witnesses = quorum.voters.iter().filter(|voter| voter.witness);
        return !quorum.vouched && witnesses.all(|witness| witness.trouble.is_some());
    }
    !status.groups.is_empty()
        && status.groups.iter().all(|group| {
            group.fitness == Fitness::NoCarrier
                || group
                    .network
                    .as_ref()
                    .is_some_and(|network| network.cut_off)
        })
}

/// Explains an outage: "alpha is unreachable, and beta cannot start it".
pub fn why_down(group: &GroupStatus, status: &ClusterStatus) -> String {
    let maintained = status.is_in_maintenance(&group.key);
    let obstacles: Vec<_> = status
        .nodes
        .iter()
        .filter_map(|node| of_node(group, node, status))
        .collect();
    let mut why = match &obstacles[..] {
        [NodeObstacle::Failed(one), NodeObstacle::Failed(other)] => {
            vec![format!("neither {one} nor {other} can start it")]
        }
        all => all.iter().map(NodeObstacle::clause).collect(),
    };
    if maintained {
        why.push("nothing is started during maintenance".to_owned());
    }
    if matches!(group.partition, Some(PartitionStatus::NoQuorum { .. })) {
        why.push("there is no quorum".to_owned());
    }
    match why.pop() {
        Some(last) if why.is_empty() => last,
        Some(last) => format!("{}, and {last}", why.join(", ")),
        None => String::new(),
    }
}

fn of_node<'a>(
    group: &GroupStatus,
    node: &'a NodeStatus,
    status: &ClusterStatus,
) -> Option<NodeObstacle<'a>> {
    let name = &node.name;
    let blocked = if node.me {
        group.here == ClaimState::Blocked
    } else {
        group.blocked_on.contains(name)
    };
    let fitness = if *name == status.node {
        group.fitness
    } else {
        group
            .unfit
            .iter()
            .find(|(unfit, _)| unfit == name)
            .map_or(Fitness::Fit, |(_, fitness)| *fitness)
    };
    Some(NodeObstacle::Other(match node.state {
        _ if blocked => format!("{name} cannot stop it, so no other node may start it"),
        NodeState::Ping => return None,
        NodeState::Dead if node.problems.contains(&PeerProblem::NoDaemon) => {
            format!("systoled is not running on {name}")
        }
        NodeState::Dead if node.stopped => format!("{name} was shut down"),
        NodeState::Dead => format!("{name} is unreachable"),
        NodeState::Init => format!("{name} has not been seen yet"),
        NodeState::Up | NodeState::Active => match fitness {
            Fitness::Fit => return None,
            Fitness::Failed => return Some(NodeObstacle::Failed(name)),
            Fitness::NoCarrier => format!("the network of {name} has no carrier"),
            Fitness::Unable => format!("{name} cannot run it at the moment"),
        },
    }))
}

#[cfg(test)]
#[test]
fn a_partition_is_an_outage_only_without_a_quorum() {
    let status = crate::samples::status();
    let me = &status.node;
    let peer = status.nodes[1].name.clone();
    let during = |partition| GroupStatus {
        partition: Some(partition),
        active_nodes: Vec::new(),
        here: ClaimState::Want,
        ..status.groups[0].clone()
    };
    let unreachable = during(PartitionStatus::RunsOn {
        node: peer.clone(),
        by: "the witness pi".into(),
    });
    assert_eq!(availability(&unreachable, me), GroupAvailability::Served);
    let outvoted = during(PartitionStatus::NoQuorum { silent: peer });
    assert_eq!(availability(&outvoted, me), GroupAvailability::Down);
    let expected = "there is no quorum";
    assert_eq!(why_down(&outvoted, &status), expected);
}
