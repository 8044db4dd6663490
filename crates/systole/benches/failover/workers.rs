//! Executes the plan with one thread for each lab, prints the progress, and records each run.

use super::FailoverOptions;
use super::plan::{self, PlannedCase};
use super::results::{ResultsFile, RunRecord, UNSTABLE};
use super::room::{ProductPair, UnstablePair};
use super::scenario::{Measurements, ObservationLength};
use super::{say, version};
use anyhow::{Context, Result, bail};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime};
use systole_lab::{Interrupted, StopSignal};

/// What all threads share.
#[derive(Debug)]
struct Workers<'a> {
    options: &'a FailoverOptions,
    stop: &'a StopSignal,
    plan: &'a [PlannedCase],
    /// The number of runs that were missing at the start.
    all: u32,
    progress: Mutex<PlanProgress<'a>>,
}

#[derive(Debug)]
struct PlanProgress<'a> {
    results: &'a mut ResultsFile,
    /// The cases of the current stage that no worker has taken yet.
    waiting: Vec<&'a PlannedCase>,
    begun: u32,
    /// Whether every run has succeeded so far.
    whole: bool,
}

/// Performs the missing runs. Returns whether all of them succeeded.
///
/// # Errors
/// Interrupted, or the results cannot be written.
pub fn run(
    options: &FailoverOptions,
    stop: &StopSignal,
    plan: &[PlannedCase],
    results: &mut ResultsFile,
) -> Result<bool> {
    let all = plan
        .iter()
        .map(|planned| planned.missing_runs(results))
        .sum();
    say(&format!(
        "{all} runs to make, about {}",
        plan::duration(plan, results)
    ));
    let progress = Mutex::new(PlanProgress {
        results,
        waiting: Vec::new(),
        begun: 0,
        whole: true,
    });
    let workers = Workers {
        options,
        stop,
        plan,
        all,
        progress,
    };
    for (lab_count, stage) in plan::stages(plan, plan::cores()) {
        let mut progress = workers.progress();
        progress.waiting = stage
            .iter()
            .filter(|planned| planned.missing_runs(progress.results) > 0)
            .collect();
        drop(progress);
        workers.together(lab_count)?;
    }
    let whole = workers.progress().whole;
    Ok(whole)
}

impl<'a> Workers<'a> {
    fn progress(&self) -> MutexGuard<'_, PlanProgress<'a>> {
        // Ignore a poisoned lock: a panic in another worker does not invalidate the results.
        self.progress
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Runs parallel workers until no case is waiting.
    fn together(&self, lab_count: usize) -> Result<()> {
        let ends: Vec<Result<()>> = std::thread::scope(|scope| {
            // A worker that fails stops the others too.
            let work = || self.work().inspect_err(|_| self.stop.trigger());
            let threads: Vec<_> = (0..lab_count).map(|_| scope.spawn(work)).collect();
            threads
                .into_iter()
                .map(|one| {
                    one.join()
                        .unwrap_or_else(|_| bail!("a worker thread panicked"))
                })
                .collect()
        });
        let (interrupted, others): (Vec<_>, Vec<_>) = ends
            .into_iter()
            .filter_map(Result::err)
            .partition(|error| error.is::<Interrupted>());
        // Report the original error, not the interruptions that it caused.
        others
            .into_iter()
            .chain(interrupted)
            .next()
            .map_or(Ok(()), Err)
    }

    /// Runs cases in one thread, and reuses its lab while the set-up stays the same.
    fn work(&self) -> Result<()> {
        let mut fixture: Option<ProductPair> = None;
        loop {
            let next = plan::next(
                &mut self.progress().waiting,
                fixture.as_ref().map(|fixture| fixture.setup),
            );
            let Some(planned) = next else { return Ok(()) };
            if fixture
                .as_ref()
                .is_some_and(|fixture| fixture.setup != planned.setup)
            {
                fixture = None;
            }
            // After a failed run, skip to the next case. The next invocation of the benchmark retries it.
            while self.one(planned, &mut fixture)? {
                let mut progress = self.progress();
                if planned.missing_runs(progress.results) == 0 {
                    break;
                }
                if planned.alternates {
                    progress.waiting.push(planned);
                    break;
                }
            }
        }
    }

    /// Performs and records one run. Returns false if it failed.
    fn one(&self, planned: &PlannedCase, fixture: &mut Option<ProductPair>) -> Result<bool> {
        self.stop.check()?;
        let run = self.announce(planned);
        let begun = RunStart::now();
        let outcome = self.measure(planned, fixture);
        let title = planned.title(run);
        match &outcome {
            Ok(values) => {
                let shown: Vec<String> = values
                    .iter()
                    .map(|(name, value)| format!("{name} {value:.3}"))
                    .collect();
                say(&format!("    {title}: {}", shown.join(", ")));
            }
            Err(error) if error.is::<Interrupted>() => return Err(Interrupted.into()),
            Err(error) => {
                say(&format!("    {title} could not be measured: {error:#}"));
                *fixture = None;
            }
        }
        let record = begun.record(planned, run, outcome);
        let made = record.is_final();
        let mut progress = self.progress();
        progress.whole &= made;
        progress.results.add(record)?;
        Ok(made)
    }

    /// Prints the progress, and returns the number of the run.
    fn announce(&self, planned: &PlannedCase) -> u32 {
        let mut progress = self.progress();
        progress.begun += 1;
        let left = plan::duration(self.plan, progress.results);
        let run = u32::try_from(progress.results.done(&planned.case))
            .unwrap_or(u32::MAX)
            .saturating_add(1);
        say(&format!(
            "[{} of {}, about {left} left] {}",
            progress.begun,
            self.all,
            planned.title(run)
        ));
        run
    }

    fn measure(
        &self,
        planned: &PlannedCase,
        fixture: &mut Option<ProductPair>,
    ) -> Result<Measurements> {
        let form = if self.options.short {
            ObservationLength::Short
        } else {
            ObservationLength::Whole
        };
        let fixture = match fixture {
            Some(fixture) => fixture,
            None => fixture.insert(
                ProductPair::new(self.stop, planned.setup, &self.options.program)
                    .context("the pair cannot be set up")?,
            ),
        };
        let active_node = fixture.settled(planned.parallelism())?;
        (planned.scenario.act)(fixture, active_node, form)
    }
}

/// When a run began, and how busy the host was then.
#[derive(Debug)]
struct RunStart {
    at: u64,
    load: f64,
}

impl RunStart {
    fn now() -> RunStart {
        let at = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or(Duration::ZERO)
            .as_secs();
        let line = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load = line
            .split(' ')
            .next()
            .and_then(|load| load.parse().ok())
            .unwrap_or(f64::NAN);
        RunStart { at, load }
    }

    fn record(self, planned: &PlannedCase, run: u32, outcome: Result<Measurements>) -> RunRecord {
        let (values, error) = match outcome {
            Ok(values) => (values, None),
            Err(error) => {
                // If another product never becomes stable, that is recorded as its result. For
                // Systole it is a bug, and remains an error.
                let unstable = if planned.case.peer.is_ours() {
                    None
                } else {
                    error.downcast_ref::<UnstablePair>()
                };
                let values =
                    unstable.map(|unstable| (UNSTABLE.to_owned(), unstable.within.as_secs_f64()));
                (values.into_iter().collect(), Some(format!("{error:#}")))
            }
        };
        let version = version(&planned.setup);
        RunRecord {
            case: planned.case.clone(),
            run,
            at: self.at,
            version,
            load: self.load,
            values,
            error,
        }
    }
}
