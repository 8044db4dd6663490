//! Basic behaviour of real daemons on two lab machines: starts, stops, stalls, partitions and
//! failures. Cases that `systole demo` covers are not repeated.
use crate::pair::{
    HARESOURCES, INITDEAD, TIMEOUT, TestNode, TestPair, kill, pair, pair_with_links, relaxed_pair,
    signal, write,
};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, Signal, pidfd_getfd, pidfd_open};
use std::time::{Duration, Instant};

/// An empty list of PIDs, for asserting that no process runs.
const NONE: [u32; 0] = [];

#[test]
fn started_together_the_home_node_serves_and_the_other_does_not() {
    let mut pair = relaxed_pair("on", HARESOURCES);
    let from = Instant::now();
    pair.up();
    pair.assert_undisturbed("alpha", from);
    assert_eq!(pair.beta.apache(), NONE);
    pair.wait_until_healthy(&pair.alpha);
}

#[test]
fn lone_node_serves_only_after_initdead() {
    let mut pair = pair("on", HARESOURCES);
    let from = Instant::now();
    pair.beta.start();
    pair.wait_for_response("beta", from);
    let first = pair.prober.query(|seen| seen.first(from, "beta")).unwrap();
    assert!(
        first - from >= INITDEAD,
        "served after {:?}\n{}",
        first - from,
        pair.logs()
    );
    pair.wait_until_serving("beta");
}

#[test]
fn a_stalled_standby_does_not_declare_its_healthy_peer_dead() {
    let mut pair = pair("on", HARESOURCES).with_times(5, 60);
    pair.up();
    let from = Instant::now();
    pair.beta.daemon().signal(Signal::STOP).unwrap();
    pair.wait("alpha to declare beta dead", |pair| {
        Ok(pair.alpha.peer_state("beta") == "dead")
    });
    pair.beta.daemon().signal(Signal::CONT).unwrap();
    pair.wait("alpha to see beta again", |pair| {
        Ok(pair.alpha.peer_state("beta") == "active")
    });
    pair.wait_until_serving("alpha");
    assert!(
        !pair.beta.daemon_log().contains("node alpha: is dead"),
        "{}",
        pair.logs()
    );
    pair.assert_undisturbed("alpha", from);
    assert_eq!(pair.beta.apache(), NONE, "{}", pair.logs());
}

#[test]
fn one_node_serves_after_a_stalled_active_node_resumes() {
    let mut pair = pair("off", HARESOURCES).with_times(5, 60);
    pair.up();
    let from = Instant::now();
    pair.alpha.daemon().signal(Signal::STOP).unwrap();
    // The daemon is suspended, so the kernel must remove the address when it expires.
    pair.wait_for_response("beta", from);
    assert_eq!(pair.holders.now().unwrap(), ["beta"], "{}", pair.logs());
    pair.wait_until_started(&pair.beta);
    pair.alpha.daemon().signal(Signal::CONT).unwrap();
    pair.wait_until_both_active();
    let winner = pair.sole_holder();
    pair.wait_until_serving(&winner);
    let loser = if winner == "alpha" {
        &pair.beta
    } else {
        &pair.alpha
    };
    pair.wait("the loser to stop Apache", |_| {
        Ok(loser.apache().is_empty())
    });
    pair.assert_no_split_brain(from);
}

#[test]
fn a_hung_daemons_address_expires_before_a_failover_without_arp_probes() {
    let mut pair = pair("off", HARESOURCES)
        .with_times(2, 60)
        .with_line("#@ probe off");
    pair.up();
    let from = Instant::now();
    pair.alpha.daemon().signal(Signal::STOP).unwrap();
    pair.wait_for_response("beta", from);
    pair.assert_no_split_brain(from);
    pair.alpha.daemon().signal(Signal::CONT).unwrap();
}

#[test]
fn unplugging_the_only_link_of_the_active_node_causes_failover() {
    // Make initdead so long that the test would time out if the failover waited for it.
    let mut pair = pair_with_links("bcast eth0\n", "off", HARESOURCES).with_times(5, 600);
    pair.up();
    let from = pair.alpha.node.unplug().unwrap();
    pair.wait_for_response("beta", from);
    pair.wait_for_log(
        &pair.beta,
        "alpha is silent on all links, and no host answers for the service address",
    );
    pair.wait_until_serving("beta");
    pair.wait_until_started(&pair.beta);
    let back = pair.alpha.node.plug().unwrap();
    pair.wait_until_both_active();
    pair.wait_until_serving("beta");
    pair.assert_undisturbed("beta", back);
    pair.assert_no_split_brain(from);
}

