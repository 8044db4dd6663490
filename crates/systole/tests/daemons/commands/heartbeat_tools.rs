//! Heartbeat's command-line tools on a real pair: their output and exit status with a running,
//! stopped or frozen daemon, and the scripts in rc.d.
use crate::pair::{HARESOURCES, TestNode, TestPair, pair, signal, write};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use systole_lab::{LabOutput, LegacyHeartbeat};

/// The directory of Systole's tools. The full path is needed because Heartbeat's may be installed
/// too.
const OURS: &str = "/opt/systole/bin";

/// Runs one of Systole's Heartbeat-compatible tools. Returns its exit status, standard output and
/// standard error.
fn run_tool(member: &TestNode, line: &str) -> (Option<i32>, String, String) {
    let line = format!("{OURS}/{line}");
    let ended: LabOutput = member
        .node
        .run(&line.split_whitespace().collect::<Vec<_>>())
        .unwrap();
    (ended.code(), ended.out, ended.err)
}

fn assert_output(pair: &TestPair, line: &str, code: i32, out: &str) {
    let (got, output, error) = run_tool(&pair.alpha, line);
    assert_eq!(
        (got, output.as_str()),
        (Some(code), out),
        "{line}: {error}\n{}",
        pair.logs()
    );
}

/// Asserts that a command exits with `code`, prints nothing on stdout, and prints `words` on
/// stderr.
fn assert_refused(pair: &TestPair, line: &str, code: i32, words: &str) {
    let (got, output, error) = run_tool(&pair.alpha, line);
    assert_eq!(
        (got, output.as_str()),
        (Some(code), ""),
        "{line}: {error}\n{}",
        pair.logs()
    );
    assert!(error.contains(words), "{line}: {error}");
}

#[test]
fn cl_status_answers_as_it_always_did() {
    let mut pair = pair("on", HARESOURCES);
    assert_output(
        &pair,
        "cl_status hbstatus",
        1,
        "Heartbeat is stopped on this machine.\n",
    );
    assert_refused(
        &pair,
        "cl_status rscstatus",
        1,
        "Cannot signon with heartbeat",
    );
    assert_refused(
        &pair,
        "cl_status nonsense",
        11,
        "nonsense: invalid sub-command.",
    );
    pair.up();
    running(&pair);
    assert_output(&pair, "cl_status rscstatus", 0, "local\n");
    assert_eq!(
        run_tool(&pair.beta, "cl_status rscstatus"),
        (Some(0), "none\n".into(), String::new())
    );

    // While the heart process is frozen, a cached status must not be presented as current.
    check_frozen_daemon(&mut pair);

    pair.alpha.daemon().signal(Signal::TERM).unwrap();
    pair.alpha
        .daemon()
        .wait(Duration::from_secs(60))
        .unwrap()
        .expect("a clean stop");
    assert_output(
        &pair,
        "cl_status hbstatus",
        1,
        "Heartbeat is stopped on this machine.\n",
    );
    pair.wait_until_serving("beta");
    assert_eq!(
        run_tool(&pair.beta, "cl_status rscstatus").1,
        "all\n",
        "all there is runs on beta"
    );
    assert_eq!(
        run_tool(&pair.beta, "cl_status nodestatus alpha"),
        (Some(1), "dead\n".into(), String::new())
    );
}

