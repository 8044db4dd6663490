//! Every node gives the same verdict, and a switchover depends on it.

use super::{both_degraded, both_healthy, degraded, ethernet_pair, started, wait_until_counted};
use crate::monitoring::notifications::wait_until_at_rest;
use crate::pair::{CLIENT, HARESOURCES, TestNode, TestPair};
use std::time::{Duration, Instant};

/// An OCF agent whose `validate-all` hangs while `/run/hang` exists.
const REDIS: &str = "#!/bin/sh\ncase $1 in\nstart) touch /run/redis;;\nstop) rm -f /run/redis;;\n\
                     monitor) test -e /run/redis || exit 7;;\nvalidate-all) test ! -e /run/hang || sleep 600;;\nesac\n";

fn shows(member: &TestNode, words: &str) -> bool {
    member.systole(&["status"]).out.contains(words)
}

#[track_caller]
fn both_show(pair: &TestPair, words: &str) {
    pair.wait(words, |pair| {
        Ok(pair.both().into_iter().all(|member| shows(member, words)))
    });
}

#[test]
fn switchover_checks_its_target_afresh_and_verifies_it() {
    let mut pair = ethernet_pair(HARESOURCES);
    for timer in ["preflight-period", "preflight-retry"] {
        pair.set_timer(timer, Duration::from_secs(3600));
    }
    let mut pair = started(pair);
    both_healthy(&pair);
    wait_until_counted(&pair, 80, 1);
    both_show(
        &pair,
        "Not verified: the start of apache2 on beta and the firewall of beta, until a drill",
    );

    let from = Instant::now();
    pair.beta.break_apache(true);
    let refused = pair.alpha.systole(&["standby"]);
    assert!(
        refused.code() != Some(0) && refused.err.contains("would fail to start on beta"),
        "{refused:?}"
    );
    both_degraded(&pair, "[service-preflight:apache2]");
    pair.assert_undisturbed("alpha", from);

    // The stray Apache is adopted, so it is no reason to refuse.
    pair.beta.break_apache(false);
    pair.beta.sh("apache2ctl start");
    degraded(&pair, &pair.beta, "apache2 runs here");
    pair.alpha.sh("systole standby");
    both_healthy(&pair);
    pair.wait("a probe of beta", |pair| {
        Ok(
            pair.alpha.cli_status()["safeguards"][0]["safeguard"] == "service"
                && pair.alpha.cli_status()["failover_ready"] == true,
        )
    });

    pair.beta.stop();
    pair.wait_until_serving("alpha");
    pair.beta.start();
    both_healthy(&pair);
    let [active, standby] = pair.both().map(|member| member.systole(&["status"]).out);
    assert!(!active.contains("until a drill"), "{active}");
    assert!(!standby.contains("the start of"), "{standby}");
    // The new daemon has yet to compare its files with those of the active node.
    pair.wait("everything to be verified", |pair| {
        Ok(!shows(&pair.alpha, "Not verified:"))
    });
}

#[test]
fn standby_without_the_default_route_is_not_ready_until_that_is_accepted() {
    let pair = ethernet_pair(HARESOURCES);
    pair.both()
        .into_iter()
        .for_each(|member| drop(member.sh("ip route del default")));
    let mut pair = started(pair);
    both_healthy(&pair);

    pair.alpha.sh(&format!("ip route add default via {CLIENT}"));
    both_degraded(&pair, "has no IPv4 default route, unlike alpha");
    pair.wait("a drill to be possible, with a warning", |pair| {
        let drill = pair.alpha.systole(&["drill", "--dry-run"]);
        Ok(drill.code() == Some(0) && drill.err.contains("[default-route:IPv4]"))
    });
    let refused = pair.alpha.systole(&["drain"]);
    assert!(
        refused.code() == Some(1) && refused.err.contains("[default-route:IPv4]"),
        "{refused:?}"
    );
    let moved = pair.alpha.systole(&["standby"]);
    assert!(
        moved.code() == Some(0) && moved.err.contains("has no IPv4 default route"),
        "{moved:?}"
    );
    pair.alpha.sh("systole takeover");

    pair.beta.stop();
    pair.beta
        .sh("echo '#@ accept default-route:IPv4' >>/etc/ha.d/ha.cf");
    pair.beta.start();
    both_show(&pair, "Accepted:  default-route:IPv4 on beta");
    both_healthy(&pair);
    wait_until_at_rest(&pair);
    pair.alpha.sh("systole standby");
    pair.wait_until_serving("beta");
}

