//! The kinds of random simulation, and what each must show.

mod changes;
#[cfg(test)]
mod route_tests;
#[cfg(test)]
mod tests;

pub use changes::run_changes;

use crate::generate::accidents::{PeerState, generate_accident};
use crate::generate::moves::generate_move;
use crate::generate::no_harm::{ACTIVE, generate_bystander_faults};
use crate::generate::verdicts::generate_episode;
use crate::generate::{
    generate_data, generate_half_broken, generate_harmless, generate_host_probe,
    generate_interruption, generate_script,
};
use systole_sim::clock::SECOND;
use systole_sim::oracle::placement::moves::check_move;
use systole_sim::oracle::verdicts::check_episode;
use systole_sim::oracle::{Invariant, InvariantViolation, outage, ready};
use systole_sim::random::SeededRandom;
use systole_sim::run::{
    LEFTOVERS, RunReport, apply_script, await_end_of_maintenance, check_loss_of_nodes,
    check_served, converge, nanos, play, play_in,
};
use systole_sim::world::SimWorld;
use systole_types::ClusterRequest;

/// Runs the random simulation generated from `seed`. `traced` enables the trace.
pub fn run(seed: u64, traced: bool) -> RunReport {
    RunReport {
        seed,
        ..play(&generate_script(seed), traced)
    }
}

/// Runs a random simulation with only harmless faults, which must not move any group.
pub fn run_harmless(seed: u64, traced: bool) -> RunReport {
    let (boot, rest) = generate_harmless(seed);
    let story = |world: &mut SimWorld| {
        apply_script(world, &boot)?;
        check_served(world, Invariant::L2)?;
        let before = (world.starts, world.stops);
        apply_script(world, &rest)?;
        world.oracle.applied.count(Invariant::L8);
        if before != (world.starts, world.stops) {
            let what = format!(
                "(starts, stops) rose from {before:?} to {:?} under harmless faults",
                (world.starts, world.stops)
            );
            world.oracle.violate(Invariant::L8, world.now, what);
        }
        world.check_invariants()
    };
    RunReport {
        seed,
        ..play_in(SimWorld::new(boot.plan.clone(), boot.seed, traced), story).0
    }
}

/// Runs a random simulation with faults of the standby alone or of the witness alone, which must
/// stop no group.
pub fn run_bystander(seed: u64, traced: bool) -> RunReport {
    let (boot, faults) = generate_bystander_faults(seed);
    let story = |world: &mut SimWorld| {
        apply_script(world, &boot)?;
        world.oracle.spared = Some(ACTIVE);
        apply_script(world, &faults)
    };
    RunReport {
        seed,
        ..play_in(SimWorld::new(boot.plan.clone(), boot.seed, traced), story).0
    }
}

/// Runs one random voluntary move, which must end with the group served.
pub fn run_move(seed: u64, traced: bool) -> RunReport {
    let case = generate_move(seed);
    let world = SimWorld::new(case.setup.plan.clone(), case.setup.seed, traced);
    RunReport {
        seed,
        ..play_in(world, |world| check_move(world, &case)).0
    }
}

/// Runs a random simulation with partly broken components, such as the witness. After each fault, a
/// cluster that reports no problem must survive the loss of a node.
pub fn run_ready(seed: u64, traced: bool) -> RunReport {
    let (boot, phases) = generate_half_broken(seed);
    let story = |world: &mut SimWorld| {
        apply_script(world, &boot)?;
        phases.iter().try_for_each(|phase| {
            apply_script(world, phase)?;
            ready::demand_readiness(world)
        })
    };
    RunReport {
        seed,
        ..play_in(SimWorld::new(boot.plan.clone(), boot.seed, traced), story).0
    }
}

/// Runs one random episode, in which all that the nodes say must agree with a client.
pub fn run_observer(seed: u64, traced: bool) -> RunReport {
    let mut random = SeededRandom::new(seed);
    let (plan, episode) = generate_episode(&mut random);
    let world = SimWorld::new(plan, random.number(), traced);
    let quiet_ms = random.below(20_000);
    RunReport {
        seed,
        ..play_in(world, |world| check_episode(world, quiet_ms, &episode)).0
    }
}