fn running(pair: &TestPair) {
    let version = env!("CARGO_PKG_VERSION");
    let nodes = "\nbeta\tactive\t(nodetype: normal)\n\t/dev/ttyS0\tup\n\teth0\tup\n\
                 \nalpha\tactive\t(nodetype: normal)\n\t/dev/ttyS0\tup\n\teth0\tup\n";
    pair.wait("both links of beta", |pair| {
        Ok(["eth0", "/dev/ttyS0"]
            .iter()
            .all(|link| pair.alpha.link_up("beta", link)))
    });
    assert_output(
        pair,
        "cl_status hbstatus",
        0,
        "Heartbeat is running on this machine.\n",
    );
    assert_output(
        pair,
        "cl_status hbstatus -v",
        0,
        &format!("version:\tsystole {version}\nmanaged by:\t\"haresources\"\n{nodes}"),
    );
    assert_output(pair, "cl_status listnodes", 0, "beta\nalpha\n");
    assert_output(pair, "cl_status listnodes -v", 0, nodes);
    assert_output(pair, "cl_status listnodes -p", 0, "");
    assert_output(pair, "cl_status nodestatus beta", 0, "active\n");
    assert_output(
        pair,
        "cl_status nodestatus -m beta",
        0,
        "The cluster node beta is active\n",
    );
    assert_output(pair, "cl_status nodetype beta", 0, "normal\n");
    assert_output(pair, "cl_status nodeweight beta", 0, "100\n");
    assert_output(pair, "cl_status nodesite beta", 0, "\n");
    assert_output(
        pair,
        "cl_status listhblinks beta",
        0,
        "\t/dev/ttyS0\n\teth0\n",
    );
    assert_output(pair, "cl_status hblinkstatus beta eth0", 0, "up\n");
    assert_output(pair, "cl_status clientstatus beta ipfail", 1, "offline\n");
    assert_output(
        pair,
        "cl_status rscstatus -m",
        0,
        "This node is holding local resources.\n",
    );
    assert_output(pair, "cl_status hbparameter -p keepalive", 0, "200ms\n");
    assert_output(pair, "cl_status hbparameter -p udpport", 0, "694\n");
    assert_refused(
        pair,
        "cl_status hbparameter -p watchdog",
        1,
        "Cannot get parameter watchdog's value",
    );
    assert_refused(pair, "cl_status nodestatus", 11, "Not enough parameters.");
    assert_refused(
        pair,
        "cl_status nodestatus gamma",
        11,
        "incorrect node name",
    );
    assert_refused(
        pair,
        "cl_status hblinkstatus beta eth9",
        13,
        "Cannot get heartbeat link status",
    );
}

fn check_frozen_daemon(pair: &mut TestPair) {
    pair.alpha.daemon().signal(Signal::STOP).unwrap();
    assert_refused(
        pair,
        "cl_status rscstatus",
        12,
        "does not answer within 5 s",
    );
    pair.alpha.daemon().signal(Signal::CONT).unwrap();
    pair.wait_until_serving("alpha");

    // If the hands process, which serves the control socket, hangs, the daemon replaces it and the
    // tool's pending request fails.
    for (tool, code) in [("cl_status hbstatus", 13), ("hb_standby", 1)] {
        let hands = pair.alpha.hands()[0];
        assert!(signal(&[hands], Signal::STOP));
        assert_refused(pair, tool, code, "closed the connection before it answered");
        pair.wait("an answer of the next one", |pair| {
            Ok(run_tool(&pair.alpha, "cl_status hbstatus").0 == Some(0))
        });
    }
    pair.wait_until_serving("alpha");
}

/// Runs a tool that must move the group, and returns its output.
fn run_move(pair: &TestPair, line: &str) -> String {
    let (code, output, error) = run_tool(&pair.alpha, line);
    if code == Some(0) {
        return output;
    }

    // If the hands process has ended, only its successor logs why.
    for node in [&pair.alpha, &pair.beta] {
        pair.wait(&format!("a status after `{line}` said: {error}"), |_| {
            Ok(run_tool(node, "cl_status hbstatus").0 == Some(0))
        });
    }
    panic!("`{line}` exited with {code:?}: {error}\n{}", pair.logs());
}

