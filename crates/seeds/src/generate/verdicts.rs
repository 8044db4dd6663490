//! Generates the episodes of oracle/verdicts.rs.

use super::witness::{plain_pair, random_witness};
use systole_sim::oracle::verdicts::{Disturbance, Episode, HiddenFault};
use systole_sim::plan::ClusterPlan;
use systole_sim::random::SeededRandom;
use systole_types::Failback;

const FAULTS: [HiddenFault; 3] = [
    HiddenFault::BrokenConfiguration,
    HiddenFault::MissingMount,
    HiddenFault::ClosedPort,
];

/// Generates a pair with one cold group, and what happens to it.
pub(crate) fn generate_episode(random: &mut SeededRandom) -> (ClusterPlan, Episode) {
    let mut plan = plain_pair(random);
    // Only a start of more than a second can be shown to serve.
    plan.start_ms = Some(1500 + random.below(12_000));
    for settings in &mut plan.settings {
        settings.failback = Failback::Off;
        settings.groups.truncate(1);
        settings.groups[0].warm = false;
    }
    if random.chance(500) {
        let witness = random_witness(random, &plan);
        plan = plan.witnessed_by(&witness);
    }

    let episode = match random.below(8) {
        0 => Episode::EarlyMove {
            delay_ms: random.below(20_000),
        },
        1 => Episode::Change {
            step_ms: 250 + random.below(20_000),
        },
        2..5 => Episode::Crash {
            is_worker: random.chance(400),
            after_reboot_ms: random.chance(600).then(|| random.below(20_000)),
        },
        _ => hidden_fault(random),
    };
    (plan, episode)
}

fn hidden_fault(random: &mut SeededRandom) -> Episode {
    let fault = FAULTS[random.index(FAULTS.len())];
    let mut disturbances = Vec::new();
    for _ in 0..1 + random.below(4) {
        let node = random.index(2);
        disturbances.push(match random.below(4) {
            0 => Disturbance::Reload { node },
            1 => Disturbance::Maintenance,
            // A failover would leave a closed port behind, and could not start a broken service.
            2 if fault == HiddenFault::MissingMount => Disturbance::Failover,
            _ => Disturbance::Restart { node },
        });
    }
    Episode::Hidden {
        fault,
        in_maintenance: random.chance(300),
        disturbances,
    }
}
