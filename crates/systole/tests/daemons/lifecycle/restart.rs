//! Killing or restarting a daemon causes no failover, provided that it is back before the kernel
//! expires the service address.
use crate::pair::{HARESOURCES, Lifetime, TIMEOUT, TestPair, pair, relaxed_pair, signal};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// Returns a pair whose service address expires after 13 s without renewal, which is enough to
/// restart a daemon on a busy machine.
fn slow_pair() -> TestPair {
    pair("on", HARESOURCES).with_times(15, 60)
}

/// Runs `systole restart` on alpha and waits for the daemon to exit. Does not start a new daemon.
fn restart(pair: &mut TestPair, within: &str) {
    let output = pair.when_ready(&pair.alpha, &["restart", "--within", within]);
    assert!(
        output.out.contains(&format!("beta waits up to {within} s")),
        "{output:?}"
    );
    let status = pair.alpha.daemon().wait(TIMEOUT).unwrap();
    assert!(
        status.is_some_and(|status| status.success()),
        "{status:?}\n{}",
        pair.logs()
    );
    assert_eq!(
        pair.alpha.hands().len(),
        1,
        "somebody has to stop what runs if no daemon comes"
    );
}

/// Counts the lines that contain `word`.
fn lines(text: &str, word: &str) -> usize {
    text.lines().filter(|line| line.contains(word)).count()
}

#[test]
fn restart_within_the_address_lifetime_moves_nothing() {
    let mut pair = slow_pair();
    pair.up();
    let from = pair.use_tolerant_client();
    let apache = pair.alpha.apache_main();
    for round in 1..=3 {
        pair.alpha.kill_daemon();
        pair.alpha.start();
        pair.wait_for_reason(&pair.alpha, "kept running during a daemon restart");
        pair.wait("alpha to log it", |pair| {
            Ok(lines(
                &pair.alpha.daemon_log(),
                "runs on here as it was; nothing was moved.",
            ) == round)
        });
        pair.wait_until_both_active();
        pair.wait_for_renewal(&pair.alpha);
    }
    pair.assert_uninterrupted("alpha", from);
    assert_eq!(
        pair.alpha.apache_main(),
        apache,
        "the same Apache\n{}",
        pair.logs()
    );
    assert_eq!(pair.beta.apache(), Vec::<u32>::new());
}

#[test]
fn lone_node_keeps_serving_through_a_daemon_crash() {
    let mut pair = slow_pair();
    pair.up();
    pair.beta.power_cut();
    pair.wait("beta to be dead", |pair| {
        Ok(pair.alpha.peer_state("beta") == "dead")
    });
    let from = pair.use_tolerant_client();
    let apache = pair.alpha.apache_main();
    pair.alpha.kill_daemon();
    pair.alpha.start();
    pair.wait_for_reason(&pair.alpha, "no other host answers for it");
    pair.assert_uninterrupted("alpha", from);
    assert_eq!(
        pair.alpha.apache_main(),
        apache,
        "the same Apache\n{}",
        pair.logs()
    );
}

#[test]
fn restarted_node_releases_a_group_that_failed_over() {
    let mut pair = pair("on", HARESOURCES).with_times(5, 60);
    pair.up();
    let from = Instant::now();
    pair.alpha.kill_daemon();
    pair.wait_for_response("beta", from);
    // Add the service address to alpha again by hand, so that the next daemon finds it as if it had
    // never expired.
    pair.alpha.node.silence(true).unwrap();
    pair.alpha
        .node
        .sh("ip addr add 192.168.1.236/24 dev eth0 label eth0:0 valid_lft 60 preferred_lft 60")
        .unwrap()
        .ok("add")
        .unwrap();
    pair.alpha.node.silence(false).unwrap();
    pair.alpha.start();
    pair.wait("alpha without Apache", |pair| {
        Ok(pair.alpha.apache().is_empty() && pair.holders.now()? == ["beta"])
    });
    pair.wait_for_log(&pair.alpha, "Releasing resource group");
    assert!(
        !pair.alpha.daemon_log().contains("nothing was moved"),
        "{}",
        pair.alpha.daemon_log()
    );
    pair.wait_until_both_active();
}

