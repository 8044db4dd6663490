//! What the supervisor leaves running, under a real systemd.

use super::*;

const WEB_RUN: &str = "systemctl show caddy -p InvocationID -p ActiveState";

#[test]
fn web_server_keeps_running_while_a_later_service_fails_on_both_nodes() {
    let pair = SystemdPair::start_after("", |pair, node| {
        pair.sh(
            node,
            "cp /etc/systemd/system/shop.service /etc/systemd/system/caddy.service
             sed -i 's|/bin/true|/usr/bin/test ! -e /run/bug|' /etc/systemd/system/mail.service
             systemctl daemon-reload
             sed -i 's/$/ systemd:caddy.service systemd:mail.service/' haresources",
        );
    });
    pair.wait(ALPHA, "systemctl is-active mail");

    let web = pair.sh(ALPHA, WEB_RUN);
    pair.sh(ALPHA, "systemctl stop shop");
    pair.wait(ALPHA, "systemctl is-active shop && systole status");
    assert_eq!(
        pair.sh(ALPHA, WEB_RUN),
        web,
        "the restart of an earlier unit spares it"
    );

    for node in [BETA, ALPHA] {
        pair.sh(node, "touch /run/bug");
    }
    pair.sh(ALPHA, "! systemctl restart mail");
    pair.wait(BETA, "systole status | grep 'its group runs without it'");
    let web = pair.sh(BETA, WEB_RUN);
    assert!(web.contains("ActiveState=active"), "{web}");

    pair.sh(BETA, "rm /run/bug");
    pair.wait(BETA, "systemctl is-active mail");
    assert_eq!(pair.sh(BETA, WEB_RUN), web);
}

#[test]
fn worker_that_exits_after_each_job_is_left_to_systemd() {
    let pair = SystemdPair::start_after("", |pair, node| {
        let service = "[Service]\\nRestart=always\\nExecStart=/bin/sleep 4";
        pair.sh(
            node,
            &format!(
                "printf '{ALONE}{service}' >/etc/systemd/system/mail.service; systemctl daemon-reload
                 sed -i 's/$/ systemd:mail.service/' haresources; echo '#@ retries 1/10m' >>ha.cf"
            ),
        );
    });

    // A restart by Systole would reset the count.
    pair.wait(ALPHA, "test $(systemctl show -P NRestarts mail) -ge 4");
    pair.sh(ALPHA, "systole status; ! grep 'keeps exiting' /run/said");
}

#[test]
fn maintenance_spares_the_standbys_services_across_a_restart_and_until_its_last_command_ends() {
    let pair = SystemdPair::start("");
    let job = |name| {
        format!(
            "systole maintenance --why {name} -- \
                 sh -c 'touch /run/began; until test -e /run/finish; do sleep 0.1; done' >/dev/null 2>&1
             touch /run/ended"
        )
    };
    for (node, name) in [(ALPHA, "backup"), (BETA, "upgrade")] {
        pair.sh(node, &format!("({}) >/dev/null 2>&1 &", job(name)));
        pair.wait(node, "test -e /run/began");
    }

    pair.sh(BETA, "systemctl start shop; systole restart");
    pair.sh(ALPHA, "touch /run/finish");
    pair.wait(ALPHA, "test -e /run/ended");
    pair.sh(BETA, "systole maintenance | grep '(upgrade)'");
    pair.sh(BETA, "systemctl is-active shop; touch /run/finish");

    pair.wait(BETA, "! systemctl is-active shop");
    pair.wait(ALPHA, "systole status");
}

