//! The demo steps in which only Apache fails. It is restarted in place, without a failover.

use super::WAIT_TIMEOUT;
use super::report::DemoReport;
use crate::{LabPair, LabProcessInfo, signal};
use anyhow::{Result, bail};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// The outage limit for a crash, which the kernel reports immediately. It leaves a wide margin for
/// a busy host.
const CRASH_LIMIT: Duration = Duration::from_millis(500);
/// The outage limit for a hang: a 10 s check interval, two 5 s check timeouts, and 3 s for Apache
/// to exit before it is killed.
const HANG_LIMIT: Duration = Duration::from_secs(24);

/// Kills Apache and measures its restart.
pub fn killed(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let from = Instant::now();
    signal(
        &pair.alpha.node.pids(LabProcessInfo::is_apache)?,
        Signal::KILL,
    );
    report_restart(
        pair,
        report,
        from,
        "Apache killed, restarted in place",
        CRASH_LIMIT,
    )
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
    report_restart(
        pair,
        report,
        from,
        "Apache frozen, restarted in place",
        HANG_LIMIT,
    )?;
    let status = pair.alpha.node.run(&["systole", "status", "--verbose"])?;
    report.quote(&status.out);
    report.checked(
        "status --verbose names the failed health check",
        status.out.contains("http://192.168.1.236:80/"),
    );
    Ok(())
}

/// Waits until the home node serves again, and reports the outage. Fails if the standby served in
/// between.
fn report_restart(
    pair: &LabPair,
    report: &mut DemoReport,
    from: Instant,
    what: &str,
    bound: Duration,
) -> Result<()> {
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
    let outage = pair.outage_since(from, pair.alpha.apache_spans()?);
    report.measured(what, outage, pair.split_brain_since(from)?, bound);
    Ok(())
}