#[test]
fn a_clean_stop_hands_over_without_waiting_for_deadtime() {
    let mut pair = relaxed_pair("on", HARESOURCES);
    pair.up();
    let from = Instant::now();
    pair.alpha.daemon().signal(Signal::TERM).unwrap();
    pair.wait_for_response("beta", from);
    let status = pair.alpha.daemon().wait(TIMEOUT).unwrap();
    assert!(
        status.is_some_and(|status| status.success()),
        "{status:?}\n{}",
        pair.logs()
    );
    assert!(
        !pair.beta.daemon_log().contains("node alpha: is dead"),
        "{}",
        pair.logs()
    );
    pair.wait_until_serving("beta");
    pair.assert_no_split_brain(from);
    assert_eq!(pair.alpha.apache(), NONE);

    // With `auto_failback on`, the group fails back once when its home node returns.
    let back = Instant::now();
    pair.alpha.start();
    pair.wait_for_response("alpha", back);
    pair.wait_until_serving("alpha");
    pair.assert_no_split_brain(from);
    assert_eq!(pair.beta.apache(), NONE, "{}", pair.logs());
}

#[test]
fn standby_and_takeover_wait_for_the_result() {
    let mut pair = relaxed_pair("off", HARESOURCES);
    pair.up();
    let from = Instant::now();
    for (words, active_node) in [("standby", "beta"), ("takeover", "alpha")] {
        let done = pair.alpha.systole(&[words]);
        assert_eq!(
            done.code(),
            Some(0),
            "{}{}\n{}",
            done.out,
            done.err,
            pair.logs()
        );
        assert_eq!(
            pair.holders.now().unwrap(),
            [active_node],
            "when {words} has returned it is done"
        );
        pair.wait_until_serving(active_node);
    }
    pair.assert_no_split_brain(from);
}

#[test]
fn killed_hands_process_is_replaced_without_an_outage() {
    let mut pair = pair("on", HARESOURCES).with_times(20, 60);
    pair.up();
    let from = pair.use_tolerant_client();
    let apache = pair.alpha.apache_main();
    let hands = pair.alpha.hands();
    assert_eq!(hands.len(), 1, "{:?}", pair.alpha.node.processes());
    // Keep the socket between the daemon's two processes open, as a child process would that is
    // stuck loading from a hung disk.
    let pid = Pid::from_raw(i32::try_from(hands[0]).unwrap()).unwrap();
    let running = pidfd_open(pid, PidfdFlags::empty()).unwrap();
    let _bridge = pidfd_getfd(running, 0, PidfdGetfdFlags::empty()).unwrap();
    hands.iter().copied().for_each(kill);
    pair.wait("new hands that answer", |pair| {
        let now = pair.alpha.hands();
        Ok(now.len() == 1 && now != hands && pair.alpha.peer_state("beta") == "active")
    });
    pair.wait_for_renewal(&pair.alpha);
    pair.assert_uninterrupted("alpha", from);
    assert_eq!(
        pair.alpha.apache_main(),
        apache,
        "the same Apache\n{}",
        pair.logs()
    );
    pair.wait("the cause in the log", |pair| {
        let log = pair.alpha.daemon_log();
        Ok(log.contains("exited unexpectedly (signal: 9 (SIGKILL))")
            && log.contains("The process that runs the resources ended; restarting it"))
    });
}

#[test]
fn hands_process_has_its_own_name_and_keeps_its_command_line() {
    let mut pair = relaxed_pair("on", HARESOURCES);
    pair.up();
    let processes = pair.alpha.node.processes().unwrap();
    // Check the process name too: a child between fork and exec has its parent's command line, but
    // is named after the thread that started it.
    let found = processes
        .iter()
        .any(|process| process.name == "systole-hands" && process.command_line == "systole hands");
    assert!(found, "{processes:?}");
}

