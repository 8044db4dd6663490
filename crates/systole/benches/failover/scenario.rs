//! The scenarios: each is written once, for every product. Here: which there are, what each needs, and what is counted.
//! Not here: the faults themselves (scenario/), and which scenario is run how often (plan.rs).

use super::room::Room;
use super::setup::{Peer, Profile, Setup};
use anyhow::Result;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use systole_lab::Side;

mod faults;
mod flood;
mod healing;
mod idle;
mod loss;
mod many;

/// What one run measured, by name with its unit at the end.
pub type Values = BTreeMap<String, f64>;

/// How long observations without an event at their end last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Short,
    Whole,
}

/// Does it, waits for what comes of it, and counts.
type Act = fn(&mut Room, Side, Form) -> Result<Values>;

/// What else may go on while a scenario runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Company {
    /// Nothing: its figure is milliseconds or processor time.
    Alone,
    /// The other products, each in a lab of its own: it waits most of the time, and counts moves, holders or seconds.
    Others,
    /// A lab that is as busy: each of very many addresses is a script of its own, which takes minutes.
    Scripts,
}

/// One scenario.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// As the command line and the results spell it.
    pub word: &'static str,
    /// As the tables name it.
    pub title: &'static str,
    /// The value that the plot shows.
    pub shown: &'static str,
    pub act: Act,
    company: Company,
    needs: Needs,
    /// Seconds that one run takes, about, for the estimate.
    seconds: u64,
    /// Further seconds at the tutorial's timings.
    tutorial_seconds: u64,
}

/// What a scenario wants of its set-up.
#[derive(Debug, Clone, Copy)]
struct Needs {
    no_serial: bool,
    /// Says nothing about a product that knows Ethernet alone.
    two_media: bool,
    failback: bool,
    ping: bool,
    /// Only ours learns from quiet days, and at `fast` nothing is left to learn.
    quiet_week: bool,
    more_addresses: usize,
    fastest: bool,
    /// Says nothing about another product.
    ours: bool,
    /// Tells of our daemon, which is the same daemon where Apache is warm.
    daemon_alone: bool,
    /// The slowest timings at which it is run: at slower ones its figure would be the same.
    from: Profile,
}

const PLAIN: Needs = Needs {
    no_serial: false,
    two_media: false,
    failback: false,
    ping: false,
    quiet_week: false,
    more_addresses: 0,
    fastest: false,
    ours: false,
    daemon_alone: false,
    from: Profile::Tutorial,
};
const DAEMON: Needs = Needs { daemon_alone: true, ..PLAIN };
const ETHERNET: Needs = Needs { no_serial: true, two_media: true, ..DAEMON };
/// For everybody, as if there were no serial line: where one is, it takes all meaning from the fault.
const ONE_MEDIUM: Needs = Needs { no_serial: true, ..DAEMON };
const SERIAL: Needs = Needs { two_media: true, ..DAEMON };
const PING: Needs = Needs { ping: true, from: Profile::Default, ..SERIAL };
const WEEK: Needs = Needs { quiet_week: true, ..SERIAL };
const NO_BEATS: Needs = Needs { from: Profile::Default, ..PLAIN };
/// Where Apache is watched, it is so too where it is warm.
const SERVICE: Needs = Needs { daemon_alone: true, ..NO_BEATS };
const HOME: Needs = Needs { failback: true, from: Profile::Fast, ..PLAIN };
/// A pair that holds together at these timings does so at slower ones.
const BUSY: Needs = Needs { from: Profile::Default, ..DAEMON };

const FAST: Needs = Needs { from: Profile::Fast, ..DAEMON };
const FASTEST: Needs = Needs { fastest: true, ours: true, from: Profile::Fast, ..PLAIN };

const fn crowd(more_addresses: usize) -> Needs {
    Needs { more_addresses, from: Profile::Fast, ..PLAIN }
}