#[test]
fn moves_wait_for_their_result() {
    let mut pair = pair("on", HARESOURCES);
    for tool in ["hb_standby", "hb_takeover all"] {
        assert_refused(&pair, tool, 1, "systoled is not running");
    }
    assert_refused(
        &pair,
        "hb_standby everything",
        1,
        "wrong resources(everything).",
    );
    pair.up();
    let from = Instant::now();
    let out = run_move(&pair, "hb_standby");
    assert!(out.contains("Going standby [all].\n"), "{out}");
    // The switchover is complete when the tool returns.
    assert_eq!(pair.holders.now().unwrap(), ["beta"], "{}", pair.logs());
    pair.wait_until_serving("beta");
    run_move(&pair, "hb_takeover local");
    assert_eq!(pair.holders.now().unwrap(), ["alpha"], "{}", pair.logs());
    pair.wait_until_serving("alpha");
    run_move(&pair, "hb_standby --force local");
    pair.wait_until_serving("beta");
    pair.assert_no_split_brain(from);

    assert_refused(
        &pair,
        "hb_addnode",
        1,
        "usage: hb_addnode <node> <node> ...",
    );
    assert_refused(&pair, "hb_addnode gamma", 1, "node gamma");
    assert_output(
        &pair,
        "hb_addnode beta",
        0,
        "hb_addnode: beta is already in ha.cf; nothing to do\n",
    );
    assert_refused(&pair, "hb_delnode gamma", 1, "ha.cf has no node gamma");
    assert_refused(&pair, "hb_delnode beta", 1, "Stop systoled on beta");
    assert_refused(&pair, "hb_setweight alpha 200", 1, "nothing was set");
    assert_refused(&pair, "hb_setsite alpha here/there", 1, "nothing was set");
    assert_output(&pair, "cl_status listnodes", 0, "beta\nalpha\n");
    assert_eq!(
        pair.beta.peer_state("alpha"),
        "active",
        "none of this was heard by anybody"
    );
}

#[test]
fn heartbeat_starts_and_stops_the_node() {
    let pair = pair("on", HARESOURCES);
    assert_output(
        &pair,
        "heartbeat -s",
        3,
        "heartbeat is stopped. No process\n",
    );
    assert_output(
        &pair,
        "heartbeat -k",
        0,
        "INFO: Heartbeat already stopped.\n",
    );
    assert_refused(&pair, "heartbeat -r", 1, "run `heartbeat` to start it");
    assert_refused(&pair, "heartbeat -z", 2, "unknown option -z");
    write(&pair.alpha.node, "haresources", "nobody apache2\n", 0o644);
    assert_refused(&pair, "heartbeat", 6, "nobody");
    assert_output(
        &pair,
        "heartbeat -s",
        3,
        "heartbeat is stopped. No process\n",
    );
    write(&pair.alpha.node, "haresources", HARESOURCES, 0o644);

    let (code, out, error) = run_tool(&pair.alpha, "heartbeat");
    assert_eq!(code, Some(0), "{error}");
    let pid = out
        .trim()
        .strip_prefix("heartbeat: started [pid ")
        .and_then(|rest| rest.strip_suffix("]."))
        .unwrap();
    assert_output(
        &pair,
        "heartbeat -s",
        0,
        &format!("heartbeat OK [pid {pid} et al] is running on alpha [alpha]...\n"),
    );
    assert_output(
        &pair,
        "heartbeat",
        0,
        &format!("heartbeat: already running [pid {pid}].\n"),
    );
    assert_output(
        &pair,
        "cl_status hbstatus",
        0,
        "Heartbeat is running on this machine.\n",
    );
    assert_output(
        &pair,
        "heartbeat -r",
        0,
        "heartbeat: Configuration unchanged.\n",
    );
    pair.wait_until_serving("alpha");

    write(&pair.alpha.node, "haresources", HARESOURCES, 0o644);
    assert_output(
        &pair,
        "heartbeat -r",
        0,
        "heartbeat: Configuration unchanged.\n",
    );
    write(
        &pair.alpha.node,
        "haresources",
        &format!("{HARESOURCES}alpha 192.168.1.237/24/eth0\n"),
        0o644,
    );
    assert_refused(
        &pair,
        "heartbeat -r",
        1,
        "changed since the daemon started: haresources",
    );
    write(&pair.alpha.node, "authkeys", "auth 1\n", 0o600);
    assert_refused(
        &pair,
        "heartbeat -r",
        6,
        "the daemon keeps running with its previous configuration",
    );

    let seen = pair.alpha.node.processes().unwrap();
    let heart = seen
        .iter()
        .find(|p| p.command_line == "systoled --log syslog")
        .expect("started under its own name");
    let heart = heart.pid;
    assert!(signal(&[heart], Signal::STOP));
    assert_refused(&pair, "heartbeat -k", 1, "is suspended (SIGSTOP)");
    assert!(signal(&[heart], Signal::CONT));

    assert_output(&pair, "heartbeat -k", 0, "");
    assert_output(
        &pair,
        "heartbeat -s",
        3,
        "heartbeat is stopped. No process\n",
    );
    assert_eq!(pair.holders.now().unwrap(), Vec::<String>::new());
    assert_eq!(pair.alpha.apache(), Vec::<u32>::new());

    // Errors after the configuration was read are reported too.
    write(
        &pair.alpha.node,
        "authkeys",
        "auth 1\n1 sha1 a-secret-of-the-test\n",
        0o600,
    );
    pair.alpha
        .node
        .sh("rm -r /run/systole && touch /run/systole")
        .unwrap()
        .ok("a file there")
        .unwrap();
    assert_refused(
        &pair,
        "heartbeat",
        1,
        "cannot create directory /run/systole",
    );
    assert_output(
        &pair,
        "heartbeat -s",
        3,
        "heartbeat is stopped. No process\n",
    );
}

