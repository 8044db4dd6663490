//! Runs many seeds on several threads, until one fails or all have passed.

use crate::clock::SECOND;
use crate::fault::{InjectedCounts, SimFaultKind};
use crate::oracle::InvariantViolation;
use crate::run::RunReport;
use crate::run::totals::RunTotals;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The accumulated results of a search.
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

/// The parameters of a search.
#[derive(Debug, Clone, Copy)]
pub struct HuntOptions {
    /// The function that runs one seed.
    pub run: fn(u64, bool) -> RunReport,
    /// The first seed.
    pub from: u64,
    /// The number of seeds.
    pub seeds: u64,
    /// The number of threads.
    pub jobs: usize,
    /// No further seed is started after this time.
    pub limit: Option<Duration>,
    /// Continue after a seed has failed.
    pub all: bool,
}

/// A report during a search.
#[derive(Debug)]
pub enum HuntUpdate<'a> {
    /// The results and the elapsed time, reported every few seconds and at the end.
    Progress(&'a HuntResults, Duration),
    /// A failed seed, reported at once so that an interrupted search loses nothing.
    Failed(u64, &'a InvariantViolation),
}

/// The interval between progress reports.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Runs the seeds, and reports progress and failures to the callback.
pub fn hunt(which: &HuntOptions, tell: impl Fn(HuntUpdate<'_>)) -> HuntResults {
    let begun = Instant::now();
    let next = AtomicU64::new(which.from);
    let end = AtomicU64::new(which.from.saturating_add(which.seeds));
    let (sender, reports) = mpsc::channel::<RunReport>();
    let mut bag = HuntResults::default();
    std::thread::scope(|scope| {
        for _ in 0..which.jobs.max(1) {
            let sender = sender.clone();
            let next = &next;
            let end = &end;
            scope.spawn(move || {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let late = which.limit.is_some_and(|limit| begun.elapsed() > limit);
                    if seed >= end.load(Ordering::Relaxed) || late || sender.send((which.run)(seed, false)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let mut told = Instant::now();
        for report in reports {
            bag.seeds += 1;
            bag.simulated_ns += u128::from(report.simulated_ns);
            bag.injected.add(&report.injected);
            bag.totals.add(&report.totals);
            if let Some(violation) = report.violation {
                tell(HuntUpdate::Failed(report.seed, &violation));
                if !which.all {
                    end.fetch_min(report.seed, Ordering::Relaxed);
                }
                bag.failed.insert(report.seed, violation);
            }
            if told.elapsed() > PROGRESS_EVERY {
                told = Instant::now();
                tell(HuntUpdate::Progress(&bag, begun.elapsed()));
            }
        }
    });
    tell(HuntUpdate::Progress(&bag, begun.elapsed()));
    bag
}

/// Formats a progress report.
pub fn line(bag: &HuntResults, taken: Duration) -> String {
    let seconds = taken.as_secs_f64().max(0.001);
    let simulated = bag.simulated_ns as f64 / SECOND as f64;
    format!(
        "{} seeds, {:.1} seeds/s, {:.1} h simulated, {:.0} times real time, {} faults of {} of {} kinds",
        bag.seeds,
        bag.seeds as f64 / seconds,
        simulated / 3600.0,
        simulated / seconds,
        bag.injected.total(),
        bag.injected.kinds(),
        SimFaultKind::ALL.len()
    )
}
