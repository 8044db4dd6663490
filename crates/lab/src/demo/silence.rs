//! The demo steps in which heartbeats stop while the node stays up: a frozen daemon, and a
//! firewall.

use super::decisions::Detection;
use super::measurement::{Measurement, Mistake};
use super::report::DemoReport;
use super::steps::{USUAL_GAP, report_failback, report_failover};
use super::{DEADTIME, WAIT_TIMEOUT};
use crate::status::ElsewhereJson;
use crate::{LabPair, StatusJson};
use anyhow::Result;
use rustix::process::Signal;
use std::time::Instant;

/// A mistaken firewall rule that drops heartbeats, but not HTTP or ARP.
const FILTER: &str = "nft 'add table ip wrong; add chain ip wrong in { type filter hook input priority 0; }; \
                      add rule ip wrong in udp dport 694 drop'";
const NO_FILTER: &str = "nft delete table ip wrong";

/// Freezes and resumes the active daemon, measuring failover and failback.
pub fn stopped(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let daemon = pair.alpha.alive()?;
    let from = Instant::now();
    daemon.signal(Signal::STOP)?;
    report.print(
        "  The frozen daemon stops renewing the service address, so the kernel removes it before the standby \
         takes over.",
    );
    report_failover(
        pair,
        report,
        from,
        Vec::new(),
        "daemon frozen (deadtime 10 s)",
        Detection::Deadtime,
    )?;

    report.print("  The daemon resumes, and finds that it has lost the service address.");
    let awake = Instant::now();
    pair.alpha.alive()?.signal(Signal::CONT)?;
    report_failback(pair, report, awake, "failback after the daemon resumes")
}

/// Blocks all heartbeats, and checks that no failover happens.
pub fn filtered(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let from = Instant::now();
    pair.cable.cut();
    for member in pair.both() {
        member.node.sh(FILTER)?.ok("nft")?;
    }
    report.wait(
        pair.stop(),
        "the standby to detect that the service is still up",
        WAIT_TIMEOUT,
        || {
            let elsewhere = StatusJson::of(&pair.beta.node)?.group().elsewhere;
            Ok(matches!(
                elsewhere,
                Some(ElsewhereJson::Answers { serves: Some(true) })
            )
            .then_some(()))
        },
    )?;
    report.print("  systole status, on the standby:");
    report.quote(&pair.beta.command(&["status"])?.out);
    // Wait another deadtime, to show that no late failover follows.
    let until = Instant::now() + DEADTIME;
    report.wait(
        pair.stop(),
        "another heartbeat timeout to pass",
        WAIT_TIMEOUT,
        || Ok((Instant::now() >= until).then_some(())),
    )?;
    report.checked(
        "no failover while the service address still responds",
        pair.holders.now()? == [pair.alpha.name()],
    );

    pair.cable.restore();
    for member in pair.both() {
        member.node.sh(NO_FILTER)?.ok("nft")?;
    }
    report.wait(pair.stop(), "heartbeats to resume", WAIT_TIMEOUT, || {
        let fresh = |age: Option<std::time::Duration>| age.is_some_and(|age| age < DEADTIME);
        let standby = fresh(pair.beta.last_beat(pair.alpha.name())?);
        Ok((standby && fresh(pair.alpha.last_beat(pair.beta.name())?)).then_some(()))
    })?;
    pair.wait_until_home_serves(report)?;
    let is_disturbed = !pair.is_undisturbed_since(from)?;
    report.measured(
        "all heartbeats blocked, both nodes up",
        Measurement {
            outage: pair.outage_since(from, Vec::new()),
            usual: USUAL_GAP,
            split_brain: pair.split_brain_since(from)?,
            needless: is_disturbed.then_some(Mistake::NeedlessInterruption),
        },
    );
    Ok(())
}
