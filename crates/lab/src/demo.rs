//! `systole demo`: runs the tutorial's two-node cluster on this host, injects failures and measures
//! each outage. This module defines the order of the steps.

use crate::{LabPair, StopSignal};
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::time::Duration;

mod decisions;
mod files;
mod measurement;
mod outage;
mod output;
mod pair;
mod report;
mod services;
mod silence;
mod steps;

use report::DemoReport;

/// The deadtime in the tutorial's ha.cf.
const DEADTIME: Duration = Duration::from_secs(10);
/// The timeout of the demo's waits. It is long enough for `initdead`, a cold boot and a slow host.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// The command-line options of the demo.
#[derive(Debug, Clone)]
pub struct DemoOptions {
    /// Leave the pair running afterwards, until a signal comes.
    pub keep: bool,
    /// The program under test, usually the current executable.
    pub program: PathBuf,
}

type DemoStep = fn(&mut LabPair, &mut DemoReport) -> Result<()>;

/// The cluster that runs a step. One follows the tutorial from the start; slow, independent steps
/// run in parallel on clusters of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DemoCluster {
    Tutorial,
    Power,
    Kill,
    Hang,
    Stop,
    Filter,
}

/// The steps, in the order in which they are printed.
const STEPS: &[(DemoCluster, &str, DemoStep)] = &[
    (
        DemoCluster::Tutorial,
        "Test the serial link: \"echo test > /dev/ttyS0\" on one node, \"cat < /dev/ttyS0\" on the other",
        steps::serial,
    ),
    (
        DemoCluster::Tutorial,
        "Run `systole check --fix` on an example configuration that contains typical mistakes",
        files::step,
    ),
    (
        DemoCluster::Tutorial,
        "Start Systole on both nodes",
        steps::start,
    ),
    (
        DemoCluster::Tutorial,
        "Check that Apache runs only on the active node",
        steps::standby_is_idle,
    ),
    (
        DemoCluster::Tutorial,
        "Check that the active node serves http://192.168.1.236/",
        steps::page,
    ),
    (
        DemoCluster::Tutorial,
        "Unplug the active node's network cable, then plug it back in",
        steps::cable,
    ),
    (
        DemoCluster::Power,
        "Cut the active node's power, then boot it again",
        steps::power,
    ),
    (
        DemoCluster::Power,
        "Cut the active node's power without a serial link, as on virtual machines",
        steps::power_without_serial,
    ),
    (
        DemoCluster::Kill,
        "Kill the daemon on the active node (kill -9)",
        steps::kill,
    ),
    (
        DemoCluster::Kill,
        "Kill all Apache processes on the active node (kill -9)",
        services::killed,
    ),
    (
        DemoCluster::Hang,
        "Freeze Apache on the active node (kill -STOP)",
        services::hung,
    ),
    (
        DemoCluster::Stop,
        "Freeze the daemon on the active node (kill -STOP), then resume it",
        silence::stopped,
    ),
    (
        DemoCluster::Filter,
        "Block all heartbeats with a firewall rule and unplug the serial link, while both nodes stay up",
        silence::filtered,
    ),
    (
        DemoCluster::Tutorial,
        "Shut down the daemon on the active node cleanly",
        steps::stop,
    ),
];

/// Runs the demo, prints its report and cleans up. Returns whether every step passed.
///
/// # Errors
/// Interrupted, or the two machines could not be set up at all.
pub fn demo(options: &DemoOptions, stop: &StopSignal) -> Result<bool> {
    for (program, package) in [("apache2", "apache2"), ("nft", "nftables")] {
        if !Path::new("/usr/sbin").join(program).exists() {
            bail!(
                "{program} is not installed: run `make demo`, or `apt-get install --no-install-recommends {package}`"
            );
        }
    }
    let mut report = DemoReport::new(stop);
    report.print("Two machines are being created on this host: nico.test.local (active) and dracofeu (standby).");
    report.print(
        "They run in namespaces, joined by a switch and a serial link. A client requests a web page every 10 ms.",
    );
    report.print(
        "Systole's share of an outage is all but the time that Apache needs to stop and start.",
    );
    report.print("A step fails for a split brain, a missing failover or a needless wait for a timer, but not for being slow.");
    report.print("Five more clusters run the slow steps in parallel.");
    let mut pair =
        LabPair::of_tutorial(stop, &options.program).context("cannot set up the demo cluster")?;
    std::thread::scope(|scope| {
        let others = [
            DemoCluster::Power,
            DemoCluster::Kill,
            DemoCluster::Hang,
            DemoCluster::Stop,
            DemoCluster::Filter,
        ]
        .map(|cluster| {
            let mut report = report.parallel();
            scope.spawn(move || {
                run_on_new_cluster(cluster, options, stop, &mut report).map(|()| report)
            })
        });
        let tutorial_result = run_steps(DemoCluster::Tutorial, &mut pair, &mut report);
        for other in others {
            report.add(other.join().unwrap_or_else(|_| {
                bail!("a demo cluster crashed because of a bug in the demo; please report it")
            })?);
        }
        tutorial_result
    })?;
    report.table();
    if options.keep {
        keep(&mut pair, &mut report)?;
    }
    Ok(report.passed())
}

/// Sets up a separate cluster and runs its steps.
fn run_on_new_cluster(
    cluster: DemoCluster,
    options: &DemoOptions,
    stop: &StopSignal,
    report: &mut DemoReport,
) -> Result<()> {
    let mut pair = LabPair::of_tutorial(stop, &options.program)
        .context("cannot set up an additional demo cluster")?;
    run_steps(cluster, &mut pair, report)
}

/// Starts a cluster other than the tutorial's without printing results, because the tutorial's
/// cluster already reports the start-up steps.
fn prepare_cluster(cluster: DemoCluster, pair: &mut LabPair, report: &DemoReport) -> Result<()> {
    if cluster == DemoCluster::Tutorial || pair.alpha.daemon.is_some() {
        return Ok(());
    }
    files::prepare(pair)?;
    steps::start(pair, &mut report.silent())
}

/// Runs one cluster's steps in order, and stops at the first that aborts.
fn run_steps(cluster: DemoCluster, pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    let mut steps = (1..).zip(STEPS).filter(|(_, (at, ..))| *at == cluster);
    while let Some((number, (_, title, step))) = steps.next() {
        report.begin(number, title);
        let result = prepare_cluster(cluster, pair, report).and_then(|()| step(pair, report));
        if let Err(error) = &result {
            pair.stop().check()?;
            report.aborted(error);
        }
        if report.failed(number) {
            pair.print_log_tails(report);
        }
        let skipped: Vec<usize> = if result.is_err() {
            steps.by_ref().map(|(number, _)| number).collect()
        } else {
            vec![]
        };
        if !skipped.is_empty() {
            report.print("The remaining steps on this cluster were skipped, because they depend on this one.");
        }
        report.end(number);
        skipped.into_iter().for_each(|number| report.end(number));
    }
    Ok(())
}

/// Restarts the cluster, prints how to explore it, and waits for a signal.
fn keep(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    report.print("");
    report.print("Restarting the cluster and leaving it running.");
    pair.start_what_is_down()?;
    if let Err(error) = pair.wait_until_home_serves(report) {
        pair.stop().check()?;
        report.print(&format!("The cluster did not start: {error:#}"));
    }
    for line in pair.instructions() {
        report.print(&line);
    }
    pair.stop().wait();
    report.print("Cleaning up.");
    Ok(())
}
