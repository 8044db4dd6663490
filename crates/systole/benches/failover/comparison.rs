//! `make bench-failover`: the same faults for Systole and for its peers, in one run, from one client's view.
//! Here: what is asked for, and the versions of what is measured. Not here: the order (failover/plan.rs) and the running
//! (failover/workers.rs), products (failover/peer.rs), faults (failover/scenario.rs), tables and plots (failover/report.rs).

use anyhow::{Result, bail};
use std::path::PathBuf;
use std::process::Command;
use systole_lab::Stop;

mod bars;
pub mod peer;
mod plan;
mod plot;
mod report;
mod results;
mod room;
mod scenario;
pub mod setup;
mod workers;

use results::Results;
use setup::Setup;

/// What the command line chose.
#[derive(Debug, Clone)]
pub struct FailoverOptions {
    /// The program under test.
    pub program: PathBuf,
    /// Below a quarter of an hour: few scenarios at the fast profile, one or two runs each.
    pub short: bool,
    /// Products, profiles and scenarios by their words; what is not named of a kind is all of it.
    pub only: Vec<String>,
    /// Runs of each case; by default the plan's.
    pub runs: Option<u32>,
    /// Raw results, one JSON object a line. Runs that stand there are not made again.
    pub results: PathBuf,
    /// The document whose marked section becomes the report, plots beside it; or a new file.
    pub document: PathBuf,
    /// Only the report, from the results that are there.
    pub report_only: bool,
}

/// Runs what the results lack, and writes the report. True when every run could be made.
///
/// # Errors
/// Interrupted, nothing is left to run by these words, a product is not installed, or a file cannot be written.
pub fn failover(options: &FailoverOptions, stop: &Stop) -> Result<bool> {
    let plan = plan::plan(options)?;
    let mut results = Results::open(&options.results)?;
    let mut whole = true;
    if !options.report_only {
        for peer in plan.iter().map(|planned| planned.setup.peer) {
            if let Some(missing) = peer::missing(peer) {
                bail!("{missing}");
            }
        }
        whole = workers::run(options, stop, &plan, &mut results)?;
    }
    report::write(options, &plan, &results)?;
    say(&format!("the report is in {}, raw results are in {}", options.document.display(), options.results.display()));
    Ok(whole)
}

/// Of the packages, as dpkg tells; of ours, its own.
fn version(setup: &Setup) -> String {
    let packages = setup.peer.packages();
    if packages.is_empty() {
        let build = if cfg!(debug_assertions) { "debug" } else { "release" };
        return format!("systole {} ({build} build)", env!("CARGO_PKG_VERSION"));
    }
    let format = "--showformat=${Package} ${Version}, ";
    let done = Command::new("dpkg-query").args(["--show", format]).args(packages).output();
    let text = done.map(|done| String::from_utf8_lossy(&done.stdout).into_owned()).unwrap_or_default();
    text.trim_end_matches(", ").to_owned()
}

fn say(line: &str) {
    eprintln!("failover: {line}");
}