/// Runs a random simulation in which unanswered pings of a peer's machine must not cause a failover
/// from a node that clients can reach.
pub fn run_host_probe(seed: u64, traced: bool) -> RunReport {
    let script = generate_host_probe(seed);
    let story = |world: &mut SimWorld| {
        apply_script(world, &script)?;
        if world.totals.probe_failovers_reachable > 0 {
            let what =
                "the host probe caused a failover from a node that clients reached".to_owned();
            world.oracle.violate(Invariant::S5, world.now, what);
        }
        world.check_invariants()
    };
    RunReport {
        seed,
        ..play_in(
            SimWorld::new(script.plan.clone(), script.seed, traced),
            story,
        )
        .0
    }
}

/// Simulates one random interruption, such as a freeze, with and without fast failure detection,
/// and compares the outages.
pub fn run_interruption(seed: u64, traced: bool) -> RunReport {
    let script = generate_interruption(seed);
    let story = |world: &mut SimWorld| outage::compare_with_deadtime(world, &script);
    RunReport {
        seed,
        ..play_in(
            SimWorld::new(script.plan.clone(), script.seed, traced),
            story,
        )
        .0
    }
}

/// Runs a random simulation of a pair with replicas or fence devices. Once all faults are repaired,
/// every group must run and every replica be in sync, and the pair must survive the loss of a node.
pub fn run_data(seed: u64, traced: bool) -> RunReport {
    let script = generate_data(seed);
    let story = |world: &mut SimWorld| {
        apply_script(world, &script)?;
        check_recovery_of_data(world)
    };
    RunReport {
        seed,
        ..play_in(
            SimWorld::new(script.plan.clone(), script.seed, traced),
            story,
        )
        .0
    }
}

/// Runs one random restore or loss of state. Beside a peer that is up, no write may be rolled back,
/// and no operator may be needed.
pub fn run_accident(seed: u64, traced: bool) -> RunReport {
    let case = generate_accident(seed);
    let story = |world: &mut SimWorld| {
        apply_script(world, &case.script)?;
        if case.peer == PeerState::Up {
            if world.has_served_without_a_write() {
                let what = "old data were served beside a peer that had newer ones".to_owned();
                world.oracle.violate(Invariant::D1, world.now, what);
            }
            if !case.may_need_operator {
                world.demand_in_sync()?;
            }
        }
        check_recovery_of_data(world)
    };
    let world = SimWorld::new(case.script.plan.clone(), case.script.seed, traced);
    RunReport {
        seed,
        ..play_in(world, story).0
    }
}

fn check_recovery_of_data(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    world.repair_all();
    world.run(LEFTOVERS + 40 * SECOND)?;
    await_end_of_maintenance(world)?;
    if world.may_have_lost_a_grant() {
        choose_data_by_hand(world)?;
    }
    converge(world)?;
    world.run(5 * SECOND)?;
    world.demand_in_sync()?;
    check_loss_of_nodes(world)
}

/// Acts as the operator of a pair that has lost records of the write grant: clears failed stops, which
/// block any takeover, and accepts the loss if a group stays down or its commits wait.
fn choose_data_by_hand(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    for node in 0..world.nodes.len() {
        world.submit(node, ClusterRequest::Cleanup { group: None });
    }
    world.run(3 * nanos(world.plan.timing().deadtime()) + 30 * SECOND)?;

    for group in world.replicated_groups() {
        let active = world.nodes.iter().position(|it| it.resources[group].holds);
        if active.is_none_or(|node| reports_waiting_commits(world, node, group)) {
            world.submit(active.unwrap_or(0), ClusterRequest::AcceptLoss);
        }
    }
    Ok(())
}

fn reports_waiting_commits(world: &SimWorld, node: usize, group: usize) -> bool {
    let Some(status) = world.status_of(node) else {
        return false;
    };
    let replica = status.groups[group].replica.as_ref();
    replica.is_some_and(|replica| replica.frozen.is_some())
}
