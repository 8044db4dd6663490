//! On-call tools: one notification per event, the merged history, drills and maintenance.
use crate::monitoring::notifications::{collect_notifications, notifications, wait_until_at_rest};
use crate::pair::{HARESOURCES, TestNode, TestPair, pair, signal, write};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// How long a process may take to end.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the index of the last history line that contains `line`.
fn at(reported: &str, line: &str) -> usize {
    let lines: Vec<&str> = reported.lines().collect();
    lines
        .iter()
        .rposition(|reported| reported.contains(line))
        .unwrap_or_else(|| panic!("never told: {line}\n{reported}"))
}

#[test]
fn power_failure_gives_one_notification_and_a_merged_history() {
    let mut pair = pair("off", HARESOURCES);
    collect_notifications(&mut pair);
    pair.up();
    pair.wait("the notice of the start", |pair| {
        Ok(!notifications(&pair.alpha).is_empty())
    });
    let before = notifications(&pair.beta).len();
    let cut = pair.alpha.power_cut();
    pair.wait_for_response("beta", cut);
    pair.wait("the notice of the takeover", |pair| {
        Ok(notifications(&pair.beta).len() > before)
    });
    let reported = notifications(&pair.beta).pop().unwrap();
    assert!(
        reported.starts_with("192.168.1.236 moved to beta (outage ")
            && reported.contains("until a request succeeded on beta"),
        "{reported}"
    );
    assert!(reported.contains("systemctl start systoled"), "{reported}");
    let alone = pair.beta.systole(&["history"]);
    assert!(
        alone.code() == Some(0) && alone.out.contains("the events of alpha are missing"),
        "{alone:?}"
    );

    pair.alpha.node.power_on().unwrap();
    pair.alpha.start();
    pair.wait("alpha again", |pair| {
        Ok(pair.alpha.peer_state("beta") == "active" && pair.beta.peer_state("alpha") == "active")
    });
    pair.wait("the notice that it is back", |pair| {
        Ok(notifications(&pair.beta).len() == before + 2)
    });
    let short = pair.alpha.systole(&["history"]).out;
    assert!(
        at(&short, "runs on beta") < at(&short, "alpha  alpha is ready")
            && !short.contains("beta   alpha is ready"),
        "{short}"
    );
    let reported = pair.alpha.systole(&["history", "--all"]).out;
    println!("{reported}");
    let scenario = [
        "192.168.1.236 runs on alpha",
        "alpha is dead",
        "192.168.1.236 runs on beta",
        "beta   alpha is ready",
    ];
    assert!(
        scenario.map(|line| at(&reported, line)).is_sorted(),
        "{reported}"
    );
    assert!(!reported.contains("missing"), "{reported}");
}

/// A script whose start blocks until /run/go exists, so that a drill can be killed meanwhile.
const SLOW: &str = "#!/bin/sh\ncase $1 in\nstart) touch /run/begun; until [ -e /run/go ]; do sleep 0.05; done; touch /run/slow ;;\n\
                    stop) rm -f /run/slow /run/begun ;;\nstatus) [ -e /run/slow ] && echo running || echo stopped ;;\nesac\n";

/// Starts `systole drill` (a switchover test) on alpha once it is allowed, and kills the command
/// while beta is starting the group.
fn killed(pair: &mut TestPair) {
    pair.wait("a pair that may be tried", |pair| {
        Ok(pair.alpha.systole(&["drill", "--dry-run"]).code() == Some(0))
    });
    pair.beta.sh("rm /run/go");
    let mut drill = pair
        .alpha
        .node
        .spawn("drill", &["systole", "drill", "--yes"])
        .unwrap();
    pair.wait("the group on its way", |pair| {
        Ok(pair.beta.node.sh("[ -e /run/begun ]").unwrap().code() == Some(0))
    });
    drill.signal(Signal::KILL).unwrap();
    drill.wait(TIMEOUT).unwrap().expect("it ends");
    pair.beta.sh("touch /run/go");
    pair.wait_until_serving("beta");
}

