//! The final checks on a repaired cluster: it hands over at a shutdown (L7), lets the node rejoin
//! (L4), fails back (S10), and survives the permanent loss of nodes (L1, L3), even if their frames
//! are replayed (S12).

use super::Invariant;
use crate::clock::{MS, SECOND};
use crate::network::SimLinkKind;
use crate::node::agents::SimResource;
use crate::node::leaders::PERIOD;
use crate::oracle::InvariantViolation;
use crate::run::{check_served, nanos};
use crate::script::LastingFault;
use crate::world::SimWorld;
use systole_types::util::backoff::backoff_delay;
use systole_types::{ClusterRequest, Failback, GroupSettings};

/// The longest time that a healthy resource agent takes to start or stop a group.
const AGENT_NS: u64 = 400 * MS;
const SLACK_NS: u64 = 100 * MS;
/// The longest round of ARP probes.
pub(super) const ROUND_NS: u64 = 600 * MS;
/// The longest initial inspection by a new hands process.
const INSPECTION_NS: u64 = 300 * MS;

/// Returns the longest transit time of a frame, including queueing on a serial link.
fn transit(world: &SimWorld) -> u64 {
    let lan = world
        .links
        .iter()
        .any(|(_, link_kind)| *link_kind == SimLinkKind::Lan);
    if lan { 10 * MS } else { SECOND }
}

/// The longest time from a power cut to service on another node.
pub(super) fn failover_time(world: &SimWorld) -> u64 {
    nanos(world.plan.timing().deadtime()) / 50 * 51
        + AGENT_NS
        + SLACK_NS
        + transit(world)
        + world.failover_delay()
}

/// Shuts a random node down cleanly, and checks the handover and its return.
pub(crate) fn hand_over(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    let node = world.random.index(world.nodes.len());
    leave(world, node)
}

/// Shuts this node down cleanly, and checks the handover and its return.
pub(super) fn leave(world: &mut SimWorld, node: usize) -> Result<(), InvariantViolation> {
    step_down(world, node)?;
    let incarnation = world.nodes[node].incarnation;
    // The node stays off until the handover is judged, or a quick failback would be mixed up with it.
    let restarts = std::mem::replace(&mut world.restarts, false);
    world.submit(node, ClusterRequest::Shutdown);
    world.run(2 * AGENT_NS + SLACK_NS + 2 * transit(world) + world.promotion_delay())?;
    check_served(world, Invariant::L7)?;
    if world.nodes[node].incarnation == incarnation
        && world.nodes[node].resources.iter().any(|r| r.holds)
    {
        world.oracle.violate(
            Invariant::L7,
            world.now,
            format!(
                "{} is shutting down and still holds a group",
                world.nodes[node].name
            ),
        );
    }

    world.restarts = restarts;
    if world.nodes[node].core.is_none() {
        world.start_again(node, 20_000);
    }
    for _ in 0..400 {
        // `incarnation` rises once at the shutdown and once at the boot, so a rise of two means
        // that the node is back.
        if world.nodes[node].incarnation > incarnation + 1 {
            return come_back(world, node);
        }
        world.run(100 * MS)?;
    }
    let what = format!("{} has not finished its shutdown", world.nodes[node].name);
    world.oracle.violate(Invariant::L7, world.now, what);
    world.check_invariants()
}

/// Makes each simulated application, such as Patroni, elect its primary on another node. A group
/// with `follow=` runs where that primary is, and could not otherwise leave this node.
fn step_down(world: &mut SimWorld, node: usize) -> Result<(), InvariantViolation> {
    let led: Vec<usize> = world
        .following()
        .into_iter()
        .filter(|group| world.leads(node, *group))
        .collect();
    for group in &led {
        world.switch_over(*group, (node + 1) % world.nodes.len());
    }
    if led.is_empty() {
        Ok(())
    } else {
        world.run(2 * PERIOD + 2 * AGENT_NS + SECOND)
    }
}

/// Checks the rejoin and failback of a node that has just booted while all its peers stayed up.
fn come_back(world: &mut SimWorld, node: usize) -> Result<(), InvariantViolation> {
    let before = (world.starts, world.stops);
    let keepalive = nanos(world.plan.timing().keepalive());
    world.run(3 * keepalive + 200 * MS + INSPECTION_NS + transit(world))?;
    world.check_membership_agrees(&(0..world.nodes.len()).collect::<Vec<_>>(), Invariant::L4);
    world.check_invariants()?;
    let deadtime = nanos(world.plan.timing().deadtime());
    world.run(
        deadtime / 50 * 51 + 3 * keepalive + 2 * AGENT_NS + SECOND + world.promotion_delay(),
    )?;
    let settings = &world.nodes[node].settings;
    let same_configuration = world
        .nodes
        .iter()
        .all(|n| n.settings.digest == settings.digest);
    if !same_configuration {
        return world.check_invariants();
    }
    let on = settings.failback != Failback::Off;
    // A group does not fail back if it follows an application's leader, or if its service must
    // already run on the standby but cannot start without the address.
    let ready = |group: &GroupSettings| !(group.follows || world.plan.bound && group.warm);
    let home = |group: &usize| {
        settings.groups[*group].home() == Some(&settings.me) && ready(&settings.groups[*group])
    };
    let owed: Vec<usize> = (0..world.plan.groups().len())
        .filter(|group| on && home(group))
        .collect();
    if world.connectivity_moves() > 0 {
        return await_delayed_failback(world, node, &owed);
    }

    let holds = |group: &usize| world.nodes[node].resources[*group].holds;
    let back = owed.iter().filter(|group| holds(group)).count();
    let moved = (world.starts - before.0, world.stops - before.1);
    // Each group that is due fails back exactly once, and no other group moves.
    let all = owed.len() as u64;
    if back != owed.len() || moved != (all, all) {
        let what = format!(
            "{} returned: {back} of {all} groups failed back, with {} starts and {} stops",
            world.nodes[node].name, moved.0, moved.1
        );
        world.oracle.violate(Invariant::S10, world.now, what);
    }
    check_served(world, Invariant::S10)
}