#[test]
fn cl_respawn_restarts_until_the_magic_exit_status() {
    let pair = pair("on", HARESOURCES);
    let program = "echo again >>/tmp/runs; exit $((99 + $(wc -l </tmp/runs)))";
    let line = format!("{OURS}/cl_respawn -m 101 -p /tmp/pid sh -c '{program}'");
    let ended = pair.alpha.node.sh(&line).unwrap();
    assert_eq!(ended.code(), Some(0), "{}", ended.err);
    let left = pair.alpha.node.sh("cat /tmp/runs; ls /tmp/pid").unwrap();
    assert_eq!(
        left.out, "again\nagain\n",
        "two runs, and the file with the process id is gone"
    );
    assert!(
        ended
            .err
            .contains("sh exited (exit status: 100); restarting it"),
        "{}",
        ended.err
    );

    // On SIGTERM, `cl_respawn` also stops the program that it runs.
    let mut respawn = pair
        .alpha
        .node
        .spawn("respawn", &["/opt/systole/bin/cl_respawn", "sleep", "1000"])
        .unwrap();
    let sleeps = |pair: &TestPair| {
        pair.alpha
            .node
            .processes()
            .unwrap()
            .iter()
            .any(|p| p.command_line == "sleep 1000")
    };
    pair.wait("the program to run", |pair| Ok(sleeps(pair)));
    respawn.signal(Signal::TERM).unwrap();
    assert_eq!(
        respawn
            .wait(Duration::from_secs(60))
            .unwrap()
            .and_then(|status| status.code()),
        Some(0)
    );
    assert!(!sleeps(&pair));
    assert_refused(
        &pair,
        "cl_respawn -m many true",
        2,
        "invalid exit status many",
    );
    assert_refused(
        &pair,
        "cl_respawn /nonexistent",
        1,
        "cannot run /nonexistent",
    );
}

#[test]
fn rc_d_scripts_run_when_the_peer_changes_state() {
    let mut pair = pair("on", HARESOURCES);
    let script =
        "#!/bin/sh\necho \"$1 $HA_t $HA_src $HA_st $HA_OSTATUS $HA_CURHOST\" >>/var/log/hook\n";
    write(&pair.alpha.node, "rc.d/status", script, 0o755);
    // Heartbeat's stock `rc.d/status` script must not be run: it would start a dead node's groups
    // without Systole's knowledge.
    write(
        &pair.beta.node,
        "rc.d/status",
        "#!/bin/sh\ntouch /var/log/hook\n/bin/mach_down $HA_src\n",
        0o755,
    );
    let checked = pair.alpha.systole(&["check"]);
    assert!(
        checked
            .out
            .contains("rc.d/status: runs when a peer's state changes"),
        "{}",
        checked.out
    );
    let checked = pair.beta.systole(&["check"]);
    assert!(
        checked
            .out
            .contains("rc.d/status: not run: it calls mach_down"),
        "{}",
        checked.out
    );

    pair.up();
    // The script may see different states of the local node, because either node may receive the
    // other's heartbeat first.
    let heard = |pair: &TestPair, state: &str, own: &[&str]| {
        let text =
            std::fs::read_to_string(pair.alpha.node.disk("/var/log/hook")).unwrap_or_default();
        let wanted = |own: &&str| {
            text.lines()
                .any(|line| line == format!("status status beta {state} {own} alpha"))
        };
        Ok(own.iter().any(wanted))
    };
    pair.wait("beta active, told to the script", |pair| {
        heard(pair, "active", &["up", "active"])
    });
    pair.beta.daemon().signal(Signal::TERM).unwrap();
    pair.wait("beta gone, told to the script", |pair| {
        heard(pair, "dead", &["active"])
    });
    pair.beta
        .daemon()
        .wait(Duration::from_secs(60))
        .unwrap()
        .expect("a clean stop");
    assert!(
        !pair.beta.node.disk("/var/log/hook").exists(),
        "{}",
        pair.logs()
    );
    assert!(
        pair.logs()
            .contains("rc.d/status is not run: it calls mach_down"),
        "{}",
        pair.logs()
    );
}

