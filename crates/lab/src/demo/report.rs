//! The demo's output: step titles, progress, results and the final table.

use super::measurement::Measurement;
use super::output::OrderedOutput;
use crate::stop::StopSignal;
use anyhow::{Context, Result};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The result of one measurement or check.
#[derive(Debug, Clone)]
struct DemoResult {
    step: usize,
    what: String,
    measurement: Option<Measurement>,
    passed: bool,
}

impl DemoResult {
    /// Returns this result's row of the final table.
    fn cells(&self) -> [String; 8] {
        let [outage, systole, apache, split_brain, usual] = match self.measurement {
            Some(it) => [
                it.outage.length,
                it.outage.systole(),
                it.outage.apache,
                it.split_brain,
                it.usual,
            ]
            .map(seconds),
            None => ["-"; 5].map(str::to_owned),
        };
        [
            self.step.to_string(),
            self.what.clone(),
            outage,
            systole,
            apache,
            split_brain,
            usual,
            verdict(self.passed).to_owned(),
        ]
    }
}

/// Prints results as they arrive, and collects them for the final table.
#[derive(Debug)]
pub struct DemoReport {
    rows: Vec<DemoResult>,
    step: usize,
    title: &'static str,
    /// Whether messages and results are printed. Progress lines are always printed.
    prints: bool,
    output: Arc<OrderedOutput>,
}

impl DemoReport {
    /// Creates a report on standard output. Triggers `stop` if that is closed.
    pub fn new(stop: &StopSignal) -> DemoReport {
        DemoReport {
            rows: Vec::new(),
            step: 0,
            title: "",
            prints: true,
            output: Arc::new(OrderedOutput::new(stop)),
        }
    }

    /// Creates a report for steps that run in parallel. Its output appears in step order.
    pub fn parallel(&self) -> DemoReport {
        DemoReport {
            rows: Vec::new(),
            output: Arc::clone(&self.output),
            ..*self
        }
    }

    /// Creates a report that prints only progress lines, for set-up work whose results another demo
    /// step already shows.
    pub fn silent(&self) -> DemoReport {
        DemoReport {
            prints: false,
            ..self.parallel()
        }
    }

    /// Merges the results of another report.
    pub fn add(&mut self, other: DemoReport) {
        self.rows.extend(other.rows);
        self.rows.sort_by_key(|row| row.step);
    }

    /// Prints one line.
    pub fn print(&self, line: &str) {
        if self.prints {
            self.output.print(self.step, line);
        }
    }

    /// Prints a program's output as an indented quotation.
    pub fn quote(&self, text: &str) {
        for line in text.lines() {
            self.print(&format!("    | {line}"));
        }
    }

    /// Starts a step and prints its title.
    pub fn begin(&mut self, step: usize, title: &'static str) {
        self.step = step;
        self.title = title;
        self.print("");
        self.print(&format!("Step {step}: {title}"));
    }

    /// Marks the output of a step as complete.
    pub fn end(&self, step: usize) {
        self.output.end(step);
    }

    /// Waits for `condition`, printing progress meanwhile.
    ///
    /// # Errors
    /// The wait is interrupted, `condition` fails, or `limit` expires.
    pub fn wait<T>(
        &self,
        stop: &StopSignal,
        what: &str,
        limit: Duration,
        mut condition: impl FnMut() -> Result<Option<T>>,
    ) -> Result<T> {
        let begin = Instant::now();
        let mut printed_at = begin;
        let found = stop.until(limit, || {
            let found = condition()?;
            if found.is_none() && printed_at.elapsed() > self.output.progress_interval() {
                printed_at = Instant::now();
                let since = begin.elapsed().as_secs_f64();
                let limit_s = limit.as_secs();
                self.output.progress(
                    self.step,
                    &format!("  ... waiting for {what}: {since:.1} s (at most {limit_s} s)"),
                );
            }
            Ok(found)
        });
        found?.with_context(|| format!("timed out after {} s waiting for {what}", limit.as_secs()))
    }

