//! The demo steps in which only Apache fails. It is restarted in place, without a failover.

use super::WAIT_TIMEOUT;
use super::measurement::{Measurement, Mistake};
use super::report::DemoReport;
use crate::{LabPair, LabProcessInfo, signal};
use anyhow::{Result, bail};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// The usual outage for a crash, which the kernel reports immediately.
const USUAL_CRASH: Duration = Duration::from_millis(500);
/// The usual outage for a hang: a 10 s check interval, two 5 s check timeouts, and 3 s for Apache
/// to exit before it is killed.
const USUAL_HANG: Duration = Duration::from_secs(24);
/// The health check that Systole derives from the tutorial's haresources.
const HEALTH_CHECK: &str = "http://192.168.1.236:80/";

/// Kills Apache and measures its restart.
pub fn killed(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let from = Instant::now();
    signal(
        &pair.alpha.node.pids(LabProcessInfo::is_apache)?,
        Signal::KILL,
    );

    let mut restart = measure_restart(pair, report, from, USUAL_CRASH)?;
    if pair
        .alpha
        .command(&["why"])?
        .ok("systole why")?
        .out
        .contains(HEALTH_CHECK)
    {
        restart.needless = Some(Mistake::NeedlessWait("the health check"));
    }
    report.measured("Apache killed, restarted in place", restart);
    Ok(())
}

/// Freezes Apache and measures its restart.
pub fn hung(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let old = pair.alpha.node.pids(LabProcessInfo::is_apache)?;
    let from = Instant::now();
    signal(&old, Signal::STOP);
    report.wait(pair.stop(), "Apache to be restarted", WAIT_TIMEOUT, || {
        let now = pair.alpha.node.pids(LabProcessInfo::is_apache)?;
        Ok((!now.is_empty() && now.iter().all(|pid| !old.contains(pid))).then_some(()))
    })?;
    let restart = measure_restart(pair, report, from, USUAL_HANG)?;
    report.measured("Apache frozen, restarted in place", restart);
    let status = pair.alpha.node.run(&["systole", "status", "--verbose"])?;
    report.quote(&status.out);
    report.checked(
        "status --verbose names the failed health check",
        status.out.contains(HEALTH_CHECK),
    );
    Ok(())
}

/// Waits until the home node serves again, and returns the outage. Fails if the standby served in
/// between.
fn measure_restart(
    pair: &LabPair,
    report: &DemoReport,
    from: Instant,
    usual: Duration,
) -> Result<Measurement> {
    let home = pair.alpha.name();
    let standby = pair.beta.name();
    pair.wait_for_response(report, home, from)?;
    pair.steady(report, home, 100)?;
    pair.wait_for_sole_active_node(report, home)?;
    if pair
        .prober
        .query(|seen| seen.first(from, standby))
        .is_some()
    {
        bail!("unexpected failover to {standby}");
    }
    Ok(Measurement {
        outage: pair.outage_since(from, pair.alpha.apache_spans()?),
        usual,
        split_brain: pair.split_brain_since(from)?,
        needless: None,
    })
}
