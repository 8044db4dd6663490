//! What cables tell of the other machine: a power cut is answered at once, and everything that looks like one is not.
//! Not here: the same in virtual time (crates/core, the simulator).
use crate::pair::{HARESOURCES, MEDIA, Pair, pair_over, signal};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use systole_lab::Turn;

/// Silence is answered after that.
const DEADTIME: Duration = Duration::from_secs(10);

/// The times of the tutorial.
fn slow(pair: &Pair) {
    let fast = "keepalive 200ms\nwarntime 1\ndeadtime 2\ninitdead 4";
    pair.edit(|text| text.replace(fast, "keepalive 2\ndeadtime 10\ninitdead 20"));
}

/// A pair with its media and times that runs, and knows by its cable that both have power.
fn tutorial(haresources: &str) -> Pair {
    let mut pair = pair_over(MEDIA, "on", haresources);
    slow(&pair);
    pair.up();
    powered(&pair);
    pair
}

/// What the serial cable of a node says of the other machine.
fn power(pair: &Pair, node: &str) -> String {
    let member = if node == "alpha" { &pair.alpha } else { &pair.beta };
    member.status().power().unwrap_or_default().to_owned()
}

fn powered(pair: &Pair) {
    pair.wait("both cables to report power", |pair| Ok(power(pair, "alpha") == "on" && power(pair, "beta") == "on"));
}

/// Cuts the power of the owner; the visitors wait much less than for silence.
fn at_once(pair: &mut Pair) {
    let from = pair.alpha.power_cut();
    pair.page("beta", from);
    let outage = pair.prober.look(|seen| seen.moved(from, "beta")).unwrap();
    println!("power cut to page: {outage:?}");
    assert!(outage < DEADTIME / 10, "{outage:?}\n{}", pair.logs());
    pair.settled("beta");
    pair.never_two(from);
}

#[test]
fn a_power_cut_is_answered_at_once() {
    let _quiet = Turn::quiet();
    let mut pair = tutorial(HARESOURCES);
    // As any machine that has been there for a while.
    nothing_follows(&pair, Instant::now());
    at_once(&mut pair);
    assert_eq!(power(&pair, "beta"), "lost");
    let why = pair.beta.systole(&["why"]).out;
    println!("{why}");
    assert!(why.contains("alpha has no power: its end of /dev/ttyS0 went dead"), "{why}");
}

/// What looks like a power cut for three times as long as one needs, while alpha goes on.
fn nothing_follows(pair: &Pair, from: Instant) {
    pair.wait("alpha to serve on", |pair| Ok(from.elapsed() > Duration::from_secs(3) && pair.serves("alpha", from)));
    pair.undisturbed("alpha", from);
}

#[test]
fn a_pulled_null_modem_a_killed_daemon_and_a_machine_that_stands_still_are_no_power_cut() {
    let mut pair = tutorial(HARESOURCES);
    let from = Instant::now();
    pair.cable.cut();
    pair.wait("both cables to say so", |pair| Ok(power(pair, "alpha") == "lost" && power(pair, "beta") == "lost"));
    nothing_follows(&pair, from);
    pair.cable.restore();
    powered(&pair);

    // Everything of it that can stand still; the signal stays.
    let from = Instant::now();
    let alpha: Vec<u32> = pair.alpha.hands().into_iter().chain([pair.alpha.daemon().pid()]).collect();
    signal(&alpha, Signal::STOP);
    nothing_follows(&pair, from);
    assert_eq!(power(&pair, "beta"), "on");
    signal(&alpha, Signal::CONT);

    let from = Instant::now();
    let beta: Vec<u32> = pair.beta.hands().into_iter().chain([pair.beta.daemon().pid()]).collect();
    signal(&beta, Signal::KILL);
    nothing_follows(&pair, from);
    assert_eq!(power(&pair, "alpha"), "on", "its port is closed, and its signal stays");
}

#[test]
fn an_ethernet_cable_from_machine_to_machine_tells_the_same() {
    let _quiet = Turn::quiet();
    let mut pair = pair_over("bcast eth0\nbcast eth1\n", "on", HARESOURCES);
    slow(&pair);
    let cable = pair.lab.direct_cable().unwrap();
    pair.alpha.node.wire(cable.end(0, "10.0.0.1/24")).unwrap();
    pair.beta.node.wire(cable.end(1, "10.0.0.2/24")).unwrap();
    pair.up();
    pair.wait("beats on it", |pair| Ok(pair.alpha.link_up("beta", "eth1") && pair.beta.link_up("alpha", "eth1")));
    let from = Instant::now();
    cable.pull(true).unwrap();
    nothing_follows(&pair, from);
    cable.pull(false).unwrap();
    pair.wait("beats on it", |pair| Ok(pair.alpha.link_up("beta", "eth1") && pair.beta.link_up("alpha", "eth1")));
    // A peer on a cable that was just plugged in is given the time to speak.
    nothing_follows(&pair, Instant::now());
    at_once(&mut pair);
}
