//! Measures what many groups of one address cost. The results are only printed, not asserted. Set
//! `SYSTOLE_PROGRAM` to the path of an optimised build.

use crate::pair::{TestNode, pair_with};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use systole_lab::TestPermit;

const HA_CF: &str = "#@ profile default\nbcast eth0\nauto_failback off\nnode alpha beta\n";
const IDLE_TIME: Duration = Duration::from_secs(10);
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

fn measure(groups: usize) {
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

    let cut = pair.alpha.power_cut();
    pair.wait("the failover", |pair| Ok(addresses(&pair.beta) == groups));
    println!(
        "{groups} groups, power cut to the last address: {:.2?}",
        Instant::now() - cut
    );

    pair.idle(IDLE_TIME).unwrap();
    let hangs = pair.logs().matches("did not answer for").count();
    let lost = groups - addresses(&pair.beta);
    println!("{groups} groups: {hangs} hung hands processes, {lost} addresses lost afterwards");
}

#[test]
#[ignore = "make bench-lab"]
fn idle_cost_and_failover_of_many_groups() {
    let _alone = TestPermit::alone();
    let counts = std::env::var("GROUP_COUNTS").unwrap_or_else(|_| "100 1000".to_owned());
    for count in counts.split(' ') {
        measure(count.parse().unwrap());
    }
}