#[test]
fn node_whose_service_was_stopped_for_an_upgrade_is_checked_again_at_once() {
    let timers = "preflight-period=3600000,preflight-retry=3600000";
    let pair = SystemdPair::start_after(timers, |pair, node| {
        pair.sh(
            node,
            &format!(
                "cp /bin/sleep /run/worker; cd /etc/systemd/system
                 printf '{ALONE}[Service]\\nExecStart=/run/worker 9999' >mail.service
                 systemctl daemon-reload; sed -i 's/$/ systemd:mail.service/' /etc/ha.d/haresources"
            ),
        );
    });
    pair.wait(ALPHA, "systemctl is-active mail && systole status");

    pair.sh(
        ALPHA,
        "mv /run/worker /run/worker.dpkg-tmp; systemctl stop mail",
    );
    pair.wait(BETA, "systemctl is-active mail");
    pair.wait(
        BETA,
        "systole status | grep 'alpha reports that it is not ready'",
    );
}

#[test]
fn unit_is_inserted_and_removed_without_a_restart_of_later_units() {
    let pair = SystemdPair::start("");
    let shop = pair.sh(ALPHA, SHOP_RUN);
    pair.sh(
        ALPHA,
        "sed -i 's/ systemd/ systemd:mail.service&/' haresources; systole apply; systemctl is-active mail
         sed -i 's/ systemd:mail.service//' haresources; systole apply; ! systemctl is-active mail",
    );
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
}

#[test]
fn crashed_worker_of_a_target_is_restarted_without_its_sibling() {
    let pair = SystemdPair::start_after("", |pair, node| {
        pair.sh(
            node,
            &format!(
                "sed -i 's/$/ systemd:jobs.target/' haresources; cd /etc/systemd/system
                 printf '{ALONE}Wants=one.service two.service' >jobs.target
                 printf '{ALONE}PartOf=jobs.target\\n[Service]\\nExecStart=sleep 9999' | tee one.service >two.service
                 systemctl daemon-reload"
            ),
        );
    });
    pair.wait(ALPHA, "systemctl is-active one && systole status");

    let sibling = "systemctl show two -p InvocationID -p ActiveState";
    let before = pair.sh(ALPHA, sibling);
    // A worker counts only once the monitoring has seen it run.
    pair.wait(
        ALPHA,
        "systole history | grep 'restart 1 of' ||
         { systemctl start one; sleep 1; systemctl kill -s KILL one; sleep 3; false; }",
    );
    pair.wait(ALPHA, "systemctl is-active one && systole status");
    assert_eq!(pair.sh(ALPHA, sibling), before);
}

#[test]
fn status_is_degraded_while_a_restart_has_not_repaired_a_check() {
    let pair = SystemdPair::start_after("", |pair, node| {
        pair.sh(
            node,
            r"printf '#!/bin/sh\ntest ! -e /run/bug && touch /run/passed\n' | install /dev/stdin ready
              echo '#@ systemd:shop.service: check=cmd=/etc/ha.d/ready start=10m monitor=1s' >>haresources",
        );
    });
    // The first call only times the start, and does not end its grace period.
    for _ in 0..3 {
        pair.wait(ALPHA, "rm /run/passed");
    }

    pair.sh(ALPHA, "touch /run/bug");
    pair.wait(ALPHA, "systole status | grep 'since its restart'");
    pair.sh(ALPHA, "rm /run/bug");
    pair.wait(ALPHA, "systole status");
}

/// Starts a pair whose group has a web server, and then a worker that `/run/slow` and `/run/bug` keep from
/// starting.
fn site_with_worker(worker: &str) -> SystemdPair {
    let pair = SystemdPair::start_after("", |pair, node| {
        pair.sh(
            node,
            &format!(
                r"sed -i 's/$/ systemd:caddy.service systemd:mail.service/' haresources
                  echo 'echo >>/run/starts; while test -e /run/slow; do sleep 0.1; done; test ! -e /run/bug' >/run/prepare
                  cd /etc/systemd/system
                  printf '{ALONE}[Service]\nExecStart=sleep 9999' >caddy.service
                  printf '{ALONE}[Service]\nExecStartPre=sh /run/prepare\nExecStart={worker}' >mail.service
                  systemctl daemon-reload"
            ),
        );
    });
    pair.wait(ALPHA, "systemctl is-active mail && systole status");
    pair
}

