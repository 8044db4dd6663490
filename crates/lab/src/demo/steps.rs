//! The demo steps for cables, power and daemons. Each injects a failure, waits for recovery and
//! reports the outage.

use super::decisions::Detection;
use super::measurement::{Measurement, Mistake};
use super::outage::Outage;
use super::report::{DemoReport, seconds};
use super::{DEADTIME, WAIT_TIMEOUT};
use crate::{DaemonNode, LabPair, StatusJson};
use anyhow::{Context, Result};
use rustix::process::Signal;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The longest usual gap without an outage: one request timeout.
pub(super) const USUAL_GAP: Duration = Duration::from_millis(250);
/// The usual time for the first start, measured from when both nodes have received a heartbeat.
const USUAL_STARTUP: Duration = Duration::from_secs(2);
/// The initdead in the tutorial's ha.cf.
const INITDEAD: Duration = Duration::from_secs(60);

/// Sends text over the serial link in both directions.
pub fn serial(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    let home = &pair.alpha.node;
    let standby = &pair.beta.node;
    for (here, there) in [(home, standby), (standby, home)] {
        // Use `exec`, so that killing this process leaves no reader on the port.
        let reader = here.spawn("cat", &["sh", "-c", "exec cat < /dev/ttyS0"])?;
        there
            .sh("echo test > /dev/ttyS0")?
            .ok("echo test > /dev/ttyS0")?;
        let what = format!("serial data from {} on {}", there.name(), here.name());
        let arrived = report.wait(pair.stop(), &what, WAIT_TIMEOUT, || {
            let text = std::fs::read_to_string(reader.log())?;
            Ok(text.ends_with('\n').then_some(text))
        })?;
        if arrived != "test\n" {
            report.quote(&arrived);
        }
        let what = format!("\"test\" from {} reaches {}", there.name(), here.name());
        report.checked(&what, arrived == "test\n");
    }
    Ok(())
}

/// Starts both daemons, and measures the time to the first response.
pub fn start(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    let from = Instant::now();
    pair.alpha.start()?;
    pair.beta.start()?;
    let heard = wait_for_contact(pair, report)?;
    let page = pair.wait_for_response(report, pair.alpha.name(), from)?;
    let after = page.saturating_duration_since(heard);
    report.print(&format!(
        "  The first response came {} after startup, {} after the nodes made contact.",
        seconds(page - from),
        seconds(after)
    ));
    pair.wait_until_home_serves(report)?;
    report.measured(
        "startup, from first contact to first response",
        Measurement {
            outage: Outage::of(&(heard..page), pair.alpha.apache_spans()?),
            usual: USUAL_STARTUP,
            split_brain: pair.split_brain_since(from)?,
            needless: (page - from >= INITDEAD).then_some(Mistake::NeedlessWait("initdead")),
        },
    );
    Ok(())
}

/// Waits until each node has received a heartbeat from the other, and returns the later of the two
/// times.
fn wait_for_contact(pair: &LabPair, report: &DemoReport) -> Result<Instant> {
    let [home, standby] = pair.both();
    let mut heard: [Option<Instant>; 2] = [None, None];
    report.wait(
        pair.stop(),
        "the nodes to exchange heartbeats",
        WAIT_TIMEOUT,
        || {
            home.alive()?;
            standby.alive()?;
            for (slot, member, other) in [(0, home, standby.name()), (1, standby, home.name())] {
                let Some(slot) = heard.get_mut(slot).filter(|slot| slot.is_none()) else {
                    continue;
                };
                *slot = member
                    .last_beat(other)?
                    .and_then(|age| Instant::now().checked_sub(age));
            }
            Ok(match heard {
                [Some(first), Some(second)] => Some(first.max(second)),
                _ => None,
            })
        },
    )
}

/// Checks that only the active node has Apache and the address.
pub fn standby_is_idle(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    report.checked("Apache runs on the active node", pair.alpha.runs_apache()?);
    report.checked(
        "Apache does not run on the standby",
        !pair.beta.runs_apache()?,
    );
    report.checked(
        "only the active node has the service address",
        pair.holders.now()? == [pair.alpha.name()],
    );
    Ok(())
}

/// Checks that the active node serves requests reliably.
pub fn page(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    let from = Instant::now();
    // On a busy host Apache may answer one request too late, and the count then begins again.
    pair.steady(report, pair.alpha.name(), 200)?;
    report.checked(
        "200 requests in a row are served by nico.test.local",
        pair.is_undisturbed_since(from)?,
    );
    Ok(())
}