/// Asserts that a planned restart loses no client request, even if the daemon is down for longer
/// than deadtime. `usual` must wait until the new daemon has reset the service address to its
/// normal lifetime.
fn nothing_is_missed(mut pair: TestPair, usual: impl FnOnce(&TestPair)) {
    pair.up();
    let from = pair.use_tolerant_client();
    let apache = pair.alpha.apache_main();
    restart(&mut pair, "60");
    // During the restart, the service address must outlast deadtime, but expire before beta stops
    // waiting and takes over.
    pair.wait("the lifetime for the restart", |pair| {
        Ok(matches!(pair.alpha.lifetime(), Lifetime::Seconds(11..=57)))
    });
    let status = pair.beta.systole(&["status", "--verbose"]);
    assert!(status.out.contains("restarting, back within"), "{status:?}");
    pair.wait_for_silence(Duration::from_secs(11));
    pair.alpha.start();
    pair.wait("beta to see the end of the restart", |pair| {
        let status = pair.beta.systole(&["status"]);
        assert_ne!(status.code(), Some(2), "{status:?}");
        Ok(!status.out.contains("is being restarted"))
    });
    pair.wait_for_reason(&pair.alpha, "kept running during a daemon restart");
    usual(&pair);
    pair.assert_uninterrupted("alpha", from);
    assert_eq!(
        pair.alpha.apache_main(),
        apache,
        "the same Apache\n{}",
        pair.logs()
    );
    let alpha = pair.alpha.daemon_log();
    assert_eq!(
        lines(&alpha, "This daemon ends to be started again within 60 s"),
        1,
        "{alpha}"
    );
    let beta = pair.beta.daemon_log();
    assert_eq!(
        lines(
            &beta,
            "Node alpha restarts its daemon and is back within 60 s"
        ),
        1,
        "{beta}"
    );
    assert_eq!(lines(&beta, "Node alpha was started anew"), 1, "{beta}");
    for word in ["is dead", "dead.", "Late heartbeat"] {
        assert_eq!(lines(&beta, word), 0, "{word}: {beta}");
    }
}

#[test]
fn planned_restart_longer_than_deadtime_loses_no_request() {
    nothing_is_missed(relaxed_pair("on", HARESOURCES), |pair| {
        let left = pair.wait_for_renewal(&pair.alpha);
        assert!(left <= 8, "renewed for {left} s at a deadtime of 10 s");
    });
}

/// A permanent service address gets an expiry time during the restart, and the new daemon makes it
/// permanent again.
#[test]
fn where_addresses_do_not_expire_a_planned_restart_keeps_them_too() {
    nothing_is_missed(
        relaxed_pair("on", HARESOURCES).with_line("#@ expire off"),
        |pair| {
            pair.wait("a permanent address", |pair| {
                Ok(pair.alpha.lifetime() == Lifetime::Forever)
            });
        },
    );
}

#[test]
fn group_fails_over_when_a_planned_restart_times_out() {
    // Initdead is 600 s, so the test times out if the failover waits for it.
    // scenarios/restarts/restart-never-comes-back checks the exact timing.
    let mut pair = pair("on", HARESOURCES).with_times(5, 600);
    pair.up();
    let from = Instant::now();
    restart(&mut pair, "10");
    let after = pair.first_page("beta", from).unwrap() - from;
    assert!(after > Duration::from_secs(9), "{after:?}\n{}", pair.logs());
    pair.wait_for_log(
        &pair.beta,
        "Node alpha restarts its daemon and is back within 10 s",
    );
    pair.wait_for_log(&pair.beta, "node alpha: is dead");
    pair.assert_no_split_brain(from);
    pair.wait_until_serving("beta");
    // The services must stop, or both nodes could write to the same disk.
    pair.wait("nothing on alpha", |pair| {
        Ok(pair.alpha.apache().is_empty() && pair.alpha.hands().is_empty())
    });
    pair.alpha.start();
    pair.wait_until_both_active();
    pair.assert_no_split_brain(from);
}

#[test]
fn invalid_or_unconfirmed_restart_is_refused() {
    let mut pair = pair("on", HARESOURCES).with_times(120, 120);
    pair.up();
    let from = Instant::now();
    let output = pair.alpha.systole(&["restart", "--within", "61"]);
    assert!(
        output.code() == Some(1) && output.err.contains("2 s to 60 s"),
        "{output:?}"
    );
    // Freeze beta's daemon, for less than deadtime.
    let pid = pair.beta.daemon().pid();
    assert!(signal(&[pid], Signal::STOP));
    let output = pair.alpha.systole(&["restart"]);
    assert!(signal(&[pid], Signal::CONT));
    assert!(
        output.code() == Some(1)
            && output
                .err
                .contains("did not confirm the restart within 2 s"),
        "{output:?}"
    );
    pair.wait_until_serving("alpha");
    pair.assert_undisturbed("alpha", from);
}