#[test]
fn web_server_is_restarted_while_another_service_is_slow_to_start() {
    let pair = site_with_worker("systemd-socket-activate -l /run/mail.sock true");
    pair.wait(ALPHA, r#"grep '"clients":"Some"' /run/systole/supervisor"#);
    pair.sh(ALPHA, "touch /run/slow; systemctl kill -s KILL mail");
    pair.wait(ALPHA, "test $(wc -l </run/starts) = 2");

    let pid = pair.sh(
        ALPHA,
        "systemctl show -P MainPID caddy; systemctl kill -s KILL caddy",
    );
    let has_restarted = format!(
        "systemctl show -P MainPID caddy | grep -vx -e 0 -e {}",
        pid.trim()
    );
    pair.wait(ALPHA, &has_restarted);
    pair.sh(
        ALPHA,
        "systemctl is-active mail | grep activating; rm /run/slow",
    );
    pair.wait(ALPHA, "systemctl is-active mail && systole status");
}

#[test]
fn failing_worker_moves_nothing_even_after_a_restart_of_the_daemon() {
    let pair = site_with_worker("sleep 9999");
    pair.wait(ALPHA, r#"grep '"clients":"None"' /run/systole/supervisor"#);
    let web = pair.sh(ALPHA, WEB_RUN);

    pair.sh(ALPHA, "touch /run/bug; systemctl kill -s KILL mail");
    pair.wait(ALPHA, "test $(wc -l </run/starts) -ge 3");
    pair.sh(ALPHA, "systole restart");
    pair.wait(ALPHA, "test $(wc -l </run/starts) -ge 5");
    pair.fails(ALPHA, "systole status", &["its group runs without it"]);

    pair.sh(ALPHA, "rm /run/bug");
    pair.wait(ALPHA, "systemctl is-active mail && systole status");
    assert_eq!(pair.sh(ALPHA, WEB_RUN), web);
    pair.sh(BETA, "test ! -e /run/starts");
}

#[test]
fn check_that_fails_on_both_nodes_causes_one_move_and_no_further_restart() {
    let pair = SystemdPair::start_after("", |pair, node| {
        pair.sh(
            node,
            r"printf '#!/bin/sh\necho >>/run/checks; test ! -e /run/bug\n' | install /dev/stdin ready
              echo '#@ systemd:shop.service: check=cmd=/etc/ha.d/ready start=3s monitor=1s' >>haresources",
        );
    });
    pair.wait(ALPHA, "systole status");
    for node in [BETA, ALPHA] {
        pair.sh(node, "touch /run/bug");
    }
    pair.wait(
        BETA,
        "systemctl is-active shop && systole status | grep 'not restarted again'",
    );

    let shop = pair.sh(BETA, &format!("rm /run/checks; {SHOP_RUN}"));
    pair.wait(BETA, "test $(wc -l </run/checks) -ge 10");
    pair.sh(BETA, "rm /run/bug");
    pair.wait(BETA, "! systole status | grep unhealthy");
    assert_eq!(pair.sh(BETA, SHOP_RUN), shop);
}

#[test]
fn new_group_starts_only_at_home_and_a_failed_replacement_spares_its_neighbour() {
    let pair = SystemdPair::start("");
    pair.sh(
        ALPHA,
        "echo alpha 192.168.1.237/24/eth0 systemd:mail.service >>haresources; systole apply
         systemctl is-active mail; sed -i '$d' haresources; systole apply",
    );
    pair.sh(BETA, "! grep 'mail.service start' /run/said");

    pair.sh(
        ALPHA,
        "sed -i 's/$/ systemd:mail.service/' haresources; systole apply",
    );
    let shop = pair.sh(ALPHA, SHOP_RUN);
    let insert = "sed -i 's/ systemd:mail/ script::broken&/' haresources; systole apply --restart";
    pair.fails(ALPHA, insert, &["previous configuration"]);
    pair.wait(ALPHA, "systemctl is-active mail && systole status");
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
}
