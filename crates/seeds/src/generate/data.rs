//! Generates random simulations of pairs with replicas or fence devices, using the same faults as
//! `generate_script`.

use super::generate_script;
use systole_sim::random::SeededRandom;
use systole_sim::script::{LastingFault, ScriptEnding, SimAction, SimScript};

/// Generates a pair with a replicated first group, fence devices, or both. Three seeds in four
/// leave the state directories intact, because damage to them can make a lost write acceptable.
pub fn generate_data(seed: u64) -> SimScript {
    let mut random = SeededRandom::new(seed ^ 0x6461_7461);
    let mut script = generate_script(random.number());
    while script.plan.count() != 2 {
        script = generate_script(random.number());
    }
    let plan = &mut script.plan;
    let fenced = random.chance(350);
    if !fenced || random.chance(500) {
        plan.add_replica(0, random.chance(100));
    }
    if fenced {
        plan.add_fences(random.chance(300));
    }
    let damages_state = random.chance(250);
    if plan.groups()[0]
        .replica
        .is_some_and(|replica| !replica.grant_on_timeout)
        && random.chance(500)
    {
        plan.add_database(0);
    }
    let keeps = |action: &SimAction| match action {
        // Leave out forged messages and cloned nodes: with the cluster's key, they could falsely
        // claim that a replica is in sync.
        SimAction::Forge { .. }
        | SimAction::Fault {
            fault: LastingFault::Clone { .. },
            ..
        } => false,
        SimAction::Harm { .. }
        | SimAction::Revert { .. }
        | SimAction::Fault {
            fault: LastingFault::DiskUnreadable { .. },
            ..
        } => damages_state,
        _ => true,
    };
    script.actions.retain(|step| keeps(&step.action));
    SimScript {
        ending: ScriptEnding::After { ms: 1000 },
        ..script
    }
}
