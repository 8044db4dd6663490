//! Runs one script: applies its actions at their times, then makes the final checks.

use crate::clock::{MS, SECOND};
use crate::fault::{Fault, Injected};
use crate::misfortune::{draw, draw_data, draw_half_broken, draw_harmless, draw_interruption, draw_pulse};
use crate::oracle::{Invariant, Violation, endings, outage, ready};
use crate::script::{Ending, Script};
use crate::tape::Tape;
use crate::totals::Totals;
use crate::world::{TraceLine, World};
use std::time::Duration;
use systole_core::record::Entry;
use systole_core::{Ask, Condition};

/// The longest time for which an agent or a retry delay outlasts the repair of all faults.
const LEFTOVERS: u64 = 25 * SECOND;
/// A clock that is wrong by more than this, in parts per billion, is a fault.
const CLOCK_ERROR: i64 = 100_000;

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// The seed, or 0 for an explicit script.
    pub seed: u64,
    /// The first violation, which ended the run.
    pub violation: Option<Violation>,
    /// The world time at the end.
    pub simulated_ns: u64,
    /// The injected faults.
    pub injected: Injected,
    /// The statistics of the run.
    pub totals: Totals,
    /// The number of group starts.
    pub starts: u64,
    /// The trace, which is empty unless requested.
    pub story: Vec<TraceLine>,
}

/// Runs the script of a seed. `told` enables the trace.
pub fn run(seed: u64, told: bool) -> Report {
    Report { seed, ..play(&draw(seed), told) }
}

/// Runs a seed of harmless faults, which must move no group.
pub fn run_harmless(seed: u64, told: bool) -> Report {
    let (boot, rest) = draw_harmless(seed);
    let story = |world: &mut World| {
        live(world, &boot)?;
        served(world, Invariant::L2)?;
        let before = (world.starts, world.stops);
        live(world, &rest)?;
        if before != (world.starts, world.stops) {
            let what = format!(
                "(starts, stops) rose from {before:?} to {:?} under harmless faults",
                (world.starts, world.stops)
            );
            world.oracle.break_rule(Invariant::L8, world.now, what);
        }
        world.look()
    };
    Report { seed, ..play_in(World::new(boot.plan.clone(), boot.dice, told), story).0 }
}

/// Runs a seed of half-broken parts. After each fault, a cluster that reports no problem must survive the loss of a node.
pub fn run_ready(seed: u64, told: bool) -> Report {
    let (boot, phases) = draw_half_broken(seed);
    let story = |world: &mut World| {
        live(world, &boot)?;
        phases.iter().try_for_each(|phase| {
            live(world, phase)?;
            ready::demand_readiness(world)
        })
    };
    Report { seed, ..play_in(World::new(boot.plan.clone(), boot.dice, told), story).0 }
}

/// Runs a seed in which the host probe must not cause a failover from a node that clients reach.
pub fn run_pulse(seed: u64, told: bool) -> Report {
    let script = draw_pulse(seed);
    let story = |world: &mut World| {
        live(world, &script)?;
        if world.totals.pulseless_reached > 0 {
            let what = "the host probe caused a failover from a node that clients reached".to_owned();
            world.oracle.break_rule(Invariant::S5, world.now, what);
        }
        world.look()
    };
    Report { seed, ..play_in(World::new(script.plan.clone(), script.dice, told), story).0 }
}

/// Runs a seed of one interruption twice, with and without fast failure detection.
pub fn run_interruption(seed: u64, told: bool) -> Report {
    let script = draw_interruption(seed);
    let story = |world: &mut World| outage::compare_with_deadtime(world, &script);
    Report { seed, ..play_in(World::new(script.plan.clone(), script.dice, told), story).0 }
}

/// Runs a seed of a pair with replicas or fence devices. After the repair, every group must run and every replica be in
/// sync.
pub fn run_data(seed: u64, told: bool) -> Report {
    let script = draw_data(seed);
    let story = |world: &mut World| {
        live(world, &script)?;
        world.mend();
        world.run(LEFTOVERS + 40 * SECOND)?;
        end_of_peace(world)?;
        // The node with the write grant may have lost its record of it.
        if world.data.iter().any(|data| data.excused || data.forgot != [false; 2]) {
            world.run(3 * nanos(world.plan.timing().deadtime()) + 30 * SECOND)?;
            if world.with_copies().into_iter().any(|group| world.nodes.iter().all(|node| !node.resources[group].holds))
            {
                world.ask(0, Ask::AcceptLoss);
            }
        }
        converge(world)?;
        world.run(5 * SECOND)?;
        world.demand_complete()
    };
    Report { seed, ..play_in(World::new(script.plan.clone(), script.dice, told), story).0 }
}

/// Runs a script. `told` enables the trace.
pub fn play(script: &Script, told: bool) -> Report {
    play_in(World::new(script.plan.clone(), script.dice, told), |world| live(world, script)).0
}

/// Runs a script and records one node. Returns one recording for each of its incarnations.
pub fn play_recorded(script: &Script, node: usize) -> (Report, Vec<Vec<Entry>>) {
    let mut world = World::new(script.plan.clone(), script.dice, false);
    world.tape = Some(Tape::new(node));
    let (report, tape) = play_in(world, |world| live(world, script));
    (report, tape.map(Tape::lives).unwrap_or_default())
}

