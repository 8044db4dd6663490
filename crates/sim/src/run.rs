//! Runs one script: applies its actions at their times, then makes the final checks.

pub mod recorder;
pub mod totals;

use crate::clock::{MS, SECOND};
use crate::fault::{InjectedCounts, SimFaultKind};
use crate::oracle::{Invariant, InvariantViolation, final_checks};
use crate::run::recorder::NodeRecorder;
use crate::run::totals::RunTotals;
use crate::script::{ScriptEnding, SimScript};
use crate::world::{SimWorld, TraceLine};
use std::time::Duration;
use systole_core::record::RecordingEntry;
use systole_types::{ClusterRequest, GroupCondition};

/// The longest time for which an agent or a retry delay outlasts the repair of all faults.
pub const LEFTOVERS: u64 = 25 * SECOND;
/// A clock that is wrong by more than this, in parts per billion, is a fault.
const CLOCK_ERROR: i64 = 100_000;

/// The result of a run.
#[derive(Debug)]
pub struct RunReport {
    /// The seed, or 0 for an explicit script.
    pub seed: u64,
    /// The first violation, which ended the run.
    pub violation: Option<InvariantViolation>,
    /// The world time at the end.
    pub simulated_ns: u64,
    /// The injected faults.
    pub injected: InjectedCounts,
    /// The statistics of the run.
    pub totals: RunTotals,
    /// The number of group starts.
    pub starts: u64,
    /// The trace, which is empty unless requested.
    pub trace: Vec<TraceLine>,
}

/// Runs a script. `traced` enables the trace.
pub fn play(script: &SimScript, traced: bool) -> RunReport {
    play_in(
        SimWorld::new(script.plan.clone(), script.seed, traced),
        |world| apply_script(world, script),
    )
    .0
}

/// Runs a script and records one node. Returns one recording for each run of that node's daemon.
pub fn play_recorded(script: &SimScript, node: usize) -> (RunReport, Vec<Vec<RecordingEntry>>) {
    let mut world = SimWorld::new(script.plan.clone(), script.seed, false);
    world.recorder = Some(NodeRecorder::new(node));
    let (report, recorder) = play_in(world, |world| apply_script(world, script));
    (
        report,
        recorder.map(NodeRecorder::recordings).unwrap_or_default(),
    )
}

/// Runs `story` in a world, and reports the result.
pub fn play_in(
    mut world: SimWorld,
    story: impl FnOnce(&mut SimWorld) -> Result<(), InvariantViolation>,
) -> (RunReport, Option<NodeRecorder>) {
    world.trace(|w| format!("the cluster: {:?}", w.plan));
    let violation = story(&mut world).err();
    if let Some(violation) = &violation {
        world.trace(|_| violation.to_string());
        trace_statuses(&mut world);
    }
    let story = world.trace.take().unwrap_or_default();
    let starts = world.starts;
    let totals = world.totals();
    let recorder = world.recorder.take();
    (
        RunReport {
            seed: 0,
            violation,
            simulated_ns: world.now,
            injected: world.injected,
            totals,
            starts,
            trace: story,
        },
        recorder,
    )
}

/// Adds each node's status to the trace.
fn trace_statuses(world: &mut SimWorld) {
    for index in 0..world.nodes.len() {
        if let Some(status) = world.status_of(index) {
            world.trace(|w| format!("{}: {status:?}", w.nodes[index].name));
        }
    }
}

/// Applies the script's actions at their times, then finishes the run as `script.ending` specifies.
pub fn apply_script(world: &mut SimWorld, script: &SimScript) -> Result<(), InvariantViolation> {
    if script
        .plan
        .clock_errors
        .iter()
        .any(|error| error.abs() > CLOCK_ERROR)
    {
        world.injected.count(SimFaultKind::ClockRate);
    }
    if script
        .plan
        .settings
        .windows(2)
        .any(|pair| pair[0].digest != pair[1].digest)
    {
        world.injected.count(SimFaultKind::Configuration);
    }
    for step in &script.actions {
        world.run((step.at_ms * MS).saturating_sub(world.now))?;
        world.act(&step.action);
        // Pick the node without the random generator, so that a status request changes nothing
        // else.
        world.request_status((world.starts + world.stops) as usize % world.nodes.len());
        world.check_invariants()?;
    }
    match script.ending {
        ScriptEnding::After { ms } => world.run(ms * MS),
        ScriptEnding::Repaired => {
            world.run(SECOND)?;
            world.repair_all();
            world.run(LEFTOVERS)?;
            await_end_of_maintenance(world)?;
            converge(world)?;
            at_rest(world)?;
            if world.restarts {
                check_loss_of_nodes(world)
            } else {
                Ok(())
            }
        }
    }
}

