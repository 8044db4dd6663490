//! Checks that `systole status` can be trusted (invariant V4): a cluster in which no node reports a problem survives
//! the loss of any one node.

mod services;

use super::{Invariant, InvariantViolation, final_checks};
use crate::clock::SECOND;
use crate::node::agents::AgentFaultCounts;
use crate::node::logic::NodeLogic;
use crate::run::{check_served, nanos};
use crate::script::LastingFault;
use crate::world::SimWorld;
use services::{ServiceChecks, active_nodes, demand_service};
use systole_core::observer::Observer;
use systole_types::readiness::SafeguardCheck;
use systole_types::readiness::service::{MISSES, ROUND};
use systole_types::status::{GroupStatus, NodeStatus};
use systole_types::{Fitness, NodeState};

/// The interval at which each node's status is checked for problems.
const STEP: u64 = SECOND / 4;
/// A standby waits five seconds before it fences, and the device takes up to two.
const FENCING: u64 = 7 * SECOND;
/// The time that a promoted replica needs to get permission to write alone and make its first commit.
const PROMOTION: u64 = SECOND;

/// Checks, on a copy of the simulation, that a cluster which reports no problem survives the loss of a node. After a
/// violation the copy replaces `world`, so that its trace is shown.
pub(crate) fn demand_readiness(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    let mut trial = world.clone();
    let verdict = lose_node_if_fine(&mut trial);
    world.totals.readiness_trials = trial.totals.readiness_trials;
    if verdict.is_err() {
        *world = trial;
    }
    verdict
}

/// Fails one node if no node reports a problem for as long as a check result stays valid. A cluster that reports a
/// problem need not survive, and is left alone.
fn lose_node_if_fine(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    // Wait for two check intervals. The witness store is checked at most every two seconds, even if `deadtime` is
    // shorter.
    let lifetime = 2 * nanos(world.plan.timing().deadtime()).max(2 * SECOND);
    let end = world.now + lifetime;
    let mut checks = ServiceChecks::default();
    let mut next_round = world.now;
    let mut rounds = 0;
    let placement = active_nodes(world);
    while (0..world.nodes.len()).all(|node| is_fine(world, node)) && active_nodes(world) == placement {
        if world.now >= next_round {
            if !checks.pass(world) {
                break;
            }
            next_round = world.now + nanos(ROUND);
            rounds += 1;
        }
        // Service probes need several rounds to report a failure. Wait for them only if a service fault is active.
        if world.now >= end && (rounds >= MISSES || !has_service_fault(world)) {
            demand_service(world)?;
            return lose_node(world, lifetime)
                .map_err(|violation| InvariantViolation { invariant: Invariant::V4, ..violation });
        }
        world.run(STEP)?;
    }
    Ok(())
}

fn has_service_fault(world: &SimWorld) -> bool {
    world.nodes.iter().flat_map(|node| &node.resources).any(|resource| resource.faults != AgentFaultCounts::default())
}

/// Cuts the power or the network of a node. The usual invariant checks detect any resulting split brain or lost write.
fn lose_node(world: &mut SimWorld, lifetime: u64) -> Result<(), InvariantViolation> {
    // The nodes report no problem, so earlier faults no longer excuse a split brain or a lost write.
    world.witness.misled = false;
    world.data.iter_mut().for_each(|data| data.excused = false);
    world.totals.readiness_trials += 1;
    world.trace(|_| "no node has reported a problem".into());
    let node = world.random.index(world.nodes.len());
    let fencing = if world.nodes[node].settings.fenced.is_empty() { 0 } else { FENCING };
    let promotion = if world.replicated_groups().is_empty() { 0 } else { PROMOTION };
    if world.random.chance(500) {
        world.power_cut(node, None);
        world.run(final_checks::failover_time(world) + fencing + promotion)?;
    } else {
        // In half of all cases, cut the node off from its peer only. Two diverging copies of the witness store do harm
        // only if both nodes still reach theirs.
        let from_peer_only = LastingFault::Pair { one: node, other: (node + 1) % world.nodes.len() };
        let partition = if world.random.chance(500) { from_peer_only } else { LastingFault::Alone { node } };
        world.set_fault(partition, true);
        world.run(lifetime + 10 * SECOND)?;
    }
    check_served(world, Invariant::V4)?;
    demand_commits(world)
}

/// Checks that each replicated database commits writes; one that merely runs is of no use to clients.
fn demand_commits(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    for group in world.replicated_groups() {
        let before = world.data[group].committed;
        world.run(STEP)?;
        if world.data[group].committed == before {
            world.oracle.violate(Invariant::V4, world.now, format!("group {group} commits no write"));
        }
    }
    world.check_invariants()
}

/// Would `systole status` exit with 0?
fn is_fine(world: &SimWorld, node: usize) -> bool {
    let (Some(NodeLogic::Systole(core)), Some(mut status)) = (&world.nodes[node].core, world.status_of(node)) else {
        return false;
    };
    Observer::new(core, "").complete(core, &mut status);
    status.safeguards.extend(world.fence_checks(node));
    let is_well = |node: &NodeStatus| {
        node.state == NodeState::Active && node.hears_us != Some(false) && node.links.iter().all(|link| link.up)
    };
    // The real daemon always reports a full state directory. Count that as a problem only for replicated groups,
    // because only write grants may depend on the report.
    let can_persist = world.nodes[node].disk_faults.full == 0;
    let is_served = |group: &GroupStatus| {
        let is_fit = group.unfit.is_empty() && group.fitness == Fitness::Fit;
        let is_in_sync = group.replica.as_ref().is_none_or(|replica| replica.complete && can_persist);
        group.owners.len() == 1 && group.starting.is_empty() && is_fit && is_in_sync
    };
    status.safeguards.iter().all(SafeguardCheck::is_healthy)
        && status.nodes.iter().all(is_well)
        && status.groups.iter().all(is_served)
}