fn play_in(mut world: World, story: impl FnOnce(&mut World) -> Result<(), Violation>) -> (Report, Option<Tape>) {
    world.tell(|w| format!("the cluster: {:?}", w.plan));
    let violation = story(&mut world).err();
    if let Some(violation) = &violation {
        world.tell(|_| violation.to_string());
        tell_how_it_stands(&mut world);
    }
    let story = world.story.take().unwrap_or_default();
    let (starts, totals) = (world.starts, world.totals());
    let tape = world.tape.take();
    (Report { seed: 0, violation, simulated_ns: world.now, injected: world.injected, totals, starts, story }, tape)
}

/// Adds each node's status to the trace.
fn tell_how_it_stands(world: &mut World) {
    for index in 0..world.nodes.len() {
        if let Some(status) = world.status_of(index) {
            world.tell(|w| format!("{}: {status:?}", w.nodes[index].name));
        }
    }
}

/// Applies the actions at their times, then the ending.
pub(crate) fn live(world: &mut World, script: &Script) -> Result<(), Violation> {
    if script.plan.clock_errors.iter().any(|error| error.abs() > CLOCK_ERROR) {
        world.injected.count(Fault::ClockRate);
    }
    if script.plan.settings.windows(2).any(|pair| pair[0].digest != pair[1].digest) {
        world.injected.count(Fault::Configuration);
    }
    for step in &script.acts {
        world.run((step.at_ms * MS).saturating_sub(world.now))?;
        world.act(&step.act);
        // Pick the node without the random generator, so that a status request changes nothing else.
        world.ask_status((world.starts + world.stops) as usize % world.nodes.len());
        world.look()?;
    }
    match script.ending {
        Ending::After { ms } => world.run(ms * MS),
        Ending::Mended => {
            world.run(SECOND)?;
            world.mend();
            world.run(LEFTOVERS)?;
            end_of_peace(world)?;
            converge(world)?;
            at_rest(world)?;
            if !world.restarts {
                return Ok(());
            }
            endings::hand_over(world)?;
            at_rest(world)?;
            // If the wall clock was set back, a restart revives an old maintenance for a few seconds.
            end_of_peace(world)?;
            world.demand_majority()?;
            if world.plan.judges_silence() { endings::lose_one(world) } else { endings::lose_some(world) }
        }
    }
}

/// Waits for any maintenance to end, which it must do by itself whatever has happened.
fn end_of_peace(world: &mut World) -> Result<(), Violation> {
    while world.peace_left() > 0 {
        world.run(world.peace_left())?;
    }
    Ok(())
}

/// Checks L2 and L8: after `systole cleanup`, every group runs on exactly one node, and then nothing moves.
pub(crate) fn converge(world: &mut World) -> Result<(), Violation> {
    for node in 0..world.nodes.len() {
        world.ask(node, Ask::Cleanup { group: None });
    }
    let dead = nanos(world.plan.timing().deadtime());
    world.run(3 * dead + 30 * SECOND)?;
    at_rest(world)?;
    served(world, Invariant::L2)?;
    world.demand_one_view(&(0..world.nodes.len()).collect::<Vec<_>>(), Invariant::S14);
    let (before, home) = ((world.starts, world.stops), world.homecomings);
    world.run(2 * dead + 20 * SECOND)?;
    at_rest(world)?;
    served(world, Invariant::L2)?;
    let late = if goes_home_late(world) { world.homecomings - home } else { 0 };
    if (before.0 + late, before.1 + late) != (world.starts, world.stops) {
        let what =
            format!("(starts, stops) rose from {before:?} to {:?} without any fault", (world.starts, world.stops));
        world.oracle.break_rule(Invariant::L8, world.now, what);
    }
    world.look()
}

/// May a failback still be pending? After a move because of ping nodes or neighbours, its delay grows with each move.
fn goes_home_late(world: &World) -> bool {
    !world.hosts.is_empty() || world.cut_off > 0
}

/// Lets a delayed failback finish, since one may be in progress at any moment.
fn at_rest(world: &mut World) -> Result<(), Violation> {
    let under_way = |w: &World| w.nodes.iter().flat_map(|n| &n.resources).any(|r| r.job.is_some());
    for _ in 0..if goes_home_late(world) { 20 } else { 0 } {
        if under_way(world) {
            world.run(SECOND / 2)?;
        }
    }
    Ok(())
}

/// Checks that every group is held by exactly one node, and runs completely there.
pub(crate) fn served(world: &mut World, invariant: Invariant) -> Result<(), Violation> {
    for group in 0..world.plan.groups().len() {
        let of = |n: &crate::node::Node| n.resources.get(group).is_some_and(|r| r.holds);
        let runs = |n: &crate::node::Node| n.resources.get(group).is_some_and(|r| r.found == Condition::Running);
        let holders: Vec<&str> = world.nodes.iter().filter(|n| of(n)).map(|n| n.name.as_str()).collect();
        let whole = world.nodes.iter().filter(|n| of(n) && runs(n)).count();
        if holders.len() != 1 || whole != 1 {
            let what = format!("group {group} is held by {holders:?} and runs completely on {whole} node(s)");
            world.oracle.break_rule(invariant, world.now, what);
        }
    }
    world.look()
}

pub(crate) fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
