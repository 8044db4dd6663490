//! Checks that `systole status` can be trusted (invariant V4): a cluster whose verdict is fine on
//! any one node survives the loss of any node.

use super::{Invariant, InvariantViolation, final_checks};
use crate::clock::SECOND;
use crate::run::{check_served, nanos};
use crate::script::LastingFault;
use crate::world::SimWorld;

/// The interval at which each node's status is checked for problems.
const STEP: u64 = SECOND / 4;
/// The time in which the slowest check reports a fault of a service: 8 s to notice a changed file, 15 s to confirm
/// the failure, and a round before each of those three steps.
pub(super) const FINDING_TIME: u64 = 29 * SECOND;

/// Checks, on a copy of the simulation, that a cluster which reports no problem survives the loss
/// of a node. After a violation the copy replaces `world`, so that its trace is shown.
pub fn demand_readiness(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    let mut trial = world.clone();
    let verdict = lose_node_if_fine(&mut trial);
    world.oracle.applied = trial.oracle.applied;
    if verdict.is_err() {
        *world = trial;
    }
    verdict
}

/// Fails a node if the verdict of one node stays fine for as long as a check result is valid. A
/// cluster in which every node reports a problem need not survive, and is left alone.
fn lose_node_if_fine(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    // Wait for two check intervals. The witness store is checked at most every two seconds, even if
    // `deadtime` is shorter.
    let lifetime = 2 * nanos(world.plan.timing().deadtime()).max(2 * SECOND);

    let probing = if world.has_service_fault() {
        FINDING_TIME
    } else {
        0
    };
    // What a peer has noticed arrives with its next heartbeat.
    let end = world.now + lifetime.max(probing) + world.keepalive_ns();

    let starts = world.starts;
    let mut fine: Vec<usize> = (0..world.nodes.len()).collect();
    loop {
        fine.retain(|node| world.is_fine(*node));
        if fine.is_empty() || world.starts != starts {
            return Ok(());
        }
        if world.now >= end {
            break;
        }
        world.run(STEP)?;
    }

    world.trace(|_| format!("the status has been fine on nodes {fine:?}"));
    demand_service(world)?;
    lose_node(world, lifetime).map_err(|violation| InvariantViolation {
        invariant: Invariant::V4,
        ..violation
    })
}

/// Checks that each service runs on one node, and that clients can reach it and every standby. A
/// port that would refuse connections on a standby is ignored, because only a move reveals it.
fn demand_service(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    for group in 0..world.plan.groups().len() {
        for node in 0..world.nodes.len() {
            let resource = &world.nodes[node].resources[group];
            let problem = match resource.faults {
                faults if faults.unreachable > 0 => "is cut off from its clients",
                faults if faults.port_refuses > 0 && resource.holds => "refuses its clients",
                _ if world.is_stray(node, group) => "runs a second time",
                _ => continue,
            };
            let what = format!(
                "the status is fine, and group {group} {problem} on {}",
                world.nodes[node].name
            );
            world.oracle.violate(Invariant::V4, world.now, what);
        }
    }
    world.check_invariants()
}

/// Cuts the power or the network of a node. The usual invariant checks detect any resulting split
/// brain or lost write.
fn lose_node(world: &mut SimWorld, lifetime: u64) -> Result<(), InvariantViolation> {
    // The status is fine, so earlier faults no longer excuse a split brain or a lost write.
    world.witness.misled_at = None;
    world.data.iter_mut().for_each(|data| data.excused = false);

    let node = world.random.index(world.nodes.len());
    if world.random.chance(500) {
        world.power_cut(node, None);
        world.run(final_checks::failover_time(world))?;
    } else {
        // In half of all cases, cut the node off from its peer only. Two diverging copies of the
        // witness store do harm only if both nodes still reach theirs.
        let from_peer_only = LastingFault::Pair {
            one: node,
            other: (node + 1) % world.nodes.len(),
        };
        let partition = if world.random.chance(500) {
            from_peer_only
        } else {
            LastingFault::Alone { node }
        };
        world.set_fault(partition, true);
        world.run(lifetime + 10 * SECOND)?;
    }
    check_served(world, Invariant::V4)?;
    demand_commits(world)
}

/// Checks that each replicated database commits writes; one that merely runs is of no use to
/// clients.
fn demand_commits(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    for group in world.replicated_groups() {
        let before = world.data[group].committed;
        world.run(STEP)?;
        if world.data[group].committed == before {
            world.oracle.violate(
                Invariant::V4,
                world.now,
                format!("group {group} commits no write"),
            );
        }
    }
    world.check_invariants()
}
