//! What cables tell of the other machine: a power cut is answered at once, and everything that looks like one is not.
//! Not here: the same in virtual time (crates/core, the simulator).
use crate::pair::{HARESOURCES, Pair, pair, pair_over, signal};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// That of the tutorial. With rare heartbeats only the answers to a node's questions show in time that its peer lives.
const KEEPALIVE: Duration = Duration::from_secs(2);

/// Gives a pair rare heartbeats. Host probes get a long floor, so that they cannot find a power cut before the cable does.
fn slow(pair: Pair, deadtime: u64) -> Pair {
    pair.edit(|text| text.replace("keepalive 200ms", &format!("keepalive {}", KEEPALIVE.as_secs())));
    pair.with_times(deadtime, 120).with_line("#@ fastdead 8")
}

/// What the serial cable of a node says of the other machine.
fn power(pair: &Pair, node: &str) -> String {
    let member = if node == "alpha" { &pair.alpha } else { &pair.beta };
    member.status().power().unwrap_or_default().to_owned()
}

fn powered(pair: &Pair) {
    pair.wait("both cables to report power", |pair| Ok(power(pair, "alpha") == "on" && power(pair, "beta") == "on"));
}

/// Cuts the power of the active node. The standby takes over because of that cable, and not because of a silence.
fn fails_over_by_cable(pair: &mut Pair, cable: &str) {
    // A cable counts once it has been plugged in for a keepalive, and if the peer was heard just before on another link.
    pair.idle(KEEPALIVE).unwrap();
    pair.wait_for_heartbeat("eth0");
    let from = pair.alpha.power_cut();
    pair.settled("beta");
    pair.never_two(from);
    let why = pair.beta.systole(&["why"]).out;
    assert!(why.contains(&format!("alpha has no power: its end of {cable} went dead")), "{why}");
}

#[test]
fn a_power_cut_is_answered_at_once() {
    let mut pair = slow(pair("on", HARESOURCES), 10);
    pair.up();
    powered(&pair);
    fails_over_by_cable(&mut pair, "/dev/ttyS0");
    pair.wait("the cable to report it", |pair| Ok(power(pair, "beta") == "lost"));
}

/// Alpha serves for another second, five times as long as the examination after a cable's signal takes, and is not declared dead.
/// Longer spans: scenarios/null-modem-pulled*.
fn nothing_follows(pair: &Pair, from: Instant) {
    pair.settled("alpha");
    pair.undisturbed("alpha", from);
    assert!(!pair.logs().contains(": is dead"), "{}", pair.logs());
}

#[test]
fn a_pulled_null_modem_a_killed_daemon_and_a_machine_that_stands_still_are_no_power_cut() {
    let mut pair = slow(pair("on", HARESOURCES), 120);
    pair.up();
    powered(&pair);
    let from = Instant::now();
    pair.cable.cut();
    pair.wait("both cables to say so", |pair| Ok(power(pair, "alpha") == "lost" && power(pair, "beta") == "lost"));
    nothing_follows(&pair, from);
    pair.cable.restore();
    powered(&pair);

    // Everything of it that can stand still; the signal stays.
    let alpha: Vec<u32> = pair.alpha.hands().into_iter().chain([pair.alpha.daemon().pid()]).collect();
    assert!(signal(&alpha, Signal::STOP));
    pair.wait_for_silence(KEEPALIVE);
    nothing_follows(&pair, from);
    assert_eq!(pair.beta.live_status().power(), Some("on"));
    pair.alpha.daemon().signal(Signal::CONT).unwrap();
    assert!(signal(&alpha, Signal::CONT));

    pair.beta.kill_daemon();
    nothing_follows(&pair, from);
    assert_eq!(pair.alpha.live_status().power(), Some("on"), "its port is closed, and its signal stays");
}

#[test]
fn an_ethernet_cable_from_machine_to_machine_tells_the_same() {
    let mut pair = slow(pair_over("bcast eth0\nbcast eth1\n", "on", HARESOURCES), 10);
    let cable = pair.lab.direct_cable().unwrap();
    pair.alpha.node.wire(cable.end(0, "10.0.0.1/24")).unwrap();
    pair.beta.node.wire(cable.end(1, "10.0.0.2/24")).unwrap();
    pair.up();
    pair.wait("beats on it", |pair| Ok(pair.alpha.link_up("beta", "eth1") && pair.beta.link_up("alpha", "eth1")));
    let from = Instant::now();
    cable.pull(true).unwrap();
    pair.wait_for_log(&pair.beta, "Interface eth1 has no carrier");
    nothing_follows(&pair, from);
    cable.pull(false).unwrap();
    pair.wait_for_log(&pair.beta, "Interface eth1 has a carrier again");
    pair.wait_for_heartbeat("eth1");
    nothing_follows(&pair, from);
    fails_over_by_cable(&mut pair, "eth1");
}
