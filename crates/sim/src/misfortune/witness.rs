//! Generates witnesses and their faults.

use crate::plan::Plan;
use crate::random::Random;
use crate::script::{Act, Ailment, Ending, Script, Step, Trouble};
use std::time::Duration;
use systole_core::{NodeName, ThirdVoice};

/// Gives two pairs in five a witness, and adds faults of it.
pub(super) fn with_witness(seed: u64, plan: Plan, acts: &mut Vec<Step>) -> Plan {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x766f_7465);
    if plan.count() != 2 || !random.chance(400) {
        return plan;
    }
    let end = acts.last().map_or(0, |step| step.at_ms);
    for _ in 0..random.below(12) {
        let ailment = match random.below(12) {
            0..3 => Some(Ailment::Down),
            3..6 => Some(Ailment::CutFrom { node: random.index(2) }),
            6 => Some(Ailment::Slow { ms: 10 + random.below(3000) }),
            7 => Some(Ailment::Mute),
            8 => Some(Ailment::Full),
            9 => Some(Ailment::Agreeable),
            _ => None,
        };
        let act = ailment.map_or(Act::WitnessForgets, |ailment| lasting(&mut random, Trouble::Witness(ailment)));
        acts.push(Step { at_ms: random.below(end + 1), act });
    }
    acts.sort_by_key(|step| step.at_ms);
    let witness = drawn(&mut random, &plan);
    plan.witnessed_by(&witness)
}

pub(super) fn drawn(random: &mut Random, plan: &Plan) -> ThirdVoice {
    match NodeName::new("wit") {
        Ok(name) if random.chance(500) => ThirdVoice::Machine(name),
        _ => {
            let look_every = plan.timing().deadtime().max(Duration::from_secs(2));
            ThirdVoice::Folder { name: "dir:/nas".into(), look_every, challenge_every: look_every }
        }
    }
}

pub(super) fn lasting(random: &mut Random, trouble: Trouble) -> Act {
    Act::Trouble { trouble, ms: Some(200 + random.below(39_800)) }
}

/// Generates two nodes with the same configuration.
pub(super) fn plain_pair(random: &mut Random) -> Plan {
    loop {
        let plan = Plan::drawn(random);
        if plan.count() == 2 && plan.settings[0].digest == plan.settings[1].digest {
            return plan;
        }
    }
}

/// Generates two scripts for a pair with a witness: its boot, and a minute of faults that must move nothing. These are
/// up to 20% packet loss, a slow or dead witness, and a dead router.
pub fn draw_harmless(seed: u64) -> (Script, Script) {
    let mut random = Random::new(seed);
    let plan = plain_pair(&mut random);
    let (boots, mut acts) = ((0..2).map(|node| Step { at_ms: 0, act: Act::Boot { node } }).collect(), Vec::new());
    for _ in 0..2 + random.below(5) {
        let trouble = match random.below(7) {
            0..3 => Trouble::Loss { per_mille: 1 + random.below(200) },
            3 | 4 => Trouble::Witness(Ailment::Slow { ms: 10 + random.below(3000) }),
            5 => Trouble::Witness(Ailment::Down),
            _ => Trouble::Router,
        };
        acts.push(Step { at_ms: 15_000 + random.below(30_000), act: lasting(&mut random, trouble) });
    }
    acts.sort_by_key(|step| step.at_ms);
    let witness = drawn(&mut random, &plan);
    let boot = Script {
        dice: random.number(),
        plan: plan.witnessed_by(&witness),
        acts: boots,
        ending: Ending::After { ms: 15_000 },
    };
    (boot.clone(), Script { acts, ending: Ending::After { ms: 30_000 }, ..boot })
}
