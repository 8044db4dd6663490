//! Checks invariant L15: fast failure detection, which is on by default, must not cause noticeably
//! longer outages than waiting for `deadtime`.

use super::{Invariant, InvariantViolation};
use crate::clock::MS;
use crate::random::SeededRandom;
use crate::run::apply_script;
use crate::script::SimScript;
use crate::world::SimWorld;
use crate::world::run_log::RunLog;
use systole_types::FastDead;

const TOLERANCE: u64 = 500 * MS;

/// Plays the script in this world, and in a second one with `#@ fastdead off`, and compares the
/// outage of each group.
pub fn compare_with_deadtime(
    world: &mut SimWorld,
    script: &SimScript,
) -> Result<(), InvariantViolation> {
    let mut plan = script.plan.clone();
    plan.settings
        .iter_mut()
        .for_each(|settings| settings.timing = settings.timing.with_fastdead(FastDead::Off));
    let mut slow_world = SimWorld::new(plan, script.seed, false);
    let without = outages(&mut slow_world, script)?;
    let with = outages(world, script)?;
    // Both worlds move a group off a dead switch port, at slightly different times. The port can
    // return between the two, which no node can foresee.
    if world.cut_off > 0 && slow_world.cut_off == 0 {
        return world.check_invariants();
    }

    for (group, (with, without)) in with.into_iter().zip(without).enumerate() {
        // Two nodes can tie for a warm group at boot. The fault then hits the active node in only
        // one of the worlds.
        if with.active_before != without.active_before {
            continue;
        }

        let (with, without) = (with.length_ns, without.length_ns);
        world.oracle.applied.count(Invariant::L15);
        if with > without + TOLERANCE {
            let what = format!(
                "group {group} is down for {} ms, and for {} ms with fastdead off",
                with / MS,
                without / MS
            );
            world.oracle.violate(Invariant::L15, world.now, what);
        }
    }
    world.check_invariants()
}

/// The outage of one group, and where it was served before the fault.
struct GroupOutage {
    active_before: Option<Vec<usize>>,
    length_ns: u64,
}

fn outages(
    world: &mut SimWorld,
    script: &SimScript,
) -> Result<Vec<GroupOutage>, InvariantViolation> {
    world.run_log = Some(RunLog::default());
    world.durations = Some(SeededRandom::new(!script.seed));
    world.job_ns = Some(SeededRandom::new(script.seed).span(5, 400));
    apply_script(world, script)?;
    let run_log = world.run_log.take().unwrap_or_default();

    let fault_at = script.actions.last().map_or(0, |action| action.at_ms * MS);
    let mut all = Vec::new();
    for group in 0..world.plan.groups().len() {
        let before = run_log
            .standings(group)
            .take_while(|(at, _)| *at < fault_at)
            .last();
        all.push(GroupOutage {
            active_before: before.map(|(_, placement)| placement.servers.clone()),
            length_ns: run_log.figures(group, world.now).outage_ns,
        });
    }
    Ok(all)
}
