//! Checks invariant L15: fast failure detection, which is on by default, must not cause noticeably
//! longer outages than waiting for `deadtime`.

use super::{Invariant, InvariantViolation};
use crate::clock::MS;
use crate::fault::SimFaultKind;
use crate::random::SeededRandom;
use crate::run::{apply_script, nanos};
use crate::script::SimScript;
use crate::world::SimWorld;
use crate::world::run_log::RunLog;
use systole_types::{FastDead, ThirdVoter};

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
    let mut slow_world = SimWorld::new(plan, script.seed, world.trace.is_some());
    let without = outages(&mut slow_world, script);
    // The trace shows the run with `fastdead off` first.
    world.trace = slow_world.trace.take();
    let without = without?;
    let with = outages(world, script)?;
    let tolerance = TOLERANCE + store_jitter(world) + expiry_jitter(world, &slow_world);

    for (group, (with, without)) in with.into_iter().zip(without).enumerate() {
        // Two nodes can tie for a warm group at boot. The fault then hits the active node in only
        // one of the worlds.
        if with.active_before != without.active_before {
            continue;
        }

        if !without.has_moved && has_released_in_vain(world, &slow_world, group) {
            continue;
        }

        let (with, without) = (with.length_ns, without.length_ns);
        world.oracle.applied.count(Invariant::L15);
        if with > without + tolerance {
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

/// Returns whether the active node had to release the group, although waiting would have been better.
/// No node can foresee that a fault is about to end.
fn has_released_in_vain(world: &SimWorld, slow_world: &SimWorld, group: usize) -> bool {
    // Both worlds leave a dead switch port and lose their lease, but at slightly different times.
    let has_lost_lease = world.oracle.lease_losses > 0;
    if world.cut_off > 0 || has_lost_lease && slow_world.oracle.lease_losses == 0 {
        return true;
    }
    // The group had to leave, and the outage of moving back is the administrator's choice.
    if (has_lost_lease || world.oracle.carrier_losses > 0) && world.failbacks > 0 {
        return true;
    }
    // A warm service that needs its address is ready only on the node that has lost its lease.
    has_lost_lease && world.plan.bound && world.plan.groups()[group].warm
}

/// Returns how much a failover varies by chance if a cut-off node still reaches a witness store.
/// Its last renewal, and the read that finds it, can each fall anywhere in the renewal interval.
fn store_jitter(world: &SimWorld) -> u64 {
    let has_store = matches!(world.plan.third_voter(), Some(ThirdVoter::Store { .. }));
    let was_cut_off = [SimFaultKind::Carrier, SimFaultKind::Port]
        .into_iter()
        .any(|fault| world.injected.times(fault) > 0);
    if has_store && world.plan.witness_apart && was_cut_off {
        2 * nanos(world.plan.timing().renewal())
    } else {
        0
    }
}

/// Returns how much sooner a stalled daemon's addresses expire by chance. Their lifetime begins with the
/// last acknowledged heartbeat, which depends on whose heartbeat is sent first.
fn expiry_jitter(world: &SimWorld, slow_world: &SimWorld) -> u64 {
    let later = slow_world.oracle.addresses_expire_at;
    let difference = later.saturating_sub(world.oracle.addresses_expire_at);
    difference.min(nanos(world.plan.timing().keepalive()))
}

/// The outage of one group, and where it was served before the fault.
struct GroupOutage {
    active_before: Option<Vec<usize>>,
    length_ns: u64,
    has_moved: bool,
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
        let active_before = before.map(|(_, placement)| placement.servers.clone());
        let has_moved = run_log.standings(group).any(|(at, placement)| {
            at >= fault_at
                && !placement.servers.is_empty()
                && Some(&placement.servers) != active_before.as_ref()
        });
        all.push(GroupOutage {
            active_before,
            has_moved,
            length_ns: run_log.figures(group, world.now).outage_ns,
        });
    }
    Ok(all)
}
