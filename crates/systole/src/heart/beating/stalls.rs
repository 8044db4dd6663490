//! Stalls of this node that are too long for the silence of others to prove anything.
//! Not here: what follows (core).

use std::time::Duration;

/// Woken later than this after the moment we asked for, or than a quarter of deadtime: we did not run.
const STALL_MAX_NS: u64 = 100_000_000;

/// With the fastest times a machine that stood still for 0.03 s would hold the others for dead, who stood still with it.
pub fn stall_ns(deadtime: Duration) -> u64 {
    u64::try_from(deadtime.as_nanos() / 4).unwrap_or(u64::MAX).min(STALL_MAX_NS)
}

#[cfg(test)]
#[test]
fn what_counts_as_a_stall_is_well_below_deadtime() {
    let counts = |deadtime_ms| stall_ns(Duration::from_millis(deadtime_ms)) / 1_000_000;
    assert_eq!([10_000, 2000, 400, 100, 30].map(counts), [100, 100, 100, 25, 7]);
}