/// Unplugs and reconnects the active node's network cable.
pub fn cable(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let pulled = pair.alpha.node.unplug()?;
    pair.wait_for_response(report, pair.beta.name(), pulled)?;
    report_failover(
        pair,
        report,
        pulled,
        pair.alpha.apache_spans()?,
        "network cable unplugged, serial link up",
        Detection::Handover,
    )?;

    let plugged = pair.alpha.node.plug()?;
    pair.wait_for_response(report, pair.alpha.name(), plugged)?;
    let gap = pair.gap_of_move(plugged, pair.alpha.name())?;
    pair.wait_until_home_serves(report)?;
    let split_brain = pair.split_brain_since(plugged)?;
    // Measure the reconnection only up to the standby's last response; the gap after it is the
    // failback.
    let plug = pair
        .prober
        .query(|timeline| timeline.longest_gap(plugged, gap.start));
    // The failback removes the address once, and adds it once.
    let address_changes = pair.holders.changes(plugged)?.len();
    report.measured(
        "cable reconnected, service continues",
        Measurement {
            outage: Outage::without_apache(plug.length),
            usual: USUAL_GAP,
            split_brain,
            needless: (address_changes > 2).then_some(Mistake::NeedlessInterruption),
        },
    );

    let outage = Outage::of(&gap, pair.apache_spans()?);
    let detection = pair.alpha.last_detection()?;
    report.measured(
        "failback to the home node (auto_failback on)",
        Measurement::of_move(outage, split_brain, Detection::Handover, detection),
    );
    Ok(())
}

/// Cuts and restores the active node's power, with the serial link connected.
pub fn power(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let what = "the serial link to report the active node's power state";
    report.wait(pair.stop(), what, WAIT_TIMEOUT, || {
        Ok((StatusJson::of(&pair.beta.node)?.power() == Some("on")).then_some(()))
    })?;
    report
        .print("  The serial link's carrier signal drops when the peer loses power, but not when it is busy or hangs.");
    report
        .print("  The standby then checks the peer immediately, instead of waiting for the heartbeat timeout (10 s).");
    let cut = pair.alpha.node.power_cut()?;
    report_failover(
        pair,
        report,
        cut,
        Vec::new(),
        "power failure, with a serial link",
        Detection::Fast,
    )?;

    report.print("  The node that lost power boots and starts its daemon.");
    let on = Instant::now();
    pair.alpha.node.power_on()?;
    pair.alpha.start()?;
    report_failback(pair, report, on, "failback after the reboot")
}

/// Cuts the active node's power with the serial cable unplugged, so that only unanswered pings can
/// reveal the failure before `deadtime`.
pub fn power_without_serial(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    pair.cable.cut();
    pair.steady(report, pair.alpha.name(), 200)?;
    report.wait(
        pair.stop(),
        "the active node to answer the standby's pings",
        WAIT_TIMEOUT,
        || {
            let peer = StatusJson::of(&pair.beta.node)?.node(pair.alpha.name());
            Ok(peer.silence.and_then(|silence| silence.host_probe?.answers))
        },
    )?;
    report.print(
        "  The standby pings the active node five times a second. A running kernel replies even under heavy load.",
    );
    let cut = pair.alpha.node.power_cut()?;
    report_failover(
        pair,
        report,
        cut,
        Vec::new(),
        "power failure, without a serial link",
        Detection::Fast,
    )
}

/// Kills and restarts the active daemon.
pub fn kill(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let daemon = pair.alpha.alive()?;
    let killed = Instant::now();
    daemon.signal(Signal::KILL)?;
    let name = pair.alpha.name();
    report.wait(
        pair.stop(),
        "the node to release the service address and stop Apache",
        WAIT_TIMEOUT,
        || {
            let gone = !pair.holders.now()?.iter().any(|holder| holder == name)
                && !pair.alpha.runs_apache()?;
            Ok(gone.then_some(()))
        },
    )?;
    let cleaned = killed.elapsed();
    report.print(&format!(
        "  The node released the service address and stopped Apache after {}.",
        seconds(cleaned)
    ));
    report.checked(
        "the killed daemon's services stop before the peer's heartbeat timeout",
        cleaned < DEADTIME,
    );
    report_failover(
        pair,
        report,
        killed,
        Vec::new(),
        "daemon killed (deadtime 10 s)",
        Detection::Deadtime,
    )?;

    report.print("  The daemon is restarted.");
    let again = Instant::now();
    pair.alpha.start()?;
    report_failback(pair, report, again, "failback after the daemon restarts")
}

