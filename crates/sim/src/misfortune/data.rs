//! Generates pairs with replicas or fence devices, under the faults of ordinary seeds.

use super::draw;
use crate::random::Random;
use crate::script::{Act, Ending, Script, Trouble};

/// Generates a pair with a replicated first group, fence devices, or both. Three seeds in four damage no state
/// directory, so that nothing excuses a lost write.
pub fn draw_data(seed: u64) -> Script {
    let mut random = Random::new(seed ^ 0x6461_7461);
    let mut script = draw(random.number());
    while script.plan.count() != 2 {
        script = draw(random.number());
    }
    let (plan, fenced) = (&mut script.plan, random.chance(350));
    if !fenced || random.chance(500) {
        plan.give_copy(0, random.chance(100));
    }
    if fenced {
        plan.give_fences(random.chance(300));
    }
    let harms = random.chance(250);
    if plan.groups()[0].copy.is_some_and(|copy| !copy.risk) && random.chance(500) {
        plan.give_database(0);
    }
    let keeps = |act: &Act| match act {
        // An attacker with the key could claim that a replica is in sync.
        Act::Forge { .. } | Act::Trouble { trouble: Trouble::Clone { .. }, .. } => false,
        Act::Harm { .. } | Act::Anew { .. } | Act::Trouble { trouble: Trouble::DiskUnreadable { .. }, .. } => harms,
        _ => true,
    };
    script.acts.retain(|step| keeps(&step.act));
    Script { ending: Ending::After { ms: 1000 }, ..script }
}
