//! Measures what many groups of one address cost. The results are only printed, not asserted. Set
//! `SYSTOLE_PROGRAM` to the path of an optimised build.

use crate::pair::{TestNode, TestPair, pair_with};
use std::path::PathBuf;
use std::time::Duration;
use systole_lab::TestPermit;

const HA_CF: &str = "#@ profile default\nbcast eth0\nauto_failback off\nnode alpha beta\n";
const IDLE_TIME: Duration = Duration::from_secs(10);
/// Long enough for the standby to find a neighbour, without which it waits for `deadtime`.
const SETTLING_TIME: Duration = Duration::from_secs(4);
/// The heartbeat interval of the profile in `HA_CF`.
const KEEPALIVE: Duration = Duration::from_millis(200);
const FAILOVERS: u32 = 9;
/// The clock ticks per second in /proc.
const TICKS: f64 = 100.0;

fn haresources(groups: usize) -> String {
    let mut lines = String::new();
    for group in 0..groups {
        let (high, low) = (group / 250, group % 250 + 1);
        lines.push_str(&format!("alpha 10.9.{high}.{low}/16/eth0\n"));
    }
    lines
}

fn addresses(node: &TestNode) -> usize {
    let listed = node.sh("ip -4 -oneline address show to 10.9.0.0/16");
    listed.lines().count()
}

/// Returns the processor time of the heart and the hands process, in seconds.
fn processor_time(node: &TestNode) -> [f64; 2] {
    let fields = |pid: u32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
        let (_, rest) = stat.rsplit_once(") ").unwrap();
        let all = rest.split(' ').map(|field| field.parse().unwrap_or(0));
        all.collect::<Vec<u32>>()
    };
    let (parent, user, system) = (1, 11, 12);

    let hands = fields(node.hands()[0]);
    [fields(hands[parent]), hands].map(|stat| f64::from(stat[user] + stat[system]) / TICKS)
}

/// Starts a pair, and waits until alpha has all addresses.
fn running_pair(groups: usize) -> TestPair {
    let mut pair = pair_with(HA_CF);
    pair.write("haresources", &haresources(groups), 0o644);
    if let Some(program) = std::env::var_os("SYSTOLE_PROGRAM").map(PathBuf::from) {
        let daemon = program.with_file_name("systoled");
        for node in pair.both() {
            crate::upgrade::install_with_daemon(node, &program, &daemon);
        }
    }
    pair.alpha.start();
    pair.beta.start();
    pair.wait("all addresses", |pair| Ok(addresses(&pair.alpha) == groups));
    pair
}

/// Returns the time from a power cut until beta has the last address.
fn fail_over(pair: &mut TestPair, groups: usize) -> Duration {
    let cut = pair.alpha.power_cut();
    pair.wait("the failover", |pair| Ok(addresses(&pair.beta) == groups));
    cut.elapsed()
}

fn measure(groups: usize) {
    let mut pair = running_pair(groups);
    pair.idle(IDLE_TIME).unwrap();

    let before = pair.both().map(processor_time);
    pair.idle(IDLE_TIME).unwrap();
    for (node, before) in pair.both().into_iter().zip(before) {
        let after = processor_time(node);
        let [heart, hands] =
            [0, 1].map(|it| (after[it] - before[it]) / IDLE_TIME.as_secs_f64() * 100.0);
        println!(
            "{groups} groups, idle {}: heart {heart:.1} %, hands {hands:.1} % of a core",
            node.name()
        );
    }

    let took = fail_over(&mut pair, groups);
    println!("{groups} groups, power cut to the last address: {took:.2?}");

    pair.idle(IDLE_TIME).unwrap();
    let hangs = pair.logs().matches("did not answer for").count();
    let lost = groups - addresses(&pair.beta);
    println!("{groups} groups: {hangs} hung hands processes, {lost} addresses lost afterwards");
}

fn group_counts() -> Vec<usize> {
    let counts = std::env::var("GROUP_COUNTS").unwrap_or_else(|_| "100 1000".to_owned());
    counts.split(' ').map(|it| it.parse().unwrap()).collect()
}

#[test]
#[ignore = "make bench-lab"]
fn idle_cost_and_failover_of_many_groups() {
    let _alone = TestPermit::alone();
    group_counts().into_iter().for_each(measure);
}

/// One failover is too imprecise to compare two builds, because the cut can fall anywhere between
/// two heartbeats. So this spreads the cuts evenly over that interval.
#[test]
#[ignore = "make bench-lab"]
fn repeated_failover_of_groups() {
    let _alone = TestPermit::alone();
    for groups in group_counts() {
        let mut times = Vec::new();
        for trial in 0..FAILOVERS {
            let mut pair = running_pair(groups);
            let offset = KEEPALIVE * trial / FAILOVERS;
            pair.idle(SETTLING_TIME + offset).unwrap();
            times.push(fail_over(&mut pair, groups));
        }
        times.sort();
        let median = times[times.len() / 2];
        println!(
            "{groups} groups, power cut to the last address: median {median:.2?} of {times:.0?}"
        );
    }
}
