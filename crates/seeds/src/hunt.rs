//! Runs many random simulations, one per seed, on several threads until one fails or all have
//! passed.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant};
use systole_sim::clock::SECOND;
use systole_sim::fault::{InjectedCounts, SimFaultKind};
use systole_sim::oracle::InvariantViolation;
use systole_sim::run::RunReport;
use systole_sim::run::totals::RunTotals;

/// The accumulated results of a search for seeds whose simulation fails.
#[derive(Debug, Default)]
pub struct HuntResults {
    /// The number of seeds.
    pub seeds: u64,
    /// The total simulated time.
    pub simulated_ns: u128,
    /// The faults injected in all runs.
    pub injected: InjectedCounts,
    /// The statistics of all runs.
    pub totals: RunTotals,
    /// The seeds that failed.
    pub failed: BTreeMap<u64, InvariantViolation>,
}

/// The parameters of a search for seeds whose simulation fails.
#[derive(Debug, Clone)]
pub struct HuntOptions {
    /// The function that runs one seed.
    pub run: fn(u64, bool) -> RunReport,
    /// The consecutive seeds to run.
    pub range: Range<u64>,
    /// Further seeds, which run first unless they are in the range.
    pub extra: BTreeSet<u64>,
    /// The number of threads.
    pub jobs: usize,
    /// No further seed is started after this time.
    pub limit: Option<Duration>,
    /// Continue after a seed has failed.
    pub all: bool,
}

/// An update that the search for failing seeds passes to its callback.
#[derive(Debug)]
pub enum HuntUpdate<'a> {
    /// The results and the elapsed time, reported every few seconds and at the end.
    Progress(&'a HuntResults, Duration),
    /// A failed seed, reported at once so that an interrupted search loses nothing.
    Failed(u64, &'a InvariantViolation),
}

/// The interval between progress reports.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

thread_local! {
    static RUNNING_SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Returns the seed that this thread simulates for a search, so that a panic can name it.
pub fn running_seed() -> Option<u64> {
    RUNNING_SEED.get()
}

/// Runs the seeds, and reports progress and failures to the callback.
pub fn hunt(options: &HuntOptions, on_update: impl Fn(HuntUpdate<'_>)) -> HuntResults {
    let begun = Instant::now();
    let extra = options
        .extra
        .iter()
        .filter(|seed| !options.range.contains(seed));
    let pending = Mutex::new(extra.copied().chain(options.range.clone()));
    let stops = AtomicBool::new(false);
    let next_seed = || {
        let is_late = options.limit.is_some_and(|limit| begun.elapsed() > limit);
        if is_late || stops.load(Ordering::Relaxed) {
            return None;
        }
        pending.lock().ok()?.next()
    };
    let (sender, reports) = mpsc::channel::<RunReport>();
    let mut results = HuntResults::default();
    std::thread::scope(|scope| {
        for _ in 0..options.jobs.max(1) {
            let sender = sender.clone();
            scope.spawn(move || {
                while let Some(seed) = next_seed() {
                    RUNNING_SEED.set(Some(seed));
                    if sender.send((options.run)(seed, false)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let mut reported_at = Instant::now();
        for report in reports {
            results.seeds += 1;
            results.simulated_ns += u128::from(report.simulated_ns);
            results.injected.add(&report.injected);
            results.totals.add(&report.totals);
            if let Some(violation) = report.violation {
                on_update(HuntUpdate::Failed(report.seed, &violation));
                if !options.all {
                    stops.store(true, Ordering::Relaxed);
                }
                results.failed.insert(report.seed, violation);
            }
            if reported_at.elapsed() > PROGRESS_EVERY {
                reported_at = Instant::now();
                on_update(HuntUpdate::Progress(&results, begun.elapsed()));
            }
        }
    });
    on_update(HuntUpdate::Progress(&results, begun.elapsed()));
    results
}

/// Formats a progress report.
pub fn progress_line(results: &HuntResults, elapsed: Duration) -> String {
    let seconds = elapsed.as_secs_f64().max(0.001);
    let simulated = results.simulated_ns as f64 / SECOND as f64;
    format!(
        "{} seeds, {:.1} seeds/s, {:.1} h simulated, {:.0} times real time, {} faults of {} of {} kinds",
        results.seeds,
        results.seeds as f64 / seconds,
        simulated / 3600.0,
        simulated / seconds,
        results.injected.total(),
        results.injected.kinds(),
        SimFaultKind::ALL.len()
    )
}