type Words = (&'static str, &'static str, &'static str);

/// Milliseconds or processor time, which anything else that runs would make worse: one at a time.
const fn timed((word, title, shown): Words, act: Act, needs: Needs, seconds: u64) -> Scenario {
    Scenario { word, title, shown, act, company: Company::Alone, needs, seconds, tutorial_seconds: 10 }
}

/// Long waits, and then a count or whole seconds, which idle neighbours do not change: all products at once.
const fn watched((word, title, shown): Words, act: Act, needs: Needs, seconds: u64) -> Scenario {
    Scenario { word, title, shown, act, company: Company::Others, needs, seconds, tutorial_seconds: 10 }
}

/// As [`watched`]: as long as loss::span has it.
const fn lossy(word: &'static str, title: &'static str, act: Act, needs: Needs) -> Scenario {
    Scenario { tutorial_seconds: 60, ..watched((word, title, "moves"), act, needs, 65) }
}

/// All of them, in the order of the tables.
pub const ALL: &[Scenario] = &[
    timed(("power-cut", "power cut of the owner", "outage_s"), faults::power_cut, PLAIN, 5),
    timed(("power-cut-fastest", "power cut, profile fastest", "outage_s"), faults::power_cut, FASTEST, 5),
    timed(("power-cut-one", "power cut, Ethernet alone", "outage_s"), faults::power_cut, ETHERNET, 5),
    watched(("power-cut-week", "power cut after a quiet week", "outage_s"), faults::after_a_minute, WEEK, 75),
    watched(("cable", "RJ45 of the owner pulled, and put back", "outage_s"), healing::cable, PLAIN, 40),
    watched(("cable-one", "RJ45 pulled, Ethernet alone", "outage_s"), healing::cable, ETHERNET, 40),
    watched(("silent", "switch silent, carrier stays, and heals", "outage_s"), healing::silent, PLAIN, 40),
    watched(("silent-ping", "switch silent, and a ping node named", "outage_s"), healing::silent, PING, 40),
    watched(("silent-one", "switch silent, Ethernet alone", "outage_s"), healing::silent, ETHERNET, 40),
    watched(("daemon-killed", "all daemons of the owner killed", "two_s"), faults::daemon_killed, DAEMON, 25),
    watched(("stopped-5", "daemons of the owner stopped for 5 s", "two_s"), healing::stopped_5, DAEMON, 30),
    watched(("stopped-15", "daemons of the owner stopped for 15 s", "two_s"), healing::stopped_15, DAEMON, 40),
    timed(("service-killed", "all Apache processes killed", "outage_s"), faults::service_killed, SERVICE, 10),
    watched(("service-hung", "all Apache processes stopped", "outage_s"), faults::service_hung, SERVICE, 125),
    timed(("planned", "planned move", "outage_s"), faults::planned, NO_BEATS, 4),
    timed(("failback", "return home after a power cut", "outage_s"), faults::failback, HOME, 10),
    timed(("addresses-100", "power cut with 100 addresses", "cut_to_last_s"), many::addresses, crowd(99), 5),
    timed(("addresses-1000", "power cut with 1,000 addresses", "cut_to_last_s"), many::addresses, crowd(999), 7),
    lossy("loss-20", "20 % of all frames between the nodes lost", loss::ethernet_20, DAEMON),
    lossy("loss-30", "30 % lost", loss::ethernet_30, DAEMON),
    lossy("loss-50", "50 % lost", loss::ethernet_50, DAEMON),
    lossy("loss-20-all", "20 % lost, serial line as bad", loss::all_20, SERIAL),
    lossy("loss-30-all", "30 % lost, serial line as bad", loss::all_30, SERIAL),
    lossy("loss-50-all", "50 % lost, serial line as bad", loss::all_50, SERIAL),
    watched(("one-way", "the owner is not heard, but hears, Ethernet alone", "two_s"), loss::one_way, ONE_MEDIUM, 65),
    timed(("idle", "nothing happens", "cpu_percent"), idle::idle, DAEMON, 32),
    timed(("flood", "10,000 bad frames a second", "cpu_percent"), flood::flood, Needs { ours: true, ..FAST }, 34),
    // Counts of moves, but they take every processor for themselves.
    Scenario {
        company: Company::Alone,
        ..lossy("load-loss", "busy, and 20 % lost on all links", loss::load_and_loss, FAST)
    },
    Scenario { company: Company::Alone, ..lossy("load", "four busy processes per core", loss::load, BUSY) },
];

/// The one of that word.
pub fn find(word: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.word == word)
}

impl Scenario {
    /// What may go on beside it when `peer` is measured.
    pub fn company(&self, peer: Peer) -> Company {
        if self.needs.more_addresses > 0 && peer.runs_scripts() { Company::Scripts } else { self.company }
    }

    /// How long one run takes, about, with the settling before it.
    pub fn seconds(&self, setup: &Setup) -> u64 {
        const SETTLING: u64 = 3;
        let tutorial = if setup.profile == Profile::Tutorial { self.tutorial_seconds } else { 0 };
        // Up at the start, and up again on the other machine.
        let scripts = if setup.peer.runs_scripts() { setup.more_addresses as u64 * 6 / 10 } else { 0 };
        self.seconds + SETTLING + tutorial + scripts
    }

    /// The set-up it runs on; nothing where it says nothing about this product.
    pub fn setup(&self, peer: Peer, profile: Profile) -> Option<Setup> {
        let needs = self.needs;
        let senseless = needs.two_media && !peer.has_serial(profile)
            || needs.daemon_alone && peer == Peer::SystoleWarm
            || needs.quiet_week && (peer != Peer::Systole || profile == Profile::Fast)
            // Its `fast` asks for two media, and refuses one.
            || needs.no_serial && peer == Peer::Systole && profile == Profile::Fast
            || needs.ours && !peer.is_ours()
            || profile < needs.from;
        (!senseless).then_some(Setup {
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

/// What was counted between two moments, under names that begin with `prefix`.
fn count(room: &Room, prefix: &str, from: Instant, until: Instant, values: &mut Values) -> Result<()> {
    let gap = room.pair.prober.look(|seen| match prefix {
        "" => seen.longest_gap(from, until),
        // What the fault before it broke is not the healing's.
        _ => seen.longest_gap_after(from, until),
    });
    let failed = room.pair.prober.look(|seen| seen.failed(from, until));
    values.insert(format!("{prefix}outage_s"), gap.length.as_secs_f64());
    if gap.after.is_none() && gap.length > Duration::from_millis(250) {
        // No page came any more: the outage is at least as long as somebody looked.
        values.insert(format!("{prefix}open"), 1.0);
    }
    values.insert(format!("{prefix}failed"), failed as f64);
    values.insert(format!("{prefix}two_s"), room.pair.holders.two_at_once(from, until)?.as_secs_f64());
    values.insert(format!("{prefix}moves"), room.pair.holders.gained(from, until)? as f64);
    Ok(())
}