/// Checks that a repaired cluster survives a clean shutdown, and then the permanent loss of nodes.
pub fn check_loss_of_nodes(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    final_checks::hand_over(world)?;
    at_rest(world)?;
    // If the wall clock was set back, a restart revives an old maintenance for a few seconds.
    await_end_of_maintenance(world)?;
    world.demand_majority()?;
    world.demand_in_sync()?;

    if world.failover_needs_operator() {
        return Ok(());
    }
    if world.plan.has_automatic_failover() {
        final_checks::lose_one(world)
    } else {
        final_checks::lose_some(world)
    }
}

/// Waits for any maintenance to end, which it must do by itself whatever has happened.
pub fn await_end_of_maintenance(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    while world.maintenance_left_ns() > 0 {
        world.run(world.maintenance_left_ns())?;
    }
    Ok(())
}

/// Checks L2 and L8: after `systole cleanup`, every group runs on exactly one node, and then
/// nothing moves.
pub fn converge(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    for node in 0..world.nodes.len() {
        world.submit(node, ClusterRequest::Cleanup { group: None });
    }
    let deadtime = nanos(world.plan.timing().deadtime());
    world.run(3 * deadtime + 30 * SECOND)?;
    at_rest(world)?;
    check_served(world, Invariant::L2)?;
    world.check_membership_agrees(&(0..world.nodes.len()).collect::<Vec<_>>(), Invariant::S14);
    let before = (world.starts, world.stops);
    let failbacks_before = world.failbacks;
    world.run(2 * deadtime + 20 * SECOND)?;
    at_rest(world)?;
    check_served(world, Invariant::L2)?;
    world.oracle.applied.count(Invariant::L8);
    let late = if may_fail_back_late(world) {
        world.failbacks - failbacks_before
    } else {
        0
    };
    if (before.0 + late, before.1 + late) != (world.starts, world.stops) {
        let what = format!(
            "(starts, stops) rose from {before:?} to {:?} without any fault",
            (world.starts, world.stops)
        );
        world.oracle.violate(Invariant::L8, world.now, what);
    }
    world.check_invariants()
}

/// Returns whether a failback may still be pending. Its delay grows each time a group moves for
/// lack of connectivity.
fn may_fail_back_late(world: &SimWorld) -> bool {
    !world.hosts.is_empty() || world.cut_off > 0
}

/// Lets a delayed failback finish, since one may be in progress at any moment.
fn at_rest(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    let under_way = |w: &SimWorld| {
        w.nodes
            .iter()
            .flat_map(|n| &n.resources)
            .any(|r| r.job.is_some())
    };
    for _ in 0..if may_fail_back_late(world) { 20 } else { 0 } {
        if under_way(world) {
            world.run(SECOND / 2)?;
        }
    }
    Ok(())
}

/// Checks that every group is held by exactly one node, and runs completely there.
pub fn check_served(world: &mut SimWorld, invariant: Invariant) -> Result<(), InvariantViolation> {
    world.oracle.applied.count(invariant);
    for group in 0..world.plan.groups().len() {
        let of = |n: &crate::node::SimNode| n.resources.get(group).is_some_and(|r| r.holds);
        let runs = |n: &crate::node::SimNode| {
            n.resources
                .get(group)
                .is_some_and(|r| r.found == GroupCondition::Running)
        };
        let active_nodes: Vec<&str> = world
            .nodes
            .iter()
            .filter(|n| of(n))
            .map(|n| n.name.as_str())
            .collect();
        let whole = world.nodes.iter().filter(|n| of(n) && runs(n)).count();
        if active_nodes.len() != 1 || whole != 1 {
            let what = format!(
                "group {group} is held by {active_nodes:?} and runs completely on {whole} node(s)"
            );
            world.oracle.violate(invariant, world.now, what);
        }
    }
    world.check_invariants()
}

/// Converts a duration to world time, saturating.
pub fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
