//! Generates clusters with a partly broken witness, fence device, service, state directory or link.
//! See oracle/ready.rs for what they must survive.

use super::witness::{self, lasting, plain_pair};
use systole_sim::plan::ClusterPlan;
use systole_sim::random::SeededRandom;
use systole_sim::script::{
    LastingFault, ScriptEnding, SimAction, SimAgentFault, SimFenceFault, SimScript,
    SimWitnessFault, TimedAction,
};

/// The time from a backup of the witness store to its restore.
const BACKUP_AGE_MS: u64 = 60_000;
const STORE_FAULTS: [SimWitnessFault; 6] = [
    SimWitnessFault::Down,
    SimWitnessFault::Full,
    SimWitnessFault::NotAtomic,
    SimWitnessFault::Cached,
    SimWitnessFault::LosesWrites,
    SimWitnessFault::Shared,
];
const SERVICE_FAULTS: [SimAgentFault; 4] = [
    SimAgentFault::PortRefuses,
    SimAgentFault::Unreachable,
    SimAgentFault::PreflightFails,
    SimAgentFault::Stray,
];

/// Generates a script that boots a cluster, and one further script for each fault. Each fault's
/// script ends at a random moment, when faults may still be active.
pub fn generate_half_broken(seed: u64) -> (SimScript, Vec<SimScript>) {
    let mut random = SeededRandom::new(seed);
    let plan = cluster(&mut random);
    let actions = (0..plan.count())
        .map(|node| TimedAction {
            at_ms: 0,
            action: SimAction::Boot { node },
        })
        .collect();
    let mut at_ms = 15_000;
    let boot = SimScript {
        seed: random.number(),
        plan,
        actions,
        ending: ScriptEnding::After { ms: at_ms },
    };
    let mut phases = Vec::new();
    for _ in 0..1 + random.below(4) {
        let (actions, least_ms) = if boot.plan.count() == 2 && random.chance(100) {
            (restore(&mut random), BACKUP_AGE_MS)
        } else {
            let ms = random.chance(700).then(|| 200 + random.below(39_800));
            (
                fault(&mut random, &boot.plan)
                    .into_iter()
                    .map(|fault| SimAction::Fault { fault, ms })
                    .collect(),
                0,
            )
        };
        // One phase in five ends as early as possible, to check that the nodes notice the fault in
        // time.
        let ms = least_ms
            + if random.chance(200) {
                0
            } else {
                random.below(40_000)
            };
        let actions = actions
            .into_iter()
            .map(|action| TimedAction { at_ms, action })
            .collect();
        phases.push(SimScript {
            actions,
            ending: ScriptEnding::After { ms },
            ..boot.clone()
        });
        at_ms += ms;
    }
    let actions = vec![TimedAction {
        at_ms,
        action: service_fault(&mut random, &boot.plan),
    }];
    phases.push(SimScript {
        actions,
        ending: ScriptEnding::After {
            ms: random.below(10_000),
        },
        ..boot.clone()
    });
    (boot, phases)
}

/// Picks a random service fault, of a kind that heartbeats do not reveal.
fn service_fault(random: &mut SeededRandom, plan: &ClusterPlan) -> SimAction {
    let agent_fault = SERVICE_FAULTS[random.index(SERVICE_FAULTS.len())];
    let fault = LastingFault::Agent {
        misdeed: agent_fault,
        node: random.index(plan.count()),
        group: random.index(plan.groups().len()),
    };
    SimAction::Fault {
        fault,
        ms: random.chance(300).then(|| 200 + random.below(19_800)),
    }
}

/// Generates a cluster of three nodes, or a pair with a witness, fence devices or both. Some pairs
/// have a replica, or a network on which probes give misleading results.
fn cluster(random: &mut SeededRandom) -> ClusterPlan {
    if random.chance(150) {
        return three_nodes(random);
    }
    let mut plan = plain_pair(random);
    plan.arp_suppression = random.chance(100);
    plan.icmp_limit = random.chance(100).then(|| 1 + random.below(4));
    let is_fenced = random.chance(250);
    if is_fenced {
        plan.add_fences(false);
    }
    if random.chance(250) {
        plan.add_replica(0, false);
    }
    if is_fenced && random.chance(500) {
        return plan;
    }
    let witness = witness::random_witness(random, &plan);
    plan.witnessed_by(&witness)
}

fn three_nodes(random: &mut SeededRandom) -> ClusterPlan {
    loop {
        let plan = ClusterPlan::random(random);
        if plan.count() == 3 && plan.settings[0].digest == plan.settings[2].digest {
            return plan;
        }
    }
}

/// Picks a random failure, and returns the lasting faults that together simulate it.
fn fault(random: &mut SeededRandom, plan: &ClusterPlan) -> Vec<LastingFault> {
    let node = random.index(plan.count());
    let cut_from_witness = LastingFault::Witness(SimWitnessFault::CutFrom { node });
    if !plan.settings[node].fenced.is_empty() && random.chance(400) {
        let fault = if random.chance(500) {
            SimFenceFault::Down
        } else {
            SimFenceFault::WrongPlug
        };
        return vec![LastingFault::Fence { node, fault }];
    }
    let has_witness = plan.count() == 2 && plan.third_voter().is_some();
    match random.below(if has_witness { 11 } else { 4 }) {
        0 | 1 => vec![LastingFault::DiskFull { node }],
        2 => vec![LastingFault::Pair {
            one: node,
            other: (node + 1) % plan.count(),
        }],
        3 => {
            let peers = (0..plan.count()).filter(|peer| *peer != node);
            peers
                .map(|from| LastingFault::OneWay { from, to: node })
                .chain([cut_from_witness])
                .collect()
        }
        4 => vec![cut_from_witness],
        _ => vec![LastingFault::Witness(
            STORE_FAULTS[random.index(STORE_FAULTS.len())],
        )],
    }
}

/// Backs up and restores the witness store around a partition, because only then do the nodes write
/// lease entries that a restore can lose.
fn restore(random: &mut SeededRandom) -> Vec<SimAction> {
    let backup = SimAction::Fault {
        fault: LastingFault::Witness(SimWitnessFault::Restored),
        ms: Some(BACKUP_AGE_MS),
    };
    vec![
        backup,
        lasting(random, LastingFault::Pair { one: 0, other: 1 }),
    ]
}