#[test]
fn hung_hands_process_is_replaced_without_failover() {
    let mut pair = pair("on", HARESOURCES).with_times(5, 60);
    pair.up();
    let from = Instant::now();
    let apache = pair.alpha.apache_main();
    let hands = pair.alpha.hands();
    assert!(signal(&[hands[0]], Signal::STOP));
    pair.wait("new hands that answer", |pair| {
        let now = pair.alpha.hands();
        Ok(now.len() == 1 && now != hands && pair.alpha.peer_state("beta") == "active")
    });
    pair.wait("the address again", |pair| {
        Ok(pair.holders.now()? == ["alpha"])
    });
    pair.wait_until_serving("alpha");
    pair.assert_undisturbed("alpha", from);
    assert_eq!(
        pair.alpha.apache_main(),
        apache,
        "Apache was not touched\n{}",
        pair.logs()
    );
    pair.wait_for_log(
        &pair.alpha,
        "The process that runs the resources did not answer for ",
    );
}

/// Simulates a dead disk: the heart process keeps sending heartbeats from memory, but no program
/// can start.
#[test]
fn node_that_cannot_execute_programs_fails_over() {
    let mut pair = pair("off", HARESOURCES).with_times(5, 60);
    pair.set_timer("hands-missing", Duration::from_secs(8));
    pair.up();
    let from = Instant::now();
    pair.alpha.keep_hands_down();
    pair.wait("beta to take over", |pair| {
        Ok(pair.holders.now()? == ["beta"])
    });
    pair.wait_until_serving("beta");
    pair.alpha.let_hands_start();
    pair.wait("alpha to be one of them", |pair| {
        Ok(pair.beta.peer_state("alpha") == "active")
    });
    pair.wait("nothing left on alpha", |pair| {
        Ok(pair.alpha.apache().is_empty())
    });
    pair.wait_until_serving("beta");
    pair.assert_no_split_brain(from);
}

#[test]
fn after_a_split_one_side_stops_and_the_winner_is_not_touched() {
    let mut pair = pair("off", HARESOURCES).with_times(5, 60);
    pair.up();
    pair.cable.cut();
    pair.alpha.node.silence(true).unwrap();
    pair.wait_until_both_dead();
    pair.wait("beta in service", |pair| Ok(!pair.beta.apache().is_empty()));
    pair.wait_until_responding("beta");
    pair.wait_until_started(&pair.beta);
    let before = pair.both().map(TestNode::apache_main);
    let healed = Instant::now();
    pair.cable.restore();
    pair.alpha.node.silence(false).unwrap();
    pair.wait_until_both_active();
    let winner = pair.sole_holder();
    pair.wait_for_response(&winner, healed);
    pair.wait_until_serving(&winner);
    let (won, lost, old) = if winner == "alpha" {
        (&pair.alpha, &pair.beta, before[0])
    } else {
        (&pair.beta, &pair.alpha, before[1])
    };
    pair.wait("the loser to stop Apache", |_| Ok(lost.apache().is_empty()));
    assert_eq!(
        won.apache_main(),
        old,
        "the winner's Apache is the one from before\n{}",
        pair.logs()
    );
}

#[test]
fn a_group_that_cannot_start_at_home_goes_to_the_peer_and_stays_there() {
    let mut pair = relaxed_pair(
        "on",
        "alpha IPaddr2::192.168.1.236/24/eth0:0 fragile apache2\n",
    );
    let script = |start: &str| {
        format!(
            "#!/bin/sh\ncase $1 in\nstart) echo x >>/var/log/fragile; {start};;\n\
             stop) rm -f /run/fragile;;\nstatus) [ -e /run/fragile ] && echo running || {{ echo stopped; exit 3; }};;\nesac\n"
        )
    };
    write(
        &pair.alpha.node,
        "resource.d/fragile",
        &script("exit 1"),
        0o755,
    );
    write(
        &pair.beta.node,
        "resource.d/fragile",
        &script("touch /run/fragile"),
        0o755,
    );
    let attempts = |pair: &TestPair| {
        std::fs::read_to_string(pair.alpha.node.disk("/var/log/fragile"))
            .map_or(0, |text| text.lines().count())
    };
    let from = Instant::now();
    pair.alpha.start();
    pair.beta.start();
    pair.wait_for_response("beta", from);
    pair.wait_until_serving("beta");
    let tried = attempts(&pair);
    assert!(
        tried > 0,
        "alpha is its home and had to try first\n{}",
        pair.logs()
    );
    // The group must stay on beta, with no further start attempts. See
    // scenarios/service-failures/start-fails-at-home for longer periods.
    assert_eq!(pair.alpha.live_status().group().fitness, "failed");
    pair.wait_until_serving("beta");
    assert_eq!(attempts(&pair), tried, "it wanders\n{}", pair.logs());
    assert_eq!(pair.alpha.apache(), NONE);
    pair.assert_no_split_brain(from);
}

