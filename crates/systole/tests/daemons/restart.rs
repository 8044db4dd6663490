//! A daemon is started again, killed or by plan, within the lifetime of its addresses: nothing moves. On two machines of the
//! lab; in virtual time: scenarios/killed-and-back-*, scenarios/restart-*.
use crate::pair::{Member, Pair, kill, pair_with, signal};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// A lifetime of 8 s.
const SLOW: &str = "keepalive 500ms\nwarntime 3\ndeadtime 10\ninitdead 20\nudpport 694\nbcast eth0\nserial /dev/ttyS0\n\
                    auto_failback on\nnode alpha beta\n";

fn slow_pair() -> Pair {
    pair_with(SLOW)
}

/// Fast times, and a lifetime of a second; a long initdead costs two that hear each other nothing.
const FAST: &str = "keepalive 200ms\nwarntime 1\ndeadtime 2\ninitdead 60\nudpport 694\nbcast eth0\nserial /dev/ttyS0\n\
                    auto_failback on\nnode alpha beta\n";

pub fn fast_pair(extra: &str) -> Pair {
    pair_with(&format!("{FAST}{extra}"))
}

/// `systole restart` on alpha; its daemon is gone afterwards.
fn restart(pair: &mut Pair, within: &str) {
    let said = pair.alpha.systole(&["restart", "--within", within]);
    assert_eq!(said.code(), Some(0), "{said:?}\n{}", pair.logs());
    assert!(said.out.contains(&format!("beta waits for {within} s")), "{said:?}");
    let status = pair.alpha.daemon().wait(Duration::from_secs(2)).unwrap();
    assert!(status.is_some_and(|status| status.success()), "{status:?}\n{}", pair.logs());
    assert_eq!(pair.alpha.hands().len(), 1, "somebody has to stop what runs if no daemon comes");
}

/// How often all logs of a node have it.
fn lines(text: &str, word: &str) -> usize {
    text.lines().filter(|line| line.contains(word)).count()
}

/// The seconds that the kernel leaves the service address on alpha; nothing where it stays.
fn valid_s(pair: &Pair) -> Option<u32> {
    let shown = pair.alpha.node.run(&["ip", "address", "show", "dev", "eth0"]).unwrap().out;
    let after = shown.split_once("192.168.1.236/").unwrap().1.split_once("valid_lft ").unwrap().1;
    after.split("sec").next()?.parse().ok()
}

/// Heart and hands, as the out-of-memory killer would: nobody is left to release.
fn kill_both(member: &mut Member) {
    let hands = member.hands();
    for pid in hands.into_iter().chain([member.daemon().pid()]) {
        kill(pid);
    }
}

#[test]
fn killed_and_back_within_the_lifetime_nothing_moves() {
    let mut pair = slow_pair();
    pair.up();
    let (from, apache) = (Instant::now(), pair.alpha.apache());
    for _ in 0..3 {
        kill_both(&mut pair.alpha);
        // As the service manager does it.
        std::thread::sleep(Duration::from_secs(1));
        pair.alpha.start();
        pair.wait("alpha to have kept it", |pair| Ok(pair.alpha.why().contains("kept as it ran on")));
        assert!(pair.alpha.said().contains("runs on here as it was; nothing was moved."), "{}", pair.alpha.said());
        pair.wait("both active", |pair| Ok(pair.alpha.sees("beta") == "active" && pair.beta.sees("alpha") == "active"));
        pair.settled("alpha");
    }
    // Longer than a lifetime: it is renewed again.
    let kept = Instant::now();
    while kept.elapsed() < Duration::from_secs(12) {
        pair.settled("alpha");
    }
    pair.undisturbed("alpha", from);
    assert_eq!(pair.alpha.apache().first(), apache.first(), "the same Apache\n{}", pair.logs());
    let gap = pair.prober.look(|seen| seen.longest_gap(from, Instant::now()));
    assert!(gap.length < Duration::from_secs(1), "{gap:?}");
    assert_eq!(pair.beta.apache(), Vec::<u32>::new());
}

#[test]
fn alone_killed_and_back_it_goes_on_serving() {
    let mut pair = slow_pair();
    pair.up();
    pair.beta.power_cut();
    pair.wait("beta to be dead", |pair| Ok(pair.alpha.sees("beta") == "dead"));
    let (from, apache) = (Instant::now(), pair.alpha.apache());
    kill_both(&mut pair.alpha);
    std::thread::sleep(Duration::from_secs(1));
    pair.alpha.start();
    pair.wait("alpha to have kept it", |pair| Ok(pair.alpha.why().contains("no other machine answers for it")));
    pair.settled("alpha");
    assert_eq!(pair.alpha.apache().first(), apache.first(), "the same Apache\n{}", pair.logs());
    let gap = pair.prober.look(|seen| seen.longest_gap(from, Instant::now()));
    assert!(gap.length < Duration::from_secs(1), "{gap:?}");
}

