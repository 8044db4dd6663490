//! The steps in which Apache itself fails while everything else is well: it is mended where it is, and nothing moves.
//! Not here: failures of machines, cables and daemons (steps.rs).

use super::PATIENCE;
use super::report::Report;
use crate::{Pair, Seen, signal};
use anyhow::{Result, bail};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// By kernel event, and Apache's own start: many times what it takes, for a busy machine.
const AT_ONCE: Duration = Duration::from_millis(500);
/// A page is asked for every 10 s, an answer may take 5 s, and a failed question is repeated once; then Apache has 3 s to
/// end before it is killed.
const HANGS: Duration = Duration::from_secs(24);

pub fn killed(pair: &mut Pair, report: &mut Report) -> Result<()> {
    pair.home(report)?;
    let from = Instant::now();
    signal(&pair.alpha.node.pids(Seen::is_apache)?, Signal::KILL);
    mended(pair, report, from, "all processes of Apache killed, restarted in place", AT_ONCE)
}

pub fn hung(pair: &mut Pair, report: &mut Report) -> Result<()> {
    pair.home(report)?;
    let old = pair.alpha.node.pids(Seen::is_apache)?;
    let from = Instant::now();
    signal(&old, Signal::STOP);
    report.wait(pair.stop(), "another Apache on the master", PATIENCE, || {
        let now = pair.alpha.node.pids(Seen::is_apache)?;
        Ok((!now.is_empty() && now.iter().all(|pid| !old.contains(pid))).then_some(()))
    })?;
    mended(pair, report, from, "Apache hangs (accepts, never answers), restarted in place", HANGS)?;
    let status = pair.alpha.node.run(&["systole", "status"])?;
    report.quote(&status.out);
    report.checked("status says how it failed", status.out.contains("no answer from http://192.168.1.236:80/"));
    Ok(())
}

/// Waits until the master serves again, alone, and reports the outage; the slave must not have served meanwhile.
fn mended(pair: &Pair, report: &mut Report, from: Instant, what: &str, bound: Duration) -> Result<()> {
    let (master, slave) = (pair.alpha.name(), pair.beta.name());
    pair.page_of(report, master, from)?;
    pair.steady(report, master, 100)?;
    pair.only_holder(report, master)?;
    if pair.prober.look(|seen| seen.first(from, slave)).is_some() {
        bail!("{slave} served meanwhile");
    }
    let outage = pair.prober.look(|seen| seen.longest_gap(from, Instant::now())).length;
    report.measured(what, outage, pair.two_since(from)?, bound);
    Ok(())
}
