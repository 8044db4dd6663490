//! `systole keygen` and `systole keys rotate` on a serving pair.

use crate::hostile::quiet_period::QuietPeriod;
use crate::pair::{HARESOURCES, TestNode, TestPair, pair, pair_with};
use std::time::{Duration, Instant};
use systole_lab::TestPermit;

fn authkeys(member: &TestNode) -> String {
    std::fs::read_to_string(member.node.disk("/etc/ha.d/authkeys")).unwrap()
}

/// Runs a whole rotation, piping the key line from alpha to beta as ssh would.
fn rotate(pair: &TestPair, options: &str) {
    let handed = pair.alpha.node.disk("/var/line");
    std::fs::remove_file(&handed).ok();
    let mut first = pair
        .alpha
        .node
        .spawn(
            "rotate",
            &[
                "sh",
                "-c",
                &format!("systole keys rotate {options} >/var/line"),
            ],
        )
        .unwrap();
    let line = || std::fs::read_to_string(&handed).unwrap_or_default();
    pair.wait("the line", |_| Ok(line().ends_with('\n')));
    pair.beta.sh(&format!(
        "echo '{}' | systole keys rotate --join",
        line().trim()
    ));
    let ended = first.wait(Duration::from_secs(60)).unwrap();
    assert!(
        ended.is_some_and(|status| status.success()),
        "{:?}",
        std::fs::read_to_string(first.log())
    );
    for member in pair.both() {
        let number = line().split(' ').next().unwrap().to_owned();
        assert_eq!(
            authkeys(member),
            format!("# ours\nauth {number}\n{}", line())
        );
    }
}

fn with_crc(mut pair: TestPair) -> TestPair {
    pair.write("authkeys", "# ours\nauth 1\n1 crc\n", 0o600);
    pair.up();
    pair.wait("the keys of both", |pair| {
        Ok(!pair
            .both()
            .iter()
            .any(|member| member.sh("systole keys").contains("has not reported")))
    });
    pair
}

/// Returns how many heartbeats of its peer each node has missed. The count includes start-up, when
/// a heartbeat on a link that has just opened can overtake an earlier one on the serial link.
fn lost_heartbeats(pair: &TestPair) -> [u64; 2] {
    [(&pair.alpha, 1), (&pair.beta, 0)].map(|(member, peer)| {
        let status = member.cli_status();
        status["nodes"][peer]["silence"]["lost"].as_u64().unwrap()
    })
}

fn nothing_was_lost(pair: &TestPair, quiet_period: &QuietPeriod, lost_before: [u64; 2]) {
    quiet_period.holds(pair, "alpha", "changes of the key");
    assert!(
        !quiet_period
            .lines(pair)
            .iter()
            .any(|line| line.contains("frame(s) refused")),
        "{}",
        pair.logs()
    );
    assert_eq!(lost_heartbeats(pair), lost_before, "{}", pair.logs());
}

#[test]
fn a_pair_goes_from_crc_to_sealed_keys_and_back_and_loses_no_beat() {
    let pair = with_crc(pair("off", HARESOURCES));
    assert!(
        pair.alpha
            .systole(&["check"])
            .out
            .contains("heartbeats are not encrypted")
    );
    let quiet_period = QuietPeriod::from_now(&pair);
    let lost_before = lost_heartbeats(&pair);
    for (options, method) in [
        ("", "sealed"),
        ("", "sealed"),
        ("--method sha1", "sha1"),
        ("--method CRC", "crc"),
    ] {
        rotate(&pair, options);
        assert_eq!(
            pair.beta.cli_status()["protection"]["signs"]["method"],
            method
        );
    }
    nothing_was_lost(&pair, &quiet_period, lost_before);
    assert_eq!(pair.alpha.sh("stat -c %a /etc/ha.d/authkeys").trim(), "600");
}