#[test]
fn drill_restores_the_placement_even_if_killed() {
    let mut pair = pair("off", &format!("{} slow\n", HARESOURCES.trim_end()));
    for member in [&pair.alpha, &pair.beta] {
        write(&member.node, "resource.d/slow", SLOW, 0o755);
        member.node.sh("touch /run/go").unwrap();
    }
    pair.up();
    pair.wait("a pair that may be tried", |pair| {
        Ok(pair.alpha.systole(&["drill", "--dry-run"]).code() == Some(0))
    });
    let nobody = pair.alpha.systole(&["drill", "mysql"]);
    assert!(
        nobody.code() == Some(1) && nobody.err.contains("no group is called \"mysql\""),
        "{nobody:?}"
    );

    let from = Instant::now();
    let passed = pair.alpha.systole(&["drill", "--yes"]);
    assert!(
        passed.code() == Some(0) && passed.out.contains("runs on beta"),
        "{passed:?}\n{}",
        pair.logs()
    );
    assert!(
        pair.prober.query(|seen| seen.first(from, "beta")).is_some(),
        "beta never served"
    );
    pair.wait_until_serving("alpha");

    // Close the output pipe of `systole drill` midway, by piping it into `head`.
    pair.wait("a pair that may be tried", |pair| {
        Ok(pair.alpha.systole(&["drill", "--dry-run"]).code() == Some(0))
    });
    let from = Instant::now();
    pair.alpha
        .node
        .sh("systole drill --yes | head -n 4")
        .unwrap();
    assert!(
        pair.prober.query(|seen| seen.first(from, "beta")).is_some(),
        "beta never served"
    );
    pair.wait_until_serving("alpha");

    killed(&mut pair);
    pair.wait("a pair that may be tried", |pair| {
        Ok(pair.alpha.systole(&["drill", "--dry-run"]).code() == Some(0))
    });
    let next = pair.alpha.systole(&["drill", "--yes"]);
    assert!(
        next.code() == Some(1) && next.out.contains("an earlier drill was interrupted"),
        "{next:?}"
    );
    assert!(next.err.contains("has just moved"), "{next:?}");
    pair.wait_until_serving("alpha");

    killed(&mut pair);
    let restart = pair.alpha.systole(&["restart"]);
    assert_eq!(restart.code(), Some(0), "{restart:?}");
    pair.alpha.daemon().wait(TIMEOUT).unwrap().expect("it ends");
    pair.alpha.start();
    pair.wait_until_serving("alpha");
    pair.wait("its word", |pair| {
        Ok(pair.alpha.daemon_log().contains("A drill was interrupted"))
    });

    // A drill is refused while the peer is down.
    pair.beta.power_cut();
    pair.wait("alpha to know it", |pair| {
        Ok(pair.alpha.peer_state("beta") == "dead")
    });
    let refused = pair.alpha.systole(&["drill", "--yes"]);
    assert!(
        refused.code() == Some(1) && refused.err.contains("a drill needs a healthy cluster"),
        "{refused:?}"
    );
}

#[test]
fn drill_passes_only_after_the_notification_is_confirmed() {
    systole_lab::require_program("script");
    let mut pair = pair("off", HARESOURCES);
    collect_notifications(&mut pair);
    pair.up();
    pair.wait("a pair that may be tried", |pair| {
        Ok(pair.alpha.systole(&["drill", "--dry-run"]).code() == Some(0))
    });
    let typed = "mkfifo /run/keys; exec 3<>/run/keys; printf 'y\\nn\\n' >&3";
    let drill = pair
        .alpha
        .node
        .sh(&format!(
            "{typed}; script -qec 'systole drill' /dev/null <&3"
        ))
        .unwrap();
    assert!(
        drill
            .out
            .contains("Did every recipient receive the test notification?"),
        "{drill:?}"
    );
    assert!(
        drill.code() == Some(1)
            && drill
                .out
                .contains("the switchovers passed, but the notification test failed"),
        "{drill:?}"
    );
}

#[test]
fn no_failover_happens_during_maintenance() {
    let mut pair = pair("on", HARESOURCES);
    pair.up();
    wait_until_at_rest(&pair);
    let from = Instant::now();
    let on = pair.beta.systole(&[
        "maintenance",
        "ON",
        "192.168.1.236",
        "--for",
        "1h30m",
        "--why",
        "new cable",
    ]);
    assert!(
        on.code() == Some(0)
            && on.out.contains("NOT taken over")
            && on.out.contains("ends automatically"),
        "{on:?}"
    );
    for member in [&pair.alpha, &pair.beta] {
        let status = member.systole(&["status"]);
        assert!(
            status.code() == Some(1) && status.out.contains("(new cable): nothing is restarted"),
            "{status:?}"
        );
        let moved = member.systole(&["takeover"]);
        assert!(
            moved.code() == Some(1) && moved.err.contains("systole maintenance off"),
            "{moved:?}"
        );
    }

    signal(&pair.alpha.apache(), Signal::KILL);
    pair.wait("the word that it is left", |pair| {
        Ok(pair
            .alpha
            .daemon_log()
            .contains("not restarted during maintenance"))
    });
    let status = pair.alpha.systole(&["status"]);
    assert!(
        status.code() == Some(2) && status.out.contains("is not recovered during maintenance"),
        "{status:?}"
    );
    // Cut all heartbeats, and make the service address unreachable.
    pair.alpha.node.unplug().unwrap();
    pair.cable.cut();
    let unheard = |member: &TestNode| {
        member
            .daemon_log()
            .contains("failover is paused during maintenance")
    };
    pair.wait("beta alone", |pair| {
        Ok(pair.beta.peer_state("alpha") == "dead" && unheard(&pair.beta))
    });
    let heart = pair.alpha.daemon().pid();
    signal(&[heart], Signal::KILL);
    pair.wait("hands without heart", |pair| {
        Ok(pair
            .alpha
            .daemon_log()
            .contains("Services keep running without the daemon"))
    });
    // Wait for longer than the kernel keeps a service address without renewal. That lifetime is
    // derived from deadtime.
    pair.idle(2 * crate::pair::DEADTIME).unwrap();
    assert_eq!(pair.holders.now().unwrap(), ["alpha"], "{}", pair.logs());
    assert!(
        pair.alpha.apache().is_empty() && pair.beta.apache().is_empty(),
        "{}",
        pair.logs()
    );

    pair.alpha.start();
    pair.wait("the next hands", |pair| {
        Ok(pair
            .alpha
            .daemon_log()
            .contains("The process that runs the resources is ready"))
    });
    pair.alpha.node.plug().unwrap();
    pair.cable.restore();
    pair.wait("both active", |pair| {
        Ok(pair.alpha.peer_state("beta") == "active" && pair.beta.peer_state("alpha") == "active")
    });
    assert!(
        pair.alpha.apache().is_empty() && pair.holders.now().unwrap() == ["alpha"],
        "{}",
        pair.logs()
    );
    let off = pair.alpha.systole(&["maintenance", "off"]);
    assert_eq!(off.code(), Some(0), "{off:?}");
    pair.wait_until_serving("alpha");
    pair.assert_undisturbed("alpha", from);
    let now = pair.beta.systole(&["maintenance"]);
    assert!(
        now.code() == Some(0) && now.out.contains("maintenance is off"),
        "{now:?}"
    );
}