/// Queries that Heartbeat and Systole must answer identically on a healthy pair.
const ALIKE: [&str; 31] = [
    "hbstatus",
    "hbstatus -m",
    "listnodes",
    "listnodes -m",
    "listnodes -n",
    "listnodes -p",
    "nodestatus alpha",
    "nodestatus BETA",
    "nodestatus -m beta",
    "nodestatus beta -m",
    "nodestatus gamma",
    "nodestatus",
    "nodetype beta",
    "nodetype -m beta",
    "nodetype gamma",
    "nodeweight alpha",
    "nodeweight -m beta",
    "nodeweight gamma",
    "nodesite beta",
    "nodesite -m beta",
    "listhblinks alpha",
    "listhblinks -m -v beta",
    "listhblinks gamma",
    "hblinkstatus beta eth0",
    "hblinkstatus -m beta /dev/ttyS0",
    "hblinkstatus beta eth9",
    "hblinkstatus beta",
    "hbparameter -p keepalive",
    "hbparameter -m -p baud",
    "hbparameter -p node",
    "nonsense",
];

#[test]
fn cl_status_output_matches_heartbeat() {
    LegacyHeartbeat::require();
    let mut pair = pair("on", HARESOURCES);
    LegacyHeartbeat::install(&pair.alpha.node).unwrap();
    LegacyHeartbeat::on(&pair.alpha.node).start().unwrap();
    pair.beta.start();
    let theirs = |pair: &TestPair, line: &str| {
        let ended = LegacyHeartbeat::on(&pair.alpha.node)
            .cl_status(&line.split_whitespace().collect::<Vec<_>>())
            .unwrap();
        (ended.code(), ended.out)
    };
    pair.wait("both to see each other on both links", |pair| {
        let well = |line: &str, other: &str| {
            let questions = [
                format!("nodestatus {other}"),
                format!("hblinkstatus {other} eth0"),
            ];
            let serial = format!("hblinkstatus {other} /dev/ttyS0");
            let answer = |question: &String| match line {
                "theirs" => theirs(pair, question).0,
                _ => run_tool(&pair.beta, &format!("cl_status {question}")).0,
            };
            questions
                .iter()
                .chain([&serial])
                .all(|question| answer(question) == Some(0))
        };
        Ok(well("ours", "alpha") && well("theirs", "beta"))
    });
    for line in ALIKE {
        let (code, out, error) = run_tool(&pair.beta, &format!("cl_status {line}"));
        assert_eq!(
            (code, out),
            theirs(&pair, line),
            "cl_status {line}: {error}"
        );
    }
    LegacyHeartbeat::on(&pair.alpha.node).stop().unwrap();
    // Compare the answers again with both Heartbeat and Systole stopped.
    pair.beta.daemon().signal(Signal::TERM).unwrap();
    pair.beta
        .daemon()
        .wait(Duration::from_secs(60))
        .unwrap()
        .expect("a clean stop");
    for line in [
        "hbstatus",
        "rscstatus",
        "nodestatus",
        "hbparameter -p keepalive",
        "nonsense",
    ] {
        let (code, out, error) = run_tool(&pair.beta, &format!("cl_status {line}"));
        assert_eq!(
            (code, out),
            theirs(&pair, line),
            "cl_status {line}: {error}"
        );
    }
}
