//! Generates faults that could mislead the host probe: failed daemons on live hosts, packet loss, and freezes of any
//! length. There are no partitions, which the probe cannot tell from a power failure.

use super::witness::{lasting, plain_pair};
use crate::random::Random;
use crate::script::{Act, Ending, Script, Step, Trouble};

/// Generates a script of about one minute for a pair.
pub fn draw_pulse(seed: u64) -> Script {
    let mut random = Random::new(seed);
    let plan = plain_pair(&mut random);
    let mut acts: Vec<Step> = (0..2).map(|node| Step { at_ms: 0, act: Act::Boot { node } }).collect();
    for _ in 0..2 + random.below(5) {
        acts.push(Step { at_ms: 15_000 + random.below(30_000), act: act(&mut random) });
    }
    acts.sort_by_key(|step| step.at_ms);
    Script { dice: random.number(), plan, acts, ending: Ending::After { ms: 15_000 } }
}

fn act(random: &mut Random) -> Act {
    // As many pauses of a tenth of a second as of ten seconds.
    let longest_ms = 50 << random.below(9);
    let (node, ms) = (random.index(2), 1 + random.below(longest_ms));
    let trouble = match random.below(14) {
        0..3 => return Act::Freeze { node, ms, told: false },
        3 | 4 => return Act::Pause { node, ms },
        5 => return Act::KillBoth { node, back_ms: Some(ms) },
        6 => return Act::KillHands { node },
        7 => return Act::PowerCut { node, back_ms: Some(5000 + ms) },
        8 | 9 => Trouble::Loss { per_mille: 1 + random.below(200) },
        10 => Trouble::Delay { ms: 1 + random.below(20) },
        11 => Trouble::Starved { node },
        12 => Trouble::Filtered { node },
        _ => Trouble::Router,
    };
    lasting(random, trouble)
}