#[test]
fn hands_process_notifies_the_peer_when_heart_is_killed() {
    let mut pair = relaxed_pair("off", HARESOURCES);
    pair.up();
    let from = Instant::now();
    kill(pair.alpha.daemon().pid());
    pair.wait_for_response("beta", from);
    pair.wait_until_serving("beta");
    pair.assert_no_split_brain(from);
    // The failover must follow from the shutdown notice, not from a timeout.
    assert_eq!(pair.alpha.apache(), NONE);
    pair.wait_for_log(
        &pair.alpha,
        "Notified the peers that all resources on this node are stopped.",
    );
    pair.wait_for_log(&pair.beta, "Received shutdown notice from 'alpha'.");
    assert!(
        !pair.beta.daemon_log().contains("node alpha: is dead"),
        "{}",
        pair.logs()
    );
}

#[test]
fn what_a_killed_daemon_left_running_is_cleaned_at_its_next_start() {
    let mut pair = pair("off", HARESOURCES).with_times(5, 60);
    pair.up();
    let from = Instant::now();
    pair.alpha.kill_daemon();
    pair.wait_for_response("beta", from);
    assert_eq!(
        pair.holders.now().unwrap(),
        ["beta"],
        "the address has expired on alpha\n{}",
        pair.logs()
    );
    pair.assert_no_split_brain(from);
    assert_ne!(pair.alpha.apache(), NONE, "nothing was left to clean");
    pair.alpha.start();
    pair.wait("alpha without Apache", |pair| {
        Ok(pair.alpha.apache().is_empty())
    });
    pair.wait_until_serving("beta");
    let from = Instant::now();
    pair.wait_until_both_active();
    pair.assert_undisturbed("beta", from);
}

#[test]
fn group_with_every_resource_kind_moves_in_order() {
    let line = "alpha 192.168.1.236/24/eth0 IPv6addr::fd00::99/64/eth0 marker::one::two apache2\n";
    let mut pair = relaxed_pair("off", line);
    for member in [&pair.alpha, &pair.beta] {
        let script = "#!/bin/sh\n\
            case $3 in\n\
            start) echo \"start $1 $2 $(ip addr show eth0 | grep -c -e 1.236/ -e fd00::99/)\" >>/var/marker; touch /run/marker ;;\n\
            stop) echo \"stop $1 $2 $(ip addr show eth0 | grep -c -e 1.236/ -e fd00::99/)\" >>/var/marker; rm -f /run/marker ;;\n\
            status) [ -e /run/marker ] && echo running || echo stopped ;;\n\
            esac\n";
        write(&member.node, "resource.d/marker", script, 0o755);
    }
    pair.up();
    let output = |member: &TestNode| member.node.run(&["cat", "/var/marker"]).unwrap().out;
    // Both addresses must be up while the script starts and stops.
    assert_eq!(output(&pair.alpha), "start one two 2\n", "{}", pair.logs());
    let moved = pair.alpha.systole(&["standby"]);
    assert_eq!(moved.code(), Some(0), "{}{}", moved.out, pair.logs());
    pair.wait_until_serving("beta");
    assert_eq!(
        output(&pair.alpha),
        "start one two 2\nstop one two 2\n",
        "{}",
        pair.logs()
    );
    assert_eq!(output(&pair.beta), "start one two 2\n", "{}", pair.logs());
    let addresses = |member: &TestNode| member.sh("ip addr show eth0");
    assert!(
        addresses(&pair.beta).contains("fd00::99/64"),
        "{}",
        addresses(&pair.beta)
    );
    assert!(
        !addresses(&pair.alpha).contains("fd00::99/64"),
        "{}",
        addresses(&pair.alpha)
    );
}

#[test]
fn an_address_that_somebody_removes_is_put_back() {
    let mut pair = relaxed_pair("off", HARESOURCES);
    pair.up();
    pair.alpha
        .node
        .sh("ip addr del 192.168.1.236/24 dev eth0")
        .unwrap()
        .ok("del")
        .unwrap();
    pair.wait_for_log(
        &pair.alpha,
        "192.168.1.236 was removed by another program; restored it",
    );
    pair.wait_until_serving("alpha");
    let addresses = pair
        .alpha
        .node
        .run(&["ip", "addr", "show", "eth0"])
        .unwrap()
        .out;
    assert!(addresses.contains("eth0:0"), "with its label\n{addresses}");
}
