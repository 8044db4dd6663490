//! Runs the supervisor of one node against a simulated machine, with random jobs, failures, edits,
//! reloads, restarts and maintenance. `invariants` lists what must hold.
//!
//! `SUPERVISOR_SEEDS=20000` runs more seeds, and `SUPERVISOR_SEED=7` only that one.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod cases;
mod daemon;
mod haresources;
mod invariants;
mod machine;
mod members;
mod node;
mod repairs;
mod world;

use invariants::{Coverage, INVARIANTS};
use world::World;

const SEEDS: u64 = 500;

fn setting(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().expect("the setting must be a number"))
}

#[test]
fn random_jobs_edits_and_restarts_keep_the_invariants() {
    if let Some(seed) = setting("SUPERVISOR_SEED") {
        World::new(seed).run();
        return;
    }

    let mut total = Coverage::default();
    for seed in 0..setting("SUPERVISOR_SEEDS").unwrap_or(SEEDS) {
        for (invariant, count) in World::new(seed).run() {
            *total.entry(invariant).or_default() += count;
        }
    }

    println!("invariants applied: {total:?}");
    for invariant in INVARIANTS {
        assert!(
            total.contains_key(&invariant),
            "{invariant:?} never applied"
        );
    }
}
