//! Generates the faults that must not interrupt a service: those of the standby alone, and of the
//! witness alone.

use super::witness::{lasting, plain_pair, random_witness};
use systole_sim::plan::ClusterPlan;
use systole_sim::random::SeededRandom;
use systole_sim::script::{
    LastingFault, ScriptEnding, SimAction, SimAgentFault, SimScript, SimWitnessFault, TimedAction,
};
use systole_types::{ArpProbeMode, ClusterRequest};

/// The home node of all groups.
pub(crate) const ACTIVE: usize = 0;
pub(crate) const STANDBY: usize = 1;
/// The time by which a pair has started its groups and agreed on its witness.
pub(super) const BOOTED_MS: u64 = 25_000;

/// Generates the boot of a pair whose first node runs all groups. It may have a witness, fence
/// devices and a replica.
pub(super) fn boot_pair(random: &mut SeededRandom) -> SimScript {
    let mut plan = plain_pair(random);
    // A warm service that needs its address would make every standby unfit.
    plan.bound = false;
    for settings in &mut plan.settings {
        for group in &mut settings.groups {
            group.nodes.clone_from(&settings.nodes);
            group.probe = ArpProbeMode::On;
        }
    }

    if random.chance(700) {
        let witness = random_witness(random, &plan);
        plan = plan.witnessed_by(&witness);
    }
    if random.chance(200) {
        plan.add_fences(false);
    }
    match random.below(5) {
        0 => plan.add_replica(0, false),
        1 => plan.add_database(0),
        _ => {}
    }

    // The standby boots later, because a warm group starts on the node whose service is up first.
    let actions = [(0, ACTIVE), (1000, STANDBY)]
        .map(|(at_ms, node)| TimedAction {
            at_ms,
            action: SimAction::Boot { node },
        })
        .into();
    SimScript {
        seed: random.number(),
        plan,
        actions,
        ending: ScriptEnding::After { ms: BOOTED_MS },
    }
}

/// Generates two scripts: the boot of a pair, and overlapping faults of either its standby or its
/// witness.
pub(crate) fn generate_bystander_faults(seed: u64) -> (SimScript, SimScript) {
    let mut random = SeededRandom::new(seed);
    let boot = boot_pair(&mut random);
    let of_witness = boot.plan.third_voter().is_some() && random.chance(300);

    let mut actions = Vec::new();
    let mut at_ms = BOOTED_MS;
    for _ in 0..1 + random.below(5) {
        at_ms += random.below(20_000);
        let action = if of_witness {
            witness_fault(&mut random)
        } else {
            standby_fault(&mut random, &boot.plan)
        };
        actions.push(TimedAction { at_ms, action });
    }
    (
        boot.clone(),
        SimScript {
            actions,
            ending: ScriptEnding::After { ms: 70_000 },
            ..boot
        },
    )
}

fn witness_fault(random: &mut SeededRandom) -> SimAction {
    let fault = match random.below(10) {
        0 => SimWitnessFault::Down,
        1 => SimWitnessFault::CutFrom {
            node: random.index(2),
        },
        2 => SimWitnessFault::Slow {
            ms: 10 + random.below(3000),
        },
        3 => SimWitnessFault::Mute,
        4 => SimWitnessFault::Full,
        5 => SimWitnessFault::NotAtomic,
        6 => SimWitnessFault::Cached,
        7 => SimWitnessFault::Restored,
        8 => SimWitnessFault::LosesWrites,
        _ => return SimAction::WitnessForgets,
    };
    lasting(random, LastingFault::Witness(fault))
}

fn standby_fault(random: &mut SeededRandom, plan: &ClusterPlan) -> SimAction {
    let node = STANDBY;
    let ms = 500 + random.below(30_000);
    match random.below(16) {
        0 => SimAction::PowerCut {
            node,
            back_ms: Some(ms),
        },
        1 => SimAction::KillHeart { node },
        2 => SimAction::KillHands { node },
        3 => SimAction::KillBoth {
            node,
            back_ms: Some(ms),
        },
        4 => SimAction::Pause { node, ms },
        5 => SimAction::Freeze {
            node,
            ms,
            noticed: random.chance(500),
        },
        6 => SimAction::Command {
            node,
            request: ClusterRequest::Shutdown,
        },
        7 => SimAction::Reload { node },
        _ => SimAction::Fault {
            fault: lasting_standby_fault(random, plan),
            ms: Some(ms),
        },
    }
}

fn lasting_standby_fault(random: &mut SeededRandom, plan: &ClusterPlan) -> LastingFault {
    let node = STANDBY;
    let group = random.index(plan.groups().len());
    let mut faults = vec![
        LastingFault::DiskFull { node },
        LastingFault::DiskHangs { node },
        LastingFault::OutOfMemory { node },
        LastingFault::Starved { node },
        LastingFault::ForkFails { node },
        LastingFault::Agent {
            misdeed: SimAgentFault::PreflightFails,
            node,
            group,
        },
        LastingFault::Agent {
            misdeed: SimAgentFault::ServiceDies,
            node,
            group,
        },
        LastingFault::Agent {
            misdeed: SimAgentFault::Hangs,
            node,
            group,
        },
        LastingFault::WrongKey { node },
        LastingFault::Filtered { node },
        LastingFault::Carrier {
            node,
            link: random.index(plan.links.len()),
        },
    ];
    // Without a witness, a standby that is silently cut off cannot tell that from the death of its
    // peer.
    if plan.third_voter().is_some() {
        faults.extend([
            LastingFault::Alone { node },
            LastingFault::Port { node, link: 0 },
        ]);
    }
    faults[random.index(faults.len())]
}