/// Shuts down both daemons, the active node first.
pub fn stop(pair: &mut LabPair, report: &mut DemoReport) -> Result<()> {
    pair.wait_until_home_serves(report)?;
    let signalled_at = Instant::now();
    pair.alpha.alive()?.signal(Signal::TERM)?;
    // This daemon cannot be asked afterwards. Clients are served until Apache begins to stop.
    let stopped_at = report.wait(pair.stop(), "Apache to stop", WAIT_TIMEOUT, || {
        Ok((!pair.alpha.runs_apache()?).then(Instant::now))
    })?;
    report_failover(
        pair,
        report,
        signalled_at,
        vec![signalled_at..stopped_at],
        "clean shutdown, without waiting for deadtime",
        Detection::Handover,
    )?;
    check_clean_exit(&mut pair.alpha, report)?;

    pair.beta.alive()?.signal(Signal::TERM)?;
    check_clean_exit(&mut pair.beta, report)?;
    report.checked(
        "the service address is released on both nodes",
        pair.holders.now()?.is_empty(),
    );
    Ok(())
}

/// Waits for the daemon to exit, and checks that it left no processes.
fn check_clean_exit(member: &mut DaemonNode, report: &mut DemoReport) -> Result<()> {
    let mut daemon = member.daemon.take().context("no daemon to wait for")?;
    let status = daemon.wait(WAIT_TIMEOUT)?;
    let status = status.with_context(|| format!("the daemon on {} did not exit", member.name()))?;
    let init_pid = member.node.pid()?;
    let left = member
        .node
        .processes()?
        .into_iter()
        .filter(|p| p.pid != init_pid && !p.zombie);
    let left: Vec<String> = left.map(|p| p.name).collect();
    if !left.is_empty() || !status.success() {
        report.print(&format!(
            "  The daemon on {} ended with {status}; processes still running: {}",
            member.name(),
            left.join(", ")
        ));
    }
    let what = format!(
        "the daemon on {} exited cleanly, leaving no processes",
        member.name()
    );
    report.checked(&what, left.is_empty() && status.success());
    Ok(())
}

/// Waits until the standby serves, and reports the outage. `apache` are the times in which Apache
/// was stopping on the home node.
pub(super) fn report_failover(
    pair: &LabPair,
    report: &mut DemoReport,
    from: Instant,
    mut apache: Vec<Range<Instant>>,
    what: &str,
    expected: Detection,
) -> Result<()> {
    wait_for_move(pair, report, from, pair.beta.name())?;
    apache.extend(pair.beta.apache_spans()?);
    let outage = pair.outage_since(from, apache);
    let split_brain = pair.split_brain_since(from)?;
    let detection = pair.beta.last_detection()?;
    report.measured(
        what,
        Measurement::of_move(outage, split_brain, expected, detection),
    );
    Ok(())
}

/// Waits until the home node serves again, and reports the outage of that move. On a busy host, a slow
/// response long before it can be the longer gap.
pub(super) fn report_failback(
    pair: &LabPair,
    report: &mut DemoReport,
    from: Instant,
    what: &str,
) -> Result<()> {
    wait_for_move(pair, report, from, pair.alpha.name())?;
    let gap = pair.gap_of_move(from, pair.alpha.name())?;
    let outage = Outage::of(&gap, pair.apache_spans()?);
    let split_brain = pair.split_brain_since(from)?;
    let detection = pair.alpha.last_detection()?;
    report.measured(
        what,
        Measurement::of_move(outage, split_brain, Detection::Handover, detection),
    );

    let longest = pair.outage_since(from, Vec::new()).length;
    if longest > outage.length.max(USUAL_GAP) {
        let length = seconds(longest);
        report.print(&format!(
            "        Apart from the move, the client once waited for {length}."
        ));
    }
    Ok(())
}

/// Waits until `who` serves steadily, and alone.
fn wait_for_move(pair: &LabPair, report: &DemoReport, from: Instant, who: &str) -> Result<()> {
    pair.wait_for_response(report, who, from)?;
    pair.steady(report, who, 100)?;
    pair.wait_for_sole_active_node(report, who)
}