    /// Records a measurement. It passes unless Systole has made a mistake.
    pub fn measured(&mut self, what: &str, measurement: Measurement) {
        let mistake = measurement.mistake();
        self.print(&format!(
            "  {}  {what}: outage {} (Systole {}, Apache {}), split brain {}",
            verdict(mistake.is_none()),
            seconds(measurement.outage.length),
            seconds(measurement.outage.systole()),
            seconds(measurement.outage.apache),
            seconds(measurement.split_brain)
        ));

        if let Some(mistake) = mistake {
            self.print(&format!("        {mistake}"));
        } else if measurement.is_slow() {
            let usual = seconds(measurement.usual);
            self.print(&format!("        Systole usually needs at most {usual}."));
        }
        self.row(what, Some(measurement), mistake.is_none());
    }

    /// Records a pass/fail check.
    pub fn checked(&mut self, what: &str, passed: bool) {
        self.print(&format!("  {}  {what}", verdict(passed)));
        self.row(what, None, passed);
    }

    /// Records that the step aborted with an error.
    pub fn aborted(&mut self, error: &anyhow::Error) {
        self.print(&format!("  {error:#}"));
        self.checked(self.title, false);
    }

    fn row(&mut self, what: &str, measurement: Option<Measurement>, passed: bool) {
        self.rows.push(DemoResult {
            step: self.step,
            what: what.to_owned(),
            measurement,
            passed,
        });
    }

    /// Returns whether any check of the step failed.
    pub fn failed(&self, step: usize) -> bool {
        self.rows.iter().any(|row| row.step == step && !row.passed)
    }

    /// True when something was checked and nothing failed.
    pub fn passed(&self) -> bool {
        !self.rows.is_empty() && self.rows.iter().all(|row| row.passed)
    }

    /// Prints all results as a table.
    pub fn table(&mut self) {
        self.step = super::output::AFTER;
        let head = [
            "step",
            "check",
            "outage",
            "Systole",
            "Apache",
            "split brain",
            "Systole, usually within",
            "",
        ]
        .map(str::to_owned);
        let rows: Vec<[String; 8]> = std::iter::once(head)
            .chain(self.rows.iter().map(DemoResult::cells))
            .collect();
        let width = |column: usize| {
            rows.iter()
                .filter_map(|row| row.get(column))
                .map(|c| c.chars().count())
                .max()
        };
        let widths: Vec<usize> = (0..8).map(|column| width(column).unwrap_or(0)).collect();
        self.print("");
        for (number, row) in rows.iter().enumerate() {
            let cells: Vec<String> = row
                .iter()
                .zip(&widths)
                .map(|(cell, width)| format!("{cell:width$}"))
                .collect();
            self.print(cells.join("  ").trim_end());
            if number == 0 {
                self.print(
                    &widths
                        .iter()
                        .map(|width| "-".repeat(*width))
                        .collect::<Vec<_>>()
                        .join("  "),
                );
            }
        }
        let failed = self.rows.iter().filter(|row| !row.passed).count();
        self.print("");
        self.explain_slow_times();
        match failed {
            0 => self.print(&format!("All {} checks passed.", self.rows.len())),
            _ => self.print(&format!("{failed} of {} checks FAILED.", self.rows.len())),
        }
    }

    fn explain_slow_times(&self) {
        let measurements = self.rows.iter().filter_map(|row| row.measurement);
        let slow = measurements.filter(Measurement::is_slow).count();
        if slow == 0 {
            return;
        }

        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        self.print(&match load_average() {
            Some(load) if load > processors as f64 => format!(
                "This machine was too busy for {slow} of the usual times: load {load:.1} on {processors} processors."
            ),
            _ => format!("Slower than usual: {slow} of the times. `make bench` measures them precisely."),
        });
    }
}

/// Returns the host's load in the last minute, which is about as long as the demo runs.
fn load_average() -> Option<f64> {
    let text = std::fs::read_to_string("/proc/loadavg").ok()?;
    text.split(' ').next()?.parse().ok()
}

fn verdict(passed: bool) -> &'static str {
    if passed { "PASS" } else { "FAIL" }
}

/// Formats a duration in seconds, with millisecond precision below 10 s.
pub fn seconds(duration: Duration) -> String {
    match duration.as_secs_f64() {
        0.0 => "0 s".to_owned(),
        short if short < 10.0 => format!("{short:.3} s"),
        long => format!("{long:.1} s"),
    }
}
