//! The table of scenarios, their requirements, and the measurements that they share. Each scenario
//! works for every product.

use super::room::ProductPair;
use super::setup::{PairSetup, ProductKind, TimerProfile};
use anyhow::Result;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use systole_lab::PairSide;

mod faults;
mod flood;
mod healing;
pub mod idle;
mod loss;
mod many;

/// The measurements of one run, by name. A name ends with its unit, as in `outage_s`.
pub type Measurements = BTreeMap<String, f64>;

/// Selects how long a scenario observes the nodes: briefly for the short comparison, or longer for
/// the full one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObservationLength {
    Short,
    Whole,
}

/// Injects a fault on the active node, waits for the outcome, and measures it.
type ScenarioAction = fn(&mut ProductPair, PairSide, ObservationLength) -> Result<Measurements>;

/// The work that may run in parallel with a scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Parallelism {
    /// Nothing may run in parallel, because the scenario measures milliseconds or processor time.
    Alone,
    /// Other idle pairs may run in parallel. They hardly disturb each other, and meet the same host.
    Idle,
    /// The other products may be measured in parallel, because the scenario mostly waits and
    /// measures counts or seconds.
    Others,
    /// One such scenario may run per core, because the product keeps a core busy for minutes by
    /// running a script for each address.
    Scripts,
}

/// A benchmark scenario: a fault to inject, the set-up that it needs, and how it is reported.
#[derive(Debug, Clone, Copy)]
pub struct BenchmarkScenario {
    /// The name on the command line and in the results.
    pub name: &'static str,
    /// The label in the report.
    pub title: &'static str,
    /// The value that the plot shows.
    pub shown: &'static str,
    pub act: ScenarioAction,
    parallelism: Parallelism,
    needs: ScenarioNeeds,
    /// The estimated duration of one run.
    seconds: u64,
    /// The extra seconds that a run takes with the slow timers of the `tutorial` profile.
    tutorial_seconds: u64,
}

/// The set-up that a scenario requires.
#[derive(Debug, Clone, Copy)]
struct ScenarioNeeds {
    no_serial: bool,
    /// Applies only to products that support a serial link.
    two_media: bool,
    failback: bool,
    ping: bool,
    /// The nodes start with a week of recorded heartbeat statistics. Only Systole uses them, and
    /// not with the `fast` profile.
    quiet_week: bool,
    more_addresses: usize,
    fastest: bool,
    /// Applies only to Systole.
    ours: bool,
    /// The scenario tests only the daemon, so it skips the Systole variant that keeps Apache
    /// running on both nodes.
    daemon_alone: bool,
    /// The slowest profile to run. Slower ones would give the same result.
    from: TimerProfile,
}

const PLAIN: ScenarioNeeds = ScenarioNeeds {
    no_serial: false,
    two_media: false,
    failback: false,
    ping: false,
    quiet_week: false,
    more_addresses: 0,
    fastest: false,
    ours: false,
    daemon_alone: false,
    from: TimerProfile::Tutorial,
};
const DAEMON: ScenarioNeeds = ScenarioNeeds {
    daemon_alone: true,
    ..PLAIN
};
const ETHERNET: ScenarioNeeds = ScenarioNeeds {
    no_serial: true,
    two_media: true,
    ..DAEMON
};
/// Runs every product without a serial link, which would mask the fault.
const ONE_LINK: ScenarioNeeds = ScenarioNeeds {
    no_serial: true,
    ..DAEMON
};
const SERIAL: ScenarioNeeds = ScenarioNeeds {
    two_media: true,
    ..DAEMON
};
const PING: ScenarioNeeds = ScenarioNeeds {
    ping: true,
    from: TimerProfile::Default,
    ..SERIAL
};
const WEEK: ScenarioNeeds = ScenarioNeeds {
    quiet_week: true,
    ..SERIAL
};
const NO_BEATS: ScenarioNeeds = ScenarioNeeds {
    from: TimerProfile::Default,
    ..PLAIN
};
/// Apache is monitored in the same way whether it runs on one node or on both (`warm=yes`), so only
/// the first variant is measured.
const SERVICE: ScenarioNeeds = ScenarioNeeds {
    daemon_alone: true,
    ..NO_BEATS
};
const HOME: ScenarioNeeds = ScenarioNeeds {
    failback: true,
    from: TimerProfile::Fast,
    ..PLAIN
};
/// Skips the profiles slower than the default, because a pair that is stable with the default
/// timers is also stable with slower ones.
const BUSY: ScenarioNeeds = ScenarioNeeds {
    from: TimerProfile::Default,
    ..DAEMON
};

const FAST: ScenarioNeeds = ScenarioNeeds {
    from: TimerProfile::Fast,
    ..DAEMON
};
const FASTEST: ScenarioNeeds = ScenarioNeeds {
    fastest: true,
    ours: true,
    from: TimerProfile::Fast,
    ..PLAIN
};