/// Checks a failback after moves for lack of connectivity, each of which doubles its delay. Other
/// groups may fail back late too, so the starts and stops are not counted.
fn await_delayed_failback(
    world: &mut SimWorld,
    node: usize,
    owed: &[usize],
) -> Result<(), InvariantViolation> {
    let moves = u32::try_from(world.connectivity_moves() + 1).unwrap_or(u32::MAX);
    let delay = backoff_delay(world.plan.timing().deadtime(), moves);
    let deadline = world.now + nanos(delay) / 50 * 51;

    world.oracle.applied.count(Invariant::S10);
    for group in owed {
        while !world.nodes[node].resources[*group].holds {
            if world.now > deadline {
                let name = &world.nodes[node].name;
                let what = format!("group {group} has not failed back to {name} after {delay:?}");
                world.oracle.violate(Invariant::S10, world.now, what);
                return world.check_invariants();
            }
            world.run(SECOND)?;
        }
    }
    world.run(AGENT_NS + world.promotion_delay())
}

/// Checks invariant L1: when one of two or three nodes loses power for good, the others run all
/// groups in time, even if the dead node's messages are replayed.
pub(crate) fn lose_one(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    let node = world.random.index(world.nodes.len());
    let keepalive = nanos(world.plan.timing().keepalive());
    let attacked = world.random.chance(500);
    world.recorded.clear();
    world.run(4 * keepalive)?;
    let lost_groups: Vec<usize> = (0..world.plan.groups().len())
        .filter(|group| world.nodes[node].resources[*group].holds)
        .collect();
    let failbacks_before = world.failbacks;
    world.power_cut(node, None);
    let end = world.now + failover_time(world);
    // Two survivors with different configurations both send ARP probes until one of them yields.
    let contested = world.nodes.len() > 2
        && world
            .nodes
            .iter()
            .any(|n| n.settings.digest != world.nodes[0].settings.digest);
    // If a warm service cannot start without its address, both survivors count as failed. They begin
    // their ARP probes only when they retry, after the verdict.
    let retries = world.nodes.len() > 2
        && world.plan.bound
        && world.plan.groups().iter().any(|group| group.warm);
    let rounds = 3 * u64::from(contested) + u64::from(retries);
    let end = end + world.election_delay() + rounds * ROUND_NS;
    while attacked && world.now + keepalive < end {
        world.run(keepalive)?;
        for recorded in world
            .recorded
            .clone()
            .into_iter()
            .filter(|r| r.from == node)
        {
            if world.links[recorded.link].1 == SimLinkKind::Lan {
                world.arrive(
                    node,
                    (node + 1) % world.nodes.len(),
                    recorded.link,
                    recorded.frame,
                );
            }
        }
    }
    world.run(end.saturating_sub(world.now))?;

    // A delayed failback between the survivors may be under way. Only the failover has this deadline.
    let runs = |group: &usize| {
        let mut resources = world.nodes.iter().map(|node| &node.resources[*group]);
        resources.any(SimResource::answers_clients)
    };
    let is_moving = !(0..world.plan.groups().len()).all(|group| runs(&group));
    if is_moving && world.failbacks > failbacks_before && lost_groups.iter().all(runs) {
        world.run(2 * AGENT_NS + SLACK_NS + transit(world))?;
    }
    check_served(
        world,
        if attacked {
            Invariant::S12
        } else {
            Invariant::L1
        },
    )
}

/// Checks L3: some of more than three nodes are lost for good. There is no automatic failover at
/// this size, so the rest must agree on the membership and keep exactly the groups that they have.
pub(crate) fn lose_some(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    let count = world.nodes.len();
    let mut lost = Vec::new();
    for node in 1..count {
        if world.random.chance(400) {
            lost.push(node);
        }
    }
    for node in &lost {
        match world.random.below(3) {
            0 => world.power_cut(*node, None),
            1 => world.stall(*node, 100_000 * SECOND),
            _ => (0..count).filter(|o| o != node).for_each(|from| {
                world.set_fault(LastingFault::OneWay { from, to: *node }, true);
            }),
        }
    }
    let rest: Vec<usize> = (0..count).filter(|node| !lost.contains(node)).collect();
    let held = |world: &SimWorld| -> Vec<Vec<bool>> {
        rest.iter()
            .map(|node| {
                world.nodes[*node]
                    .resources
                    .iter()
                    .map(|r| r.holds)
                    .collect()
            })
            .collect()
    };
    let before = held(world);
    let failbacks_before = world.failbacks;
    world.run(2 * nanos(world.plan.timing().deadtime()) + 5 * SECOND)?;
    world.check_membership_agrees(&rest, Invariant::L3);
    // A group that moved because of ping nodes may fail back at any moment.
    if held(world) != before && world.failbacks == failbacks_before {
        let what = format!(
            "{before:?} became {:?} when nodes {lost:?} were lost",
            held(world)
        );
        world.oracle.violate(Invariant::L3, world.now, what);
    }
    world.check_invariants()
}
