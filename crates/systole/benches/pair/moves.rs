//! Measures the outage of a power failure, an unplugged cable, a switchover and a clean stop, with
//! the tutorial's timers.

use crate::figures::{Figure, FigureTarget, FigureUnit, Figures};
use crate::room::{BenchmarkPair, TUTORIAL, WEB};
use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use systole_lab::{PairSide, StopSignal};

/// A node that has just started waits two heartbeat intervals before it takes anything over.
const SETTLED: Duration = Duration::from_secs(4);

/// Makes the group leave the active node, and returns the time just before.
type MoveTrigger = fn(&mut BenchmarkPair, PairSide) -> Result<Instant>;
/// Restores the pair after a run.
type RepairAction = fn(&mut BenchmarkPair, PairSide) -> Result<()>;

struct MoveTrial {
    what: &'static str,
    bar: FigureTarget,
    runs: usize,
    cause: MoveTrigger,
    repair: RepairAction,
    method: &'static str,
}

const TRIALS: [MoveTrial; 4] = [
    MoveTrial {
        what: "Power failure, tutorial profile",
        bar: FigureTarget::Each(0.5),
        runs: 5,
        cause: |pair, active_node| {
            pair.idle(SETTLED)?;
            pair.at_mut(active_node).node.power_cut()
        },
        repair: |pair, active_node| {
            pair.at_mut(active_node).node.power_on()?;
            pair.start(active_node)
        },
        method: "keepalive 2, deadtime 10, bcast and serial. Outage: from the old node's last response to the new \
             node's first, with a request every 5 ms. The serial link signals the power failure; both nodes had \
             run for 4 s.",
    },
    MoveTrial {
        what: "Network cable unplugged, serial link up",
        bar: FigureTarget::Median(0.2),
        runs: 11,
        cause: |pair, active_node| pair.at_mut(active_node).node.unplug(),
        repair: |pair, active_node| pair.at_mut(active_node).node.plug().map(drop),
        method: "Measured like the power failure; the switch port goes down.",
    },
    MoveTrial {
        what: "Switchover, cold Apache",
        bar: FigureTarget::Median(0.10),
        runs: 11,
        cause: |pair, active_node| {
            let at = Instant::now();
            pair.standby(active_node)?;
            Ok(at)
        },
        repair: |_, _| Ok(()),
        method: "Measured like the power failure; `systole standby` on the active node.",
    },
    MoveTrial {
        what: "Clean stop of the active node, cold Apache",
        bar: FigureTarget::Median(0.5),
        runs: 11,
        cause: |pair, active_node| {
            let at = Instant::now();
            pair.at(active_node).alive()?.signal(Signal::TERM)?;
            Ok(at)
        },
        repair: |pair, active_node| {
            let ended = pair
                .at_mut(active_node)
                .daemon
                .take()
                .context("no daemon was started")?
                .wait(Duration::from_secs(60))?;
            if !ended.is_some_and(|status| status.success()) {
                bail!(
                    "the daemon on {} did not exit cleanly: {ended:?}",
                    active_node.name()
                );
            }
            pair.start(active_node)
        },
        method: "Measured like the power failure; SIGTERM to the active node's daemon.",
    },
];

pub fn measure(stop: &StopSignal, figures: &mut Figures) -> Result<()> {
    let mut pair = BenchmarkPair::up(stop, TUTORIAL, WEB, true)?;
    for trial in TRIALS {
        let mut values = Vec::new();
        for number in 1..=trial.runs {
            values.push(
                run(&mut pair, &trial).with_context(|| format!("{}, run {number}", trial.what))?,
            );
        }
        let MoveTrial {
            what, bar, method, ..
        } = trial;
        figures.add(Figure {
            what: what.into(),
            bar,
            unit: FigureUnit::Seconds,
            values,
            method: method.into(),
        });
    }
    Ok(())
}

/// Moves the group once, and returns the outage in seconds.
fn run(pair: &mut BenchmarkPair, trial: &MoveTrial) -> Result<f64> {
    let active_node = pair.settled()?;
    let from = (trial.cause)(pair, active_node)?;
    pair.first_page(active_node.other().name(), from)?;
    let taken = pair
        .prober
        .query(|seen| seen.moved(from, active_node.other().name()));
    let outage = taken.context("the move was not seen")?;
    (trial.repair)(pair, active_node)?;
    if pair.settled()? == active_node {
        bail!("the group went back by itself");
    }
    Ok(outage.as_secs_f64())
}
