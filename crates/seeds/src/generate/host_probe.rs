//! Generates faults that could mislead the host probe (pings of the peer's machine): failed daemons
//! on live hosts, packet loss, and freezes of any length. There are no partitions, which the probe
//! cannot tell from a power failure.

use super::witness::{lasting, plain_pair};
use systole_sim::random::SeededRandom;
use systole_sim::script::{LastingFault, ScriptEnding, SimAction, SimScript, TimedAction};

/// Generates a script of about one minute for a pair.
pub fn generate_host_probe(seed: u64) -> SimScript {
    let mut random = SeededRandom::new(seed);
    let plan = plain_pair(&mut random);
    let mut actions: Vec<TimedAction> = (0..2)
        .map(|node| TimedAction {
            at_ms: 0,
            action: SimAction::Boot { node },
        })
        .collect();
    for _ in 0..2 + random.below(5) {
        actions.push(TimedAction {
            at_ms: 15_000 + random.below(30_000),
            action: act(&mut random),
        });
    }
    actions.sort_by_key(|step| step.at_ms);
    SimScript {
        seed: random.number(),
        plan,
        actions,
        ending: ScriptEnding::After { ms: 15_000 },
    }
}

fn act(random: &mut SeededRandom) -> SimAction {
    // Draw durations on a logarithmic scale, so that short pauses are as common as long ones.
    let longest_ms = 50 << random.below(9);
    let node = random.index(2);
    let ms = 1 + random.below(longest_ms);
    let fault = match random.below(14) {
        0..3 => {
            return SimAction::Freeze {
                node,
                ms,
                noticed: false,
            };
        }
        3 | 4 => return SimAction::Pause { node, ms },
        5 => {
            return SimAction::KillBoth {
                node,
                back_ms: Some(ms),
            };
        }
        6 => return SimAction::KillHands { node },
        7 => {
            return SimAction::PowerCut {
                node,
                back_ms: Some(5000 + ms),
            };
        }
        8 | 9 => LastingFault::Loss {
            per_mille: 1 + random.below(200),
        },
        10 => LastingFault::Delay {
            ms: 1 + random.below(20),
        },
        11 => LastingFault::Starved { node },
        12 => LastingFault::Filtered { node },
        _ => LastingFault::Router,
    };
    lasting(random, fault)
}