#[test]
fn stop_during_maintenance_keeps_services_and_notifies_once() {
    let mut pair = pair("on", HARESOURCES);
    collect_notifications(&mut pair);
    pair.up();
    wait_until_at_rest(&pair);
    let count = |pair: &TestPair| {
        let all = pair.both().map(notifications).concat();
        all.iter()
            .filter(|text| text.contains(", over after ") && text.contains("maintenance of"))
            .count()
    };
    let from = Instant::now();
    let apache = pair.alpha.apache_main();
    assert_eq!(
        pair.beta
            .systole(&["maintenance", "on", "--for", "10 min"])
            .code(),
        Some(0)
    );
    pair.alpha.stop();
    pair.wait("alpha dead", |pair| {
        Ok(pair.beta.peer_state("alpha") == "dead")
    });
    pair.wait_until_responding("alpha");
    pair.alpha.start();
    pair.wait("both active", |pair| {
        Ok(pair.alpha.peer_state("beta") == "active" && pair.beta.peer_state("alpha") == "active")
    });
    pair.wait("alpha to have kept it", |pair| {
        Ok(pair.alpha.daemon_log().contains("runs on here as it was"))
    });
    assert_eq!(pair.alpha.systole(&["maintenance", "off"]).code(), Some(0));
    pair.wait_until_serving("alpha");
    pair.assert_undisturbed("alpha", from);
    assert_eq!(
        pair.alpha.apache_main(),
        apache,
        "the same Apache\n{}",
        pair.logs()
    );
    pair.wait("the notification of its end", |pair| Ok(count(pair) > 0));
    assert_eq!(count(&pair), 1, "{:?}", pair.both().map(notifications));
}

#[test]
fn services_of_a_stopped_daemon_stop_when_maintenance_ends() {
    let mut pair = pair("on", HARESOURCES);
    pair.up();
    wait_until_at_rest(&pair);
    let from = Instant::now();
    assert_eq!(
        pair.alpha
            .systole(&["maintenance", "on", "--for", "12"])
            .code(),
        Some(0)
    );
    pair.alpha.stop();
    pair.wait_for_response("alpha", Instant::now());
    assert_eq!(
        pair.alpha.systole(&["status"]).code(),
        Some(3),
        "{}",
        pair.logs()
    );
    let moved = pair.first_page("beta", from).unwrap() - from;
    assert!(
        moved > Duration::from_secs(12),
        "moved after {moved:?}\n{}",
        pair.logs()
    );
    pair.wait("Apache to have ended on alpha", |pair| {
        Ok(pair.alpha.apache().is_empty())
    });
    pair.wait_until_serving("beta");
}

#[test]
fn failover_resumes_when_maintenance_expires() {
    let mut pair = pair("on", HARESOURCES);
    pair.up();
    wait_until_at_rest(&pair);
    let from = Instant::now();
    let span = Duration::from_secs(12);
    let on = pair.alpha.systole(&["maintenance", "on", "--for", "12"]);
    assert_eq!(on.code(), Some(0), "{on:?}");
    pair.alpha.power_cut();
    let moved = pair.first_page("beta", from).unwrap() - from;
    assert!(moved > span, "moved after {moved:?}\n{}", pair.logs());
    pair.wait_until_serving("beta");
}
