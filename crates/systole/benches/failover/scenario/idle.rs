//! Measures a product's idle processor time, memory and network traffic, without Apache.

use super::{Measurements, ObservationLength};
use crate::comparison::room::ProductPair;
use anyhow::{Context, Result};
use std::time::{Duration, Instant};
use systole_lab::PairSide;

/// The clock tick in which /proc reports the processor time of exited children.
const TICK_NS: u64 = 10_000_000;
/// A pair is not idle at once: Systole watches it more closely for a minute after a start.
const SETTLING: Duration = Duration::from_secs(70);
/// Long enough to include the checks that run once a minute.
const SPAN: Duration = Duration::from_secs(60);
/// The duration of one run.
pub const SECONDS: u64 = SETTLING.as_secs() + SPAN.as_secs();

/// Measures the idle processor time, memory and traffic of the active node and of the standby.
pub fn idle(
    fixture: &mut ProductPair,
    active_node: PairSide,
    _form: ObservationLength,
) -> Result<Measurements> {
    let machines = [("", active_node), ("standby_", active_node.other())];
    fixture.rest();
    fixture.pair.idle(SETTLING)?;

    let mut before = Vec::new();
    for (_, who) in machines {
        before.push((busy(&fixture.pids(who)?), sent(fixture, who)?));
    }
    let at = Instant::now();
    fixture.pair.idle(SPAN)?;
    let mut values = Measurements::new();
    for ((prefix, who), (before, [packets, bytes])) in machines.into_iter().zip(before) {
        let pids = fixture.pids(who)?;
        let used = busy(&pids).saturating_sub(before) as f64;
        let seconds = at.elapsed().as_secs_f64();
        values.insert(format!("{prefix}cpu_percent"), used / seconds / 1e9 * 100.0);
        let [more_packets, more_bytes] = sent(fixture, who)?;
        values.insert(
            format!("{prefix}packets_per_s"),
            more_packets.saturating_sub(packets) as f64 / seconds,
        );
        values.insert(
            format!("{prefix}bytes_per_s"),
            more_bytes.saturating_sub(bytes) as f64 / seconds,
        );
        values.insert(format!("{prefix}memory_mib"), memory(&pids)? / 1024.0);
        values.insert(format!("{prefix}processes"), pids.len() as f64);
    }
    // A move means that the pair was not idle, and invalidates the other values.
    values.insert(
        "moves".into(),
        fixture.pair.holders.gained(at, Instant::now())? as f64,
    );
    Ok(values)
}

/// Frames and bytes that the machine has sent on Ethernet.
fn sent(fixture: &mut ProductPair, who: PairSide) -> Result<[u64; 2]> {
    let directory = "/sys/class/net/eth0/statistics";
    let packets = format!("{directory}/tx_packets");
    let bytes = format!("{directory}/tx_bytes");
    let out = fixture
        .pair
        .at_mut(who)
        .node
        .run(&["cat", &packets, &bytes])?
        .ok("cat /sys/class/net")?
        .out;
    let mut numbers = out
        .lines()
        .map(|line| line.trim().parse().context("invalid interface counter"));
    let mut next = || numbers.next().context("missing interface counter")?;
    Ok([next()?, next()?])
}

/// Returns the processor time, in nanoseconds, of all threads and of exited children such as check
/// scripts. The time of threads that have exited is not counted.
fn busy(pids: &[u32]) -> u64 {
    // `cutime` and `cstime` are the 14th and 15th fields after the process name, which may contain
    // any character.
    let children = |pid: &u32| {
        let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let fields = text
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_whitespace();
        fields
            .skip(13)
            .take(2)
            .filter_map(|ticks| ticks.parse::<u64>().ok())
            .sum::<u64>()
    };
    let children = pids.iter().map(children).sum::<u64>() * TICK_NS;
    let of = |path: &std::path::Path| {
        let text = std::fs::read_to_string(path.join("schedstat")).unwrap_or_default();
        text.split(' ')
            .next()
            .and_then(|nanos| nanos.parse::<u64>().ok())
            .unwrap_or(0)
    };
    let threads = |pid: &u32| {
        std::fs::read_dir(format!("/proc/{pid}/task"))
            .into_iter()
            .flatten()
            .flatten()
    };
    children
        + pids
            .iter()
            .flat_map(threads)
            .map(|thread| of(&thread.path()))
            .sum::<u64>()
}

/// Returns the total proportional set size (PSS) of these processes, in KiB.
fn memory(pids: &[u32]) -> Result<f64> {
    let mut total = 0.0;
    for pid in pids {
        let text = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix("Pss:"))
            .context("smaps_rollup has no Pss line")?;
        total += line.trim().trim_end_matches("kB").trim().parse::<f64>()?;
    }
    Ok(total)
}
