//! Measures the simulator's speed on an idle pair with a heartbeat every 200 ms.

use systole_sim::clock::MS;
use systole_sim::network::SimLinkKind;
use systole_sim::oracle::InvariantViolation;
use systole_sim::plan::{ClusterPlan, groups_of, timing_of};
use systole_sim::run::play;
use systole_sim::script::{ScriptEnding, SimAction, SimScript, TimedAction};
use systole_types::{Failback, LinkName, NodeName};

/// The simulated duration of one measurement.
const SPAN_MS: u64 = 6 * 3_600_000;

/// Returns simulated seconds per CPU second, for a pair with two LANs, or with a LAN and a serial
/// link.
///
/// # Errors
/// The idle pair violated an invariant.
pub fn quiet(serial: bool) -> Result<f64, InvariantViolation> {
    let names: Vec<NodeName> = ["ada", "bob"]
        .iter()
        .filter_map(|n| NodeName::new(n).ok())
        .collect();
    let second = if serial {
        (
            LinkName("/dev/ttyS0".into()),
            SimLinkKind::Serial { baud: 115_200 },
        )
    } else {
        (LinkName("eth1".into()), SimLinkKind::Lan)
    };
    let links = vec![(LinkName("eth0".into()), SimLinkKind::Lan), second];
    let timing = timing_of([200, 600, 1000, 5000]);
    let plan = ClusterPlan::uniform(&names, links, timing, Failback::On, &groups_of(&names, 1));
    let actions = (0..2)
        .map(|node| TimedAction {
            at_ms: 0,
            action: SimAction::Boot { node },
        })
        .collect();
    let script = SimScript {
        plan,
        seed: 1,
        actions,
        ending: ScriptEnding::After { ms: SPAN_MS },
    };
    let before = processor_ns();
    let report = play(&script, false);
    let taken = processor_ns().saturating_sub(before);
    report
        .violation
        .map_or(Ok((SPAN_MS * MS) as f64 / taken as f64), Err)
}

/// Returns the CPU time of this thread, which other load hardly affects.
fn processor_ns() -> u64 {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    schedstat
        .split(' ')
        .next()
        .and_then(|ns| ns.parse().ok())
        .unwrap_or(0)
}
