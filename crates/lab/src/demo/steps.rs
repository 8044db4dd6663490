//! The steps, one function each: do it, wait for what must come, hand the figures to the report.
//! Not here: their order and titles (demo.rs), the files (files.rs).

use super::report::{Report, seconds};
use super::{DEADTIME, PATIENCE};
use crate::{Member, Pair, Status};
use anyhow::{Context, Result};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// A cable that is pulled while another medium is alive, and a move that somebody asked for, need no waiting for a
/// verdict: half a second is Apache's stop and start on a busy machine, many times over.
const SWIFT: Duration = Duration::from_millis(500);
/// Nothing happened: less than the client waits for one page, so what a busy machine alone can cause.
pub(super) const NOTHING: Duration = Duration::from_millis(250);
/// A node that went silent: its deadtime, and the takeover.
pub(super) const SILENT: Duration = DEADTIME.saturating_add(Duration::from_millis(300));
/// A power cut that a cable or the pulse reports: up to 0.7 s of questions, and a cold Apache.
const TOLD: Duration = Duration::from_secs(1);
/// Cold start: from the moment both have heard each other.
const COLD: Duration = Duration::from_secs(2);

pub fn serial(pair: &mut Pair, report: &mut Report) -> Result<()> {
    let (master, slave) = (&pair.alpha.node, &pair.beta.node);
    for (here, there) in [(master, slave), (slave, master)] {
        // exec: this very process reads, and nobody else afterwards.
        let reader = here.spawn("cat", &["sh", "-c", "exec cat < /dev/ttyS0"])?;
        there.sh("echo test > /dev/ttyS0")?.ok("echo test > /dev/ttyS0")?;
        let what = format!("the word from {} at {}", there.name(), here.name());
        let arrived = report.wait(pair.stop(), &what, PATIENCE, || {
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

pub fn start(pair: &mut Pair, report: &mut Report) -> Result<()> {
    let from = Instant::now();
    pair.alpha.start()?;
    pair.beta.start()?;
    let heard = both_heard(pair, report)?;
    let page = pair.page_of(report, pair.alpha.name(), from)?;
    let after = page.saturating_duration_since(heard);
    report.say(&format!(
        "  The page came {} after the first start, {} after both had heard each other.",
        seconds(page - from),
        seconds(after)
    ));
    pair.home(report)?;
    report.measured("start to page, from hearing each other", after, pair.two_since(from)?, COLD);
    Ok(())
}

/// The moment at which the later of the two had heard the other.
fn both_heard(pair: &Pair, report: &Report) -> Result<Instant> {
    let [master, slave] = pair.both();
    let mut heard: [Option<Instant>; 2] = [None, None];
    report.wait(pair.stop(), "both nodes to hear each other", PATIENCE, || {
        master.alive()?;
        slave.alive()?;
        for (slot, member, other) in [(0, master, slave.name()), (1, slave, master.name())] {
            let Some(slot) = heard.get_mut(slot).filter(|slot| slot.is_none()) else { continue };
            *slot = member.last_beat(other)?.and_then(|age| Instant::now().checked_sub(age));
        }
        Ok(match heard {
            [Some(first), Some(second)] => Some(first.max(second)),
            _ => None,
        })
    })
}

pub fn absent(pair: &mut Pair, report: &mut Report) -> Result<()> {
    report.checked("Apache runs on the master", pair.alpha.runs_apache()?);
    report.checked("Apache does not run on the slave", !pair.beta.runs_apache()?);
    report.checked("the address is on the master alone", pair.holders.now()? == [pair.alpha.name()]);
    Ok(())
}

pub fn page(pair: &mut Pair, report: &mut Report) -> Result<()> {
    let from = Instant::now();
    pair.steady(report, pair.alpha.name(), 200)?;
    let failed = pair.prober.look(|seen| seen.failed(from, Instant::now()));
    report.checked("200 requests in a row show nico.test.local", failed == 0);
    Ok(())
}

pub fn cable(pair: &mut Pair, report: &mut Report) -> Result<()> {
    pair.home(report)?;
    let pulled = pair.alpha.node.unplug()?;
    to_slave(pair, report, pulled, "RJ45 of the master pulled, serial alive", SWIFT)?;

    let plugged = pair.alpha.node.plug()?;
    let back = pair.page_of(report, pair.alpha.name(), plugged)?;
    let gap = pair.moved(plugged, pair.alpha.name())?;
    pair.home(report)?;
    let two = pair.two_since(plugged)?;
    // Up to the last page of the slave this is about the plug alone; what follows is the way home.
    let plug = pair.prober.look(|seen| seen.longest_gap(plugged, back.checked_sub(gap).unwrap_or(plugged)));
    report.measured("plugged back: the slave serves on", plug.length, two, NOTHING);
    report.measured("failback to the master (auto_failback on)", gap, two, SWIFT);
    Ok(())
}

pub fn power(pair: &mut Pair, report: &mut Report) -> Result<()> {
    pair.home(report)?;
    let what = "the null-modem to report the power of the master";
    report
        .wait(pair.stop(), what, PATIENCE, || Ok((Status::of(&pair.beta.node)?.power() == Some("on")).then_some(())))?;
    report.say(
        "  The null-modem has a signal that falls with the power of the master, and stays while it is busy or hangs.",
    );
    report.say("  So the slave asks at once whether anything of it answers, and does not wait for deadtime (10 s).");
    let cut = pair.alpha.node.power_cut()?;
    to_slave(pair, report, cut, "power cut of the master, told by the null-modem", TOLD)?;

    report.say("  The master is switched on again and starts its daemon.");
    let on = Instant::now();
    pair.alpha.node.power_on()?;
    pair.alpha.start()?;
    to_master(pair, report, on, "return of the master with failback")
}

pub fn pulse(pair: &mut Pair, report: &mut Report) -> Result<()> {
    pair.home(report)?;
    pair.cable.cut();
    pair.steady(report, pair.alpha.name(), 200)?;
    let line = report.wait(pair.stop(), "the slave to take the pulse of the master", PATIENCE, || {
        let status = pair.beta.node.run(&["systole", "status"])?.out;
        Ok(status.lines().find(|line| line.contains("pulse by")).map(|line| line.trim().to_owned()))
    })?;
    report.say("  The slave pings the master five times a second. A kernel answers however busy its programs are:");
    report.quote(&line);
    let cut = pair.alpha.node.power_cut()?;
    to_slave(pair, report, cut, "power cut of the master, no null-modem", TOLD)
}

pub fn kill(pair: &mut Pair, report: &mut Report) -> Result<()> {
    pair.home(report)?;
    let daemon = pair.alpha.alive()?;
    let killed = Instant::now();
    daemon.signal(Signal::KILL)?;
    let name = pair.alpha.name();
    report.wait(pair.stop(), "the master to let go of address and Apache", PATIENCE, || {
        let gone = !pair.holders.now()?.iter().any(|holder| holder == name) && !pair.alpha.runs_apache()?;
        Ok(gone.then_some(()))
    })?;
    let cleaned = killed.elapsed();
    report.say(&format!("  Address and Apache were gone from the master after {}.", seconds(cleaned)));
    report.checked("what the killed daemon ran is gone from the master before the peer may act", cleaned < DEADTIME);
    to_slave(pair, report, killed, "daemon of the master killed (deadtime 10 s)", SILENT)?;

    report.say("  The daemon of the master is started again.");
    let again = Instant::now();
    pair.alpha.start()?;
    to_master(pair, report, again, "return of the daemon with failback")
}

pub fn stop(pair: &mut Pair, report: &mut Report) -> Result<()> {
    pair.home(report)?;
    let asked = Instant::now();
    pair.alpha.alive()?.signal(Signal::TERM)?;
    to_slave(pair, report, asked, "clean stop of the master, no waiting for deadtime", SWIFT)?;
    ended(&mut pair.alpha, report)?;

    pair.beta.alive()?.signal(Signal::TERM)?;
    ended(&mut pair.beta, report)?;
    report.checked("nobody holds the address any more", pair.holders.now()?.is_empty());
    let same = replays(&pair.alpha, report)? & replays(&pair.beta, report)?;
    report.checked("the recordings of both nodes replay to the same decisions", same);
    Ok(())
}

/// Plays every recording of a node again. False when there is none, or one decides otherwise.
fn replays(member: &Member, report: &Report) -> Result<bool> {
    const DIRECTORY: &str = "/var/lib/heartbeat/recordings";
    let found = std::fs::read_dir(member.node.disk(DIRECTORY)).context("there is no recording")?;
    let mut names = found.map(|entry| Ok(entry?.file_name())).collect::<Result<Vec<_>>>()?;
    names.sort();
    report.say(&format!("  systole replay, on {}:", member.name()));
    let mut same = !names.is_empty();
    for name in names {
        let file = format!("{DIRECTORY}/{}", name.to_string_lossy());
        let played = member.node.run(&["systole", "replay", &file])?;
        report.quote(&format!("{}{}", played.out, played.err));
        same &= played.code() == Some(0);
    }
    Ok(same)
}

/// Waits until it has ended, and looks at what it left.
fn ended(member: &mut Member, report: &mut Report) -> Result<()> {
    let mut daemon = member.daemon.take().context("no daemon to wait for")?;
    let status = daemon.wait(PATIENCE)?;
    let status = status.with_context(|| format!("the daemon on {} did not end", member.name()))?;
    let first = member.node.pid()?;
    let left = member.node.processes()?.into_iter().filter(|p| p.pid != first && !p.zombie);
    let left: Vec<String> = left.map(|p| p.name).collect();
    if !left.is_empty() || !status.success() {
        report.say(&format!("  {} ended with {status}; still running there: {}", member.name(), left.join(", ")));
    }
    let what = format!("the daemon on {} ended well and left no process", member.name());
    report.checked(&what, left.is_empty() && status.success());
    Ok(())
}

pub(super) fn to_slave(pair: &Pair, report: &mut Report, from: Instant, what: &str, bound: Duration) -> Result<()> {
    arrived(pair, report, from, pair.beta.name(), what, bound)
}

pub(super) fn to_master(pair: &Pair, report: &mut Report, from: Instant, what: &str) -> Result<()> {
    arrived(pair, report, from, pair.alpha.name(), what, SWIFT)
}

/// Waits until the page has moved to `who` and stays there, and reports the outage of the move.
fn arrived(pair: &Pair, report: &mut Report, from: Instant, who: &str, what: &str, bound: Duration) -> Result<()> {
    pair.page_of(report, who, from)?;
    pair.steady(report, who, 100)?;
    pair.only_holder(report, who)?;
    let outage = pair.prober.look(|seen| seen.longest_gap(from, Instant::now())).length;
    report.measured(what, outage.max(pair.moved(from, who)?), pair.two_since(from)?, bound);
    Ok(())
}
