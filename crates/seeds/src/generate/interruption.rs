//! Generates a healthy pair and one event that briefly looks like a power failure: a freeze, a
//! blocked switch port, or an ICMP rate limit. See oracle/outage.rs for the outage that it may
//! cost.

use super::witness::{self, plain_pair};
use systole_sim::plan::ClusterPlan;
use systole_sim::random::SeededRandom;
use systole_sim::script::{LastingFault, ScriptEnding, SimAction, SimScript, TimedAction};
use systole_types::{ArpProbeMode, Failback};

/// The time after boot by which the pair has started its services and the witness's vote is in use.
const SETTLED_MS: u64 = 45_000;
/// How long the simulation continues after the interruption begins: enough for the longest one and
/// a failback.
const WATCHED_MS: u64 = 90_000;

/// Generates the script of one interruption.
pub fn generate_interruption(seed: u64) -> SimScript {
    let mut random = SeededRandom::new(seed);
    let mut plan = pair(&mut random);
    // Draw durations on a logarithmic scale, so that short interruptions are as common as long
    // ones.
    let longest_ms = 500 << random.below(7);
    let node = random.index(2);
    let ms = 1 + random.below(longest_ms);
    let lasting = |fault, ms| SimAction::Fault {
        fault,
        ms: Some(ms),
    };
    let blocked = lasting(LastingFault::Port { node, link: 0 }, ms);
    let events = match random.below(8) {
        0..3 => vec![SimAction::Freeze {
            node,
            ms,
            noticed: random.chance(500),
        }],
        3 => vec![SimAction::Pause { node, ms }],
        // Add a carrier loss only if there is a single link. Over a second link the node would
        // report the loss, so the peer's failure detection would not be tested.
        4 if plan.links.len() == 1 => {
            vec![
                blocked,
                lasting(
                    LastingFault::Carrier { node, link: 0 },
                    1 + random.below(ms),
                ),
            ]
        }
        4..7 => vec![blocked],
        _ => {
            let own_pings = 1000_u64.div_ceil(plan.timing().keepalive().as_millis() as u64);
            plan.icmp_limit = Some(own_pings + random.below(8));
            plan.pinging(1);
            Vec::new()
        }
    };
    // An interruption of about `deadtime` or more is a real failure. Turn failback off, because the
    // outage of moving back is the administrator's choice and must not count.
    if u128::from(ms) >= (plan.timing().deadtime() - plan.timing().keepalive()).as_millis() {
        plan.settings
            .iter_mut()
            .for_each(|settings| settings.failback = Failback::Off);
    }
    let at_ms = SETTLED_MS + random.below(2000);
    let boots = (0..2).map(|node| TimedAction {
        at_ms: 0,
        action: SimAction::Boot { node },
    });
    let actions = boots
        .chain(
            events
                .into_iter()
                .map(|action| TimedAction { at_ms, action }),
        )
        .collect();
    SimScript {
        seed: random.number(),
        plan,
        actions,
        ending: ScriptEnding::After { ms: WATCHED_MS },
    }
}

/// Generates a pair that meets all conditions for declaring a node dead before `deadtime`.
fn pair(random: &mut SeededRandom) -> ClusterPlan {
    let mut plan = plain_pair(random);
    let links = if random.chance(600) {
        1
    } else {
        plan.links.len()
    };
    plan.links.truncate(links);
    plan.neighbours = true;
    plan.start_ms = Some(50 + random.below(8000));
    for settings in &mut plan.settings {
        settings.host_probe = true;
        settings.links.truncate(links);
        settings
            .groups
            .iter_mut()
            .for_each(|group| group.probe = ArpProbeMode::On);
    }
    if random.chance(600) {
        return plan;
    }
    let witness = witness::random_witness(random, &plan);
    plan.witnessed_by(&witness)
}