const fn crowd(more_addresses: usize) -> ScenarioNeeds {
    ScenarioNeeds {
        more_addresses,
        from: TimerProfile::Fast,
        ..PLAIN
    }
}

type ScenarioLabels = (&'static str, &'static str, &'static str);

/// Defines a scenario that runs alone, because it measures milliseconds or processor time.
const fn timed(
    (word, title, shown): ScenarioLabels,
    act: ScenarioAction,
    needs: ScenarioNeeds,
    seconds: u64,
) -> BenchmarkScenario {
    BenchmarkScenario {
        name: word,
        title,
        shown,
        act,
        parallelism: Parallelism::Alone,
        needs,
        seconds,
        tutorial_seconds: 10,
    }
}

/// Defines a scenario that mostly waits, and runs for all products in parallel.
const fn watched(
    (word, title, shown): ScenarioLabels,
    act: ScenarioAction,
    needs: ScenarioNeeds,
    seconds: u64,
) -> BenchmarkScenario {
    BenchmarkScenario {
        name: word,
        title,
        shown,
        act,
        parallelism: Parallelism::Others,
        needs,
        seconds,
        tutorial_seconds: 10,
    }
}

/// Defines a packet loss scenario, which counts how often the service moves during `loss::span`. It
/// runs for all products in parallel.
const fn lossy(
    word: &'static str,
    title: &'static str,
    act: ScenarioAction,
    needs: ScenarioNeeds,
) -> BenchmarkScenario {
    BenchmarkScenario {
        tutorial_seconds: 60,
        ..watched((word, title, "moves"), act, needs, 65)
    }
}

/// All scenarios, in the order of the report.
pub const ALL: &[BenchmarkScenario] = &[
    timed(
        ("power-cut", "power failure of the active node", "outage_s"),
        faults::power_cut,
        PLAIN,
        5,
    ),
    timed(
        (
            "power-cut-fastest",
            "power failure, profile fastest",
            "outage_s",
        ),
        faults::power_cut,
        FASTEST,
        5,
    ),
    timed(
        ("power-cut-one", "power failure, one link", "outage_s"),
        faults::power_cut,
        ETHERNET,
        5,
    ),
    watched(
        (
            "power-cut-week",
            "power failure after a week without incidents",
            "outage_s",
        ),
        faults::after_a_minute,
        WEEK,
        75,
    ),
    watched(
        (
            "cable",
            "network cable unplugged, then reconnected",
            "outage_s",
        ),
        healing::cable,
        PLAIN,
        40,
    ),
    watched(
        ("cable-one", "network cable unplugged, one link", "outage_s"),
        healing::cable,
        ETHERNET,
        40,
    ),
    watched(
        (
            "silent",
            "switch port drops all traffic, then recovers",
            "outage_s",
        ),
        healing::silent,
        PLAIN,
        40,
    ),
    watched(
        (
            "silent-ping",
            "switch port drops all traffic, with a ping node",
            "outage_s",
        ),
        healing::silent,
        PING,
        40,
    ),
    watched(
        (
            "silent-one",
            "switch port drops all traffic, one link",
            "outage_s",
        ),
        healing::silent,
        ETHERNET,
        40,
    ),
    watched(
        ("daemon-killed", "daemon killed on the active node", "two_s"),
        faults::daemon_killed,
        DAEMON,
        25,
    ),
    watched(
        ("stopped-5", "daemon stalled for 5 s", "two_s"),
        healing::stopped_5,
        DAEMON,
        30,
    ),
    watched(
        ("stopped-15", "daemon stalled for 15 s", "two_s"),
        healing::stopped_15,
        DAEMON,
        40,
    ),
    timed(
        ("service-killed", "all Apache processes killed", "outage_s"),
        faults::service_killed,
        SERVICE,
        10,
    ),
    watched(
        ("service-hung", "all Apache processes stopped", "outage_s"),
        faults::service_hung,
        SERVICE,
        125,
    ),
    timed(
        ("planned", "switchover", "outage_s"),
        faults::planned,
        NO_BEATS,
        4,
    ),
    timed(
        ("failback", "failback after a power failure", "outage_s"),
        faults::failback,
        HOME,
        10,
    ),
    timed(
        (
            "addresses-100",
            "power failure with 100 addresses",
            "cut_to_last_s",
        ),
        many::addresses,
        crowd(99),
        5,
    ),
    timed(
        (
            "addresses-1000",
            "power failure with 1,000 addresses",
            "cut_to_last_s",
        ),
        many::addresses,
        crowd(999),
        7,
    ),
    lossy(
        "loss-20",
        "20 % packet loss between the nodes",
        loss::ethernet_20,
        DAEMON,
    ),
    lossy("loss-30", "30 % packet loss", loss::ethernet_30, DAEMON),
    lossy("loss-50", "50 % packet loss", loss::ethernet_50, DAEMON),
    lossy(
        "loss-20-all",
        "20 % loss on all links",
        loss::all_20,
        SERIAL,
    ),
    lossy(
        "loss-30-all",
        "30 % loss on all links",
        loss::all_30,
        SERIAL,
    ),
    lossy(
        "loss-50-all",
        "50 % loss on all links",
        loss::all_50,
        SERIAL,
    ),
    watched(
        (
            "one-way",
            "all packets except ARP lost from active node to standby, one link",
            "two_s",
        ),
        loss::one_way,
        ONE_LINK,
        65,
    ),
    BenchmarkScenario {
        parallelism: Parallelism::Idle,
        ..timed(
            ("idle", "idle", "cpu_percent"),
            idle::idle,
            DAEMON,
            idle::SECONDS,
        )
    },
    timed(
        ("flood", "10,000 bad frames a second", "cpu_percent"),
        flood::flood,
        ScenarioNeeds { ours: true, ..FAST },
        34,
    ),
    // The load scenarios only count moves of the service, but they keep every core busy, so nothing
    // may run in parallel.
    BenchmarkScenario {
        parallelism: Parallelism::Alone,
        ..lossy(
            "load-loss",
            "busy, and 20 % lost on all links",
            loss::load_and_loss,
            FAST,
        )
    },
    BenchmarkScenario {
        parallelism: Parallelism::Alone,
        ..lossy("load", "four busy processes per core", loss::load, BUSY)
    },
];

/// Finds a scenario by its command-line name.
pub fn find(word: &str) -> Option<&'static BenchmarkScenario> {
    ALL.iter().find(|scenario| scenario.name == word)
}

