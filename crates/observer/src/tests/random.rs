//! Random moves, restarts, reloads and lost messages.

use super::pair::Pair;
use fastrand::Rng;
use systole_types::readiness::service::ServiceResponse::{Open, Refused, Silent};

const SEEDS: u64 = 200;
const SERVICES: [&str; 4] = ["nginx", "worker", "cron", "cache"];

/// Plays one event that does not change whether clients are served. A reload leads to `services`.
fn disturb(pair: &mut Pair, random: &mut Rng, services: &[&'static str]) {
    match random.u8(..4) {
        0 => pair.start_on(random.usize(..2)),
        1 => pair.restart_daemon(random.usize(..2)),
        2 => pair.reload(services),
        _ => pair.loses_messages = random.bool(),
    }
    pair.run(random.u64(1..8));
}

#[test]
fn random_events_never_make_a_served_group_fail() {
    for seed in 0..SEEDS {
        let mut random = Rng::with_seed(seed);
        let mut pair = Pair::serving();
        for _ in 0..20 {
            let services = &SERVICES[..random.usize(..=SERVICES.len())];
            disturb(&mut pair, &mut random, services);
            assert_eq!(pair.findings(), [None, None], "seed {seed}");
        }
        assert_eq!(pair.outages, [], "seed {seed}");
    }
}

#[test]
fn random_events_end_with_the_truth_on_both_nodes() {
    for seed in 0..SEEDS {
        let mut random = Rng::with_seed(seed);
        let mut pair = Pair::serving();
        for count in 1..=SERVICES.len() {
            pair.response = random.choice([Open, Refused, Silent]).unwrap();
            for _ in 0..random.u8(..6) {
                disturb(&mut pair, &mut random, &SERVICES[..count]);
            }
            pair.loses_messages = false;
            pair.settle();

            let [on_alpha, on_beta] = pair.findings();
            assert_eq!(on_alpha, on_beta, "seed {seed}");
            assert_eq!(on_alpha.is_none(), pair.response == Open, "seed {seed}");
        }
    }
}
