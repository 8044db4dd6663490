//! What a machine says by itself when its daemon is gone: on networks that are all unicast its kernel refuses our beats.
//! Not here: the same in virtual time (crates/core, signs; the simulator).
use crate::pair::{HARESOURCES, kill, pair_over, signal, write};
use rustix::process::Signal;
use std::time::{Duration, Instant};

#[test]
fn a_machine_that_is_back_without_its_daemon_is_not_waited_for() {
    let mut pair = pair_over("ucast eth0 192.168.1.1\nucast eth0 192.168.1.2\n", "off", HARESOURCES);
    for member in [&pair.alpha, &pair.beta] {
        let text = std::fs::read_to_string(member.node.disk("/etc/ha.d/ha.cf")).unwrap();
        let slow = text.replace("deadtime 2", "deadtime 20").replace("initdead 4", "initdead 40");
        write(&member.node, "ha.cf", &slow, 0o644);
    }
    pair.up();
    // A node that has had carrier for less than deadtime may be the isolated one, and takes nothing because of silence.
    std::thread::sleep(Duration::from_secs(20));
    // First heart alone, then hands too, then the address: what a reset leaves is a machine without any of them.
    let from = Instant::now();
    for pid in pair.alpha.hands() {
        assert!(signal(&[pid], Signal::STOP));
    }
    pair.alpha.daemon().signal(Signal::KILL).unwrap();
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(pair.beta.sees("alpha"), "active", "hands is there and may still release\n{}", pair.logs());
    for pid in pair.alpha.hands() {
        kill(pid);
    }
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(pair.beta.sees("alpha"), "active", "its address answers\n{}", pair.logs());
    let gone = pair.alpha.node.sh("ip address delete 192.168.1.236/24 dev eth0").unwrap();
    assert_eq!(gone.code(), Some(0), "{}", gone.err);
    pair.page("beta", from);
    assert!(from.elapsed() < Duration::from_secs(15), "{:?}, deadtime is 20 s", from.elapsed());
    let status = pair.beta.shown().to_string();
    assert!(status.contains("no-daemon") && status.contains("no systoled runs there"), "{status}");
    pair.never_two(from);
}