#[test]
fn what_another_machine_has_taken_meanwhile_is_given_up() {
    let mut pair = slow_pair();
    pair.up();
    let from = Instant::now();
    kill_both(&mut pair.alpha);
    pair.page("beta", from);
    // Somebody puts the address back with a lifetime, as if it had never gone.
    pair.alpha.node.silence(true).unwrap();
    pair.alpha
        .node
        .sh("ip addr add 192.168.1.236/24 dev eth0 label eth0:0 valid_lft 60 preferred_lft 60")
        .unwrap()
        .ok("add")
        .unwrap();
    pair.alpha.node.silence(false).unwrap();
    pair.alpha.start();
    pair.wait("alpha without Apache", |pair| Ok(pair.alpha.apache().is_empty() && pair.holders.now()? == ["beta"]));
    assert!(pair.alpha.said().contains("Releasing resource group"), "{}", pair.alpha.said());
    assert!(!pair.alpha.said().contains("nothing was moved"), "{}", pair.alpha.said());
    pair.wait("both active", |pair| Ok(pair.alpha.sees("beta") == "active" && pair.beta.sees("alpha") == "active"));
}

/// The tutorial's promise for an upgrade: not one request is lost, for longer than deadtime without a daemon.
fn nothing_is_missed(extra: &str, expires: bool) {
    let mut pair = fast_pair(extra);
    pair.up();
    let (from, apache) = (Instant::now(), pair.alpha.apache());
    restart(&mut pair, "20");
    let first = pair.alpha.said();
    assert!(valid_s(&pair).is_some_and(|left| (10..=18).contains(&left)), "{:?}", valid_s(&pair));
    let status = pair.beta.systole(&["status"]);
    assert!(status.out.contains("restarting, back within"), "{status:?}");
    std::thread::sleep(Duration::from_secs(5));
    pair.alpha.start();
    pair.wait("alpha to have kept it", |pair| Ok(pair.alpha.why().contains("kept as it ran on")));
    pair.wait("its own lifetime again", |pair| {
        Ok(if expires { valid_s(pair) <= Some(1) } else { valid_s(pair).is_none() })
    });
    // Longer than all that was left: it is renewed, or stays.
    while from.elapsed() < Duration::from_secs(25) {
        pair.settled("alpha");
    }
    pair.undisturbed("alpha", from);
    assert_eq!(pair.prober.look(|seen| seen.failed(from, Instant::now())), 0, "{}", pair.logs());
    assert_eq!(pair.alpha.apache().first(), apache.first(), "the same Apache\n{}", pair.logs());
    assert_eq!(lines(&first, "This daemon ends to be started again within 20 s"), 1, "{first}");
    let beta = pair.beta.said();
    assert_eq!(lines(&beta, "Node alpha restarts its daemon and is back within 20 s"), 1, "{beta}");
    assert_eq!(lines(&beta, "Node alpha was started anew"), 1, "{beta}");
    for word in ["is dead", "dead.", "Late heartbeat"] {
        assert_eq!(lines(&beta, word), 0, "{word}: {beta}");
    }
}

#[test]
fn restarted_by_plan_for_longer_than_deadtime_not_one_page_is_missed() {
    nothing_is_missed("", true);
}

/// An address that stays for ever gets an end for the time of the restart, and loses it when it is known whose it is.
#[test]
fn where_addresses_do_not_expire_a_planned_restart_keeps_them_too() {
    nothing_is_missed("#@ expire off\n", false);
}

#[test]
fn what_does_not_come_back_from_its_restart_is_taken_when_its_time_is_over() {
    let mut pair = fast_pair("");
    pair.up();
    let from = Instant::now();
    restart(&mut pair, "20");
    pair.page("beta", from);
    let after = from.elapsed();
    assert!(after > Duration::from_secs(19) && after < Duration::from_secs(24), "{after:?}\n{}", pair.logs());
    pair.never_two(from);
    pair.settled("beta");
    // Two that write to one disk would destroy what is on it.
    pair.wait("nothing on alpha", |pair| Ok(pair.alpha.apache().is_empty() && pair.alpha.hands().is_empty()));
    pair.alpha.start();
    pair.wait("both active", |pair| Ok(pair.alpha.sees("beta") == "active" && pair.beta.sees("alpha") == "active"));
    pair.never_two(from);
}

#[test]
fn where_nobody_answers_or_something_is_wrong_a_restart_is_refused_and_nothing_happens() {
    let mut pair = fast_pair("");
    pair.up();
    let from = Instant::now();
    let said = pair.alpha.systole(&["restart", "--within", "61"]);
    assert!(said.code() == Some(1) && said.err.contains("2 s to 60 s"), "{said:?}");
    // Its daemon stands still, and deadtime is not over.
    let pid = pair.beta.daemon().pid();
    assert!(signal(&[pid], Signal::STOP));
    let said = pair.alpha.systole(&["restart"]);
    assert!(signal(&[pid], Signal::CONT));
    assert!(said.code() == Some(1) && said.err.contains("did not say within 2 s"), "{said:?}");
    pair.settled("alpha");
    pair.undisturbed("alpha", from);
}
