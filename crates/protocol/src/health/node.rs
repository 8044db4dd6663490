//! Problems with a peer and the links to it.

use super::{ProblemCause, StatusProblem, degraded};
use crate::time::span;
use systole_types::status::{LinkPartition, NodeStatus, PeerProblem};
use systole_types::{ClusterStatus, NodeName, NodeState};

pub(super) fn of_node(node: &NodeStatus, status: &ClusterStatus) -> Vec<StatusProblem> {
    let name = &node.name;
    if let Some(unreachable) = node
        .problems
        .iter()
        .find_map(|problem| refused(name, problem))
        .or_else(|| silent(node, effect_of_loss(status)))
    {
        let cause = match node.state {
            NodeState::Dead if node.stopped => ProblemCause::NodeStopped,
            NodeState::Dead if node.seen_by.is_none() => ProblemCause::NodeLost,
            NodeState::Init if node.problems.is_empty() => ProblemCause::NodeUnseen,
            _ => ProblemCause::Partition,
        };
        return vec![unreachable.because(cause(name.clone()))];
    }
    let by = node
        .links
        .iter()
        .find(|other| other.up)
        .map(|other| format!("; heartbeats continue on {}", other.link));
    let by = by.unwrap_or_default();
    let cut = node
        .links
        .iter()
        .filter(|link| !link.up)
        .map(|link| &link.link);
    let mut all: Vec<_> = cut
        .map(|link| {
            degraded!("link {link} to {name} is down{by}; check the cable and switch port")
                .because(ProblemCause::Link(format!("link {link}")))
        })
        .collect();
    if node.hears_us == Some(false) {
        all.push(degraded!(
            "node {name} does not receive our heartbeats, although we receive its own; check its firewall \
             (udpport), the cable and the ucast lines"
        ).because(ProblemCause::Link(format!("the heartbeat path to {name}"))));
    }
    all.extend(
        node.apart
            .iter()
            .map(|partition| partition_problem(name, partition)),
    );
    if node.same_configuration == Some(false) {
        all.push(degraded!(
            "the configuration of node {name} differs from ours (see systole diff); make them match, then run \
             on the changed node: systole reload"
        ).because(ProblemCause::Reconfiguration));
    }
    all.extend(node.problems.iter().filter_map(|problem| {
        match problem {
        PeerProblem::Restarting { left_ms } => Some(degraded!(
            "the daemon on node {name} is being restarted; failover is delayed for up to {}",
            span(*left_ms)
        ).because(ProblemCause::NodeStarting(name.clone()))),
        PeerProblem::LaterVersion { version } => Some(degraded!(
            "node {name} uses the newer protocol version {version}; upgrade this node too"
        ).because(ProblemCause::Reconfiguration)),
        _ => None,
    }
    }));
    all
}

/// Describes what a missing peer means. Nobody may be left to show that clients are served. A group
/// that is down has a line of its own.
fn effect_of_loss(status: &ClusterStatus) -> &'static str {
    let online = status
        .nodes
        .iter()
        .filter(|node| node.state == NodeState::Active);
    let groups = || status.groups.iter();
    if online.count() > 1 || groups().any(|group| group.serving(&status.node).next().is_none()) {
        ""
    } else if groups().any(|group| group.replica.is_some()) {
        ", so there is no standby, and new data are stored only here"
    } else {
        ", so there is no standby"
    }
}

fn silent(
    NodeStatus {
        name,
        state,
        stopped,
        seen_by,
        ..
    }: &NodeStatus,
    effect: &str,
) -> Option<StatusProblem> {
    Some(match state {
        NodeState::Dead if *stopped => {
            degraded!(
                "node {name} was shut down{effect}; boot it, or run on {name}: systemctl start systoled"
            )
        }
        NodeState::Dead if let Some(by) = seen_by => {
            degraded!(
                "this node cannot reach node {name}, but {by} sees it; check the network between the two nodes"
            )
        }
        NodeState::Dead => {
            degraded!(
                "node {name} is dead or unreachable{effect}; check its power, cables and firewall, then run on {name}: systemctl \
                 start systoled"
            )
        }
        NodeState::Init => {
            degraded!(
                "node {name} has not been seen since this daemon started; check that systoled runs there, with \
                 the same authkeys and udpport"
            )
        }
        NodeState::Up | NodeState::Active | NodeState::Ping => return None,
    })
}

/// Explains a partition on one network, and whether groups move because of it.
fn partition_problem(
    name: &NodeName,
    LinkPartition { link, answered }: &LinkPartition,
) -> StatusProblem {
    let then = match answered {
        Some((true, true)) => {
            "both nodes reach other hosts on that network, so no group moves; check the path between the nodes"
        }
        Some((false, true)) => {
            "only the peer reaches other hosts on that network, so groups move to it; check this node's cable \
             and switch port"
        }
        Some((true, false)) => {
            "only this node reaches other hosts on that network; check the peer's cable and switch port"
        }
        Some((false, false)) => {
            "neither node reaches other hosts on that network, so no group moves; check the switch and the router"
        }
        None => {
            "no third host is known that could show which side has failed; check the cables and the switch"
        }
    };
    degraded!("node {name} is alive, but unreachable on {link}; {then}")
        .because(ProblemCause::Link(format!("link {link}")))
}

/// Describes a peer whose host is up, but whose heartbeats are rejected or whose daemon is not
/// running.
fn refused(name: &NodeName, problem: &PeerProblem) -> Option<StatusProblem> {
    match problem {
        PeerProblem::WrongKey { link, .. } => Some(degraded!(
            "node {name} uses a different key on {link}; it counts as alive, so its groups do not fail over. \
             Make authkeys the same on both nodes, then run on the changed node: systole reload"
        )),
        PeerProblem::WrongVersion { link, .. } => Some(degraded!(
            "node {name} uses an incompatible protocol version on {link}; it counts as alive, so its groups do \
             not fail over. Install the same version on both nodes"
        )),
        PeerProblem::NoDaemon => Some(degraded!(
            "node {name} sends no heartbeats: the host is up, but systoled is not running there, or its firewall \
             rejects them. If {name} is new, run `systole join` there; otherwise: systemctl start systoled"
        )),
        PeerProblem::OneWay
        | PeerProblem::LaterVersion { .. }
        | PeerProblem::OtherFiles
        | PeerProblem::Restarting { .. } => None,
    }
}