#[test]
fn hung_check_is_never_fine_and_what_cannot_be_verified_is_named() {
    let groups = format!(
        "{HARESOURCES}alpha IPaddr2::198.51.100.7/32/eth0 ocf:test:redis\n#@ ocf:test:redis: timeout=2s monitor=off\n"
    );
    let mut pair = ethernet_pair(&groups);
    pair.set_timer("preflight-retry", Duration::from_millis(500));
    pair.write("redis", REDIS, 0o755);
    for member in pair.both() {
        member.sh("mount -t tmpfs -o mode=755 none /usr/lib/ocf && install -D /etc/ha.d/redis /usr/lib/ocf/resource.d/test/redis");
    }
    pair.beta.sh("touch /run/hang");
    let pair = started(pair);
    pair.wait("the hung check to be reported", |pair| {
        let status = pair.alpha.systole(&["status"]);
        assert_ne!(status.code(), Some(0), "{status:?}");
        Ok(status.out.contains(
            "beta cannot tell whether it is ready: the preflight check of ocf:test:redis",
        ))
    });

    pair.beta.sh("rm /run/hang");
    both_healthy(&pair);
    both_show(
        &pair,
        "that clients reach 198.51.100.7, which no peer has been able to probe",
    );
    both_show(
        &pair,
        "the health of ocf:test:redis, which has no health check",
    );
    both_show(&pair, "[unreplicated:ocf:test:redis]");
}

#[test]
fn failed_takeover_does_not_resolve_its_cause() {
    let mut pair = started(
        ethernet_pair(&HARESOURCES.replace("apache2", "IPv6addr::fd00::236/64/eth0 apache2"))
            .with_times(3, 60),
    );
    pair.beta
        .sh("echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6");
    both_degraded(&pair, "fd00::236 needs IPv6");
    pair.alpha.power_cut();
    pair.wait("the start to fail", |pair| {
        Ok(shows(&pair.beta, "failed here"))
    });
    assert!(
        !pair.logs().contains("Resolved: preflight check"),
        "{}",
        pair.logs()
    );

    pair.beta
        .sh("echo 0 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6");
    pair.wait("the all-clear", |pair| {
        Ok(pair.logs().contains("Resolved: preflight check"))
    });
}

#[test]
fn users_configuration_test_decides_whether_a_node_is_ready() {
    let mut pair = ethernet_pair(&format!(
        "{HARESOURCES}#@ apache2: config-test=/etc/ha.d/test-shop\n"
    ));
    for timer in ["preflight-period", "preflight-retry"] {
        pair.set_timer(timer, Duration::from_millis(500));
    }
    let test = "#!/bin/sh\ntest ! -e /run/typo || { echo 'shop.ini: unknown key' >&2; exit 1; }\n";
    pair.write("test-shop", test, 0o755);
    let pair = started(pair);
    both_healthy(&pair);

    pair.beta.sh("touch /run/typo");
    both_degraded(&pair, "unknown key");
    let refused = pair.alpha.systole(&["standby"]);
    assert!(
        refused.code() != Some(0) && refused.err.contains("unknown key"),
        "{refused:?}"
    );

    pair.beta.sh("rm /run/typo; chmod o+w /etc/ha.d/test-shop");
    degraded(&pair, &pair.beta, "writable");
    pair.beta.sh("chmod o-w /etc/ha.d/test-shop");
    both_healthy(&pair);
}