#[test]
fn a_change_waits_for_the_other_node_and_survives_mistakes() {
    let mut pair = with_crc(pair("off", HARESOURCES));
    let from = Instant::now();
    let alone = pair.alpha.systole(&["keys", "rotate", "--wait", "1"]);
    assert!(
        alone.code() == Some(1) && alone.err.contains("beta does not have the new key yet"),
        "{alone:?}"
    );
    let line = alone.out.trim();
    pair.wait("beta to know", |pair| {
        Ok(pair
            .beta
            .systole(&["status"])
            .out
            .contains("alpha: step 1 of 3"))
    });

    let before = authkeys(&pair.beta);
    let second = pair.beta.systole(&["keys", "rotate"]);
    assert!(
        second.code() == Some(1) && second.err.contains("alpha has already started a rotation"),
        "{second:?}"
    );
    let join = |line: &str| {
        pair.beta
            .node
            .sh(&format!(
                "echo '{line}' | systole keys rotate --join --wait 1"
            ))
            .unwrap()
    };
    let cut = join(&line[..40]);
    assert!(
        cut.code() == Some(1) && cut.err.contains("it has 31") && !cut.err.contains(&line[9..40]),
        "{cut:?}"
    );
    assert_eq!(authkeys(&pair.beta), before);
    let mistyped = join(&format!(
        "{}{}",
        &line[..line.len() - 1],
        if line.ends_with('0') { 1 } else { 0 }
    ));
    assert!(
        mistyped.code() == Some(1) && mistyped.err.contains("alpha has a different new key"),
        "{mistyped:?}"
    );
    assert!(authkeys(&pair.beta).contains("auth 1\n"));

    // Beta reaches step 2 of the key rotation while no command runs on alpha, and keeps that
    // progress when its daemon restarts.
    let waits = join(line);
    assert!(
        waits.code() == Some(1) && waits.err.contains("alpha is a step behind"),
        "{waits:?}"
    );
    pair.beta.stop();
    pair.wait("beta gone", |pair| {
        Ok(pair.alpha.peer_state("beta") == "dead")
    });
    let unheard = pair.alpha.systole(&["keys", "rotate", "--wait", "1"]);
    assert!(
        unheard.code() == Some(1) && unheard.err.contains("cannot reach each other"),
        "{unheard:?}"
    );
    pair.beta.start();
    pair.wait_until_both_active();
    let mut other = pair
        .beta
        .node
        .spawn("rotate", &["systole", "keys", "rotate"])
        .unwrap();
    assert_eq!(pair.alpha.sh("systole keys rotate").trim(), line);
    assert!(
        other
            .wait(Duration::from_secs(60))
            .unwrap()
            .is_some_and(|status| status.success())
    );
    assert_eq!(
        pair.both().map(authkeys),
        [(); 2].map(|()| format!("# ours\nauth 2\n{line}\n"))
    );
    pair.assert_undisturbed("alpha", from);
}

#[test]
fn keygen_writes_a_file_that_check_takes_and_overwrites_none() {
    let pair = pair("off", HARESOURCES);
    let before = authkeys(&pair.alpha);
    let refused = pair.alpha.systole(&["keygen", "--write"]);
    assert!(
        refused.code() == Some(1) && refused.err.contains("systole keys rotate"),
        "{refused:?}"
    );
    assert_eq!(authkeys(&pair.alpha), before);
    assert_eq!(pair.alpha.systole(&["keys", "rotate"]).code(), Some(3));
    pair.alpha
        .sh("rm /etc/ha.d/authkeys && umask 0 && systole keygen --write");
    let checked = pair.alpha.systole(&["check"]).out;
    assert!(
        checked.contains("heartbeats are encrypted (key 1)") && !checked.contains("authkeys:"),
        "{checked}"
    );
    assert_ne!(pair.alpha.sh("systole keygen"), authkeys(&pair.alpha));
}

#[test]
#[ignore = "make soak"]
fn a_thousand_changes_of_the_key_lose_no_beat() {
    let _alone = TestPermit::alone();
    let files = "keepalive 20ms\nwarntime 1\ndeadtime 2\ninitdead 4\nbcast eth0\nauto_failback off\nnode alpha beta\n";
    let pair = with_crc(pair_with(files));
    let quiet_period = QuietPeriod::from_now(&pair);
    let lost_before = lost_heartbeats(&pair);
    (0..1000).for_each(|_| rotate(&pair, ""));
    nothing_was_lost(&pair, &quiet_period, lost_before);
    quiet_period.no_heartbeat_was_late(&pair);
    let failed = pair
        .prober
        .query(|seen| seen.failed(quiet_period.from, Instant::now()));
    println!(
        "1,000 changes in {:.0?}; {failed} requests failed",
        quiet_period.from.elapsed()
    );
}
