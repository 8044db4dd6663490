//! Generates witnesses and their faults.

use std::time::Duration;
use systole_sim::plan::ClusterPlan;
use systole_sim::random::SeededRandom;
use systole_sim::script::{
    LastingFault, ScriptEnding, SimAction, SimScript, SimWitnessFault, TimedAction,
};
use systole_types::{NodeName, ThirdVoter};

/// Adds a witness, and random witness faults, to 40% of the two-node clusters.
pub(super) fn with_witness(
    seed: u64,
    plan: ClusterPlan,
    actions: &mut Vec<TimedAction>,
) -> ClusterPlan {
    let mut random = SeededRandom::new(seed.rotate_left(32) ^ 0x766f_7465);
    if plan.count() != 2 || !random.chance(400) {
        return plan;
    }
    let end = actions.last().map_or(0, |step| step.at_ms);
    for _ in 0..random.below(12) {
        let witness_fault = match random.below(12) {
            0..3 => Some(SimWitnessFault::Down),
            3..6 => Some(SimWitnessFault::CutFrom {
                node: random.index(2),
            }),
            6 => Some(SimWitnessFault::Slow {
                ms: 10 + random.below(3000),
            }),
            7 => Some(SimWitnessFault::Mute),
            8 => Some(SimWitnessFault::Full),
            9 => Some(SimWitnessFault::NotAtomic),
            _ => None,
        };
        let action = witness_fault.map_or(SimAction::WitnessForgets, |witness_fault| {
            lasting(&mut random, LastingFault::Witness(witness_fault))
        });
        actions.push(TimedAction {
            at_ms: random.below(end + 1),
            action,
        });
    }
    actions.sort_by_key(|step| step.at_ms);
    let witness = random_witness(&mut random, &plan);
    plan.witnessed_by(&witness)
}

pub(crate) fn random_witness(random: &mut SeededRandom, plan: &ClusterPlan) -> ThirdVoter {
    match NodeName::new("wit") {
        Ok(name) if random.chance(500) => ThirdVoter::Daemon(name),
        _ => {
            let look_every = plan.timing().deadtime().max(Duration::from_secs(2));
            ThirdVoter::Store {
                name: "dir:/nas".into(),
                look_every,
                challenge_every: look_every,
            }
        }
    }
}

pub(super) fn lasting(random: &mut SeededRandom, fault: LastingFault) -> SimAction {
    SimAction::Fault {
        fault,
        ms: Some(200 + random.below(39_800)),
    }
}

/// Generates two nodes with the same configuration.
pub(crate) fn plain_pair(random: &mut SeededRandom) -> ClusterPlan {
    loop {
        let plan = ClusterPlan::random(random);
        if plan.count() == 2 && plan.settings[0].digest == plan.settings[1].digest {
            return plan;
        }
    }
}

/// Generates two scripts for a pair with a witness: its boot, and a minute of faults that must move
/// nothing. These are up to 20% packet loss, a slow or dead witness, and a dead router.
pub fn generate_harmless(seed: u64) -> (SimScript, SimScript) {
    let mut random = SeededRandom::new(seed);
    let plan = plain_pair(&mut random);
    let boots = (0..2)
        .map(|node| TimedAction {
            at_ms: 0,
            action: SimAction::Boot { node },
        })
        .collect();
    let mut actions = Vec::new();
    for _ in 0..2 + random.below(5) {
        let fault = match random.below(7) {
            0..3 => LastingFault::Loss {
                per_mille: 1 + random.below(200),
            },
            3 | 4 => LastingFault::Witness(SimWitnessFault::Slow {
                ms: 10 + random.below(3000),
            }),
            5 => LastingFault::Witness(SimWitnessFault::Down),
            _ => LastingFault::Router,
        };
        actions.push(TimedAction {
            at_ms: 15_000 + random.below(30_000),
            action: lasting(&mut random, fault),
        });
    }
    actions.sort_by_key(|step| step.at_ms);
    let witness = random_witness(&mut random, &plan);
    let boot = SimScript {
        seed: random.number(),
        plan: plan.witnessed_by(&witness),
        actions: boots,
        ending: ScriptEnding::After { ms: 15_000 },
    };
    (
        boot.clone(),
        SimScript {
            actions,
            ending: ScriptEnding::After { ms: 30_000 },
            ..boot
        },
    )
}