impl BenchmarkScenario {
    /// Returns what may run in parallel while this scenario measures the product `peer`.
    pub fn parallelism(&self, peer: ProductKind) -> Parallelism {
        if self.needs.more_addresses > 0 && peer.runs_scripts() {
            Parallelism::Scripts
        } else {
            self.parallelism
        }
    }

    /// Estimates the duration of one run, including the wait for a healthy pair.
    pub fn seconds(&self, setup: &PairSetup) -> u64 {
        const SETTLING: u64 = 3;
        let tutorial = if setup.profile == TimerProfile::Tutorial {
            self.tutorial_seconds
        } else {
            0
        };
        // The addresses are added twice: at the start, and after the failover.
        let scripts = if setup.peer.runs_scripts() {
            setup.more_addresses as u64 * 6 / 10
        } else {
            0
        };
        self.seconds + SETTLING + tutorial + scripts
    }

    /// Returns the set-up for this product and profile, or `None` if the scenario does not apply.
    pub fn setup(&self, peer: ProductKind, profile: TimerProfile) -> Option<PairSetup> {
        let needs = self.needs;
        let senseless = needs.two_media && !peer.has_serial(profile)
            || needs.daemon_alone && peer == ProductKind::SystoleWarm
            || needs.quiet_week && (peer != ProductKind::Systole || profile == TimerProfile::Fast)
            // `#@ profile fast` requires two links.
            || needs.no_serial && peer == ProductKind::Systole && profile == TimerProfile::Fast
            || needs.ours && !peer.is_ours()
            || profile < needs.from;
        (!senseless).then_some(PairSetup {
            peer,
            profile,
            fastest: needs.fastest,
            failback: needs.failback,
            ping: needs.ping,
            quiet_week: needs.quiet_week,
            serial: peer.has_serial(profile) && !needs.no_serial,
            more_addresses: needs.more_addresses,
        })
    }
}

/// Measures outage, failed requests, split brain and moves in an interval. The value names begin
/// with `prefix`.
fn count(
    fixture: &ProductPair,
    prefix: &str,
    from: Instant,
    until: Instant,
    values: &mut Measurements,
) -> Result<()> {
    let gap = fixture.pair.prober.query(|seen| match prefix {
        "" => seen.longest_gap(from, until),
        // When measuring the phase after a repair, exclude the outage that the fault itself caused.
        _ => seen.longest_gap_after(from, until),
    });
    let failed = fixture.pair.prober.query(|seen| seen.failed(from, until));
    values.insert(format!("{prefix}outage_s"), gap.length.as_secs_f64());
    if gap.after.is_none() && gap.length > Duration::from_millis(250) {
        // The service never recovered, so the measured outage is only a lower bound.
        values.insert(format!("{prefix}open"), 1.0);
    }
    values.insert(format!("{prefix}failed"), failed as f64);
    values.insert(
        format!("{prefix}two_s"),
        fixture
            .pair
            .holders
            .split_brain_time(from, until)?
            .as_secs_f64(),
    );
    values.insert(
        format!("{prefix}moves"),
        fixture.pair.holders.gained(from, until)? as f64,
    );
    Ok(())
}
