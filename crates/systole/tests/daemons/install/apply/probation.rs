//! Resources and checks that are added to a running group, or removed from it.

use super::*;

#[test]
fn failing_addition_is_reported_and_retried_while_the_group_keeps_running() {
    let pair = SystemdPair::start("");
    let shop = pair.sh(ALPHA, SHOP_RUN);
    let add = "sed -i 's/$/ systemd:broken.service/' haresources";
    pair.sh(BETA, &format!("{add}; systole reload"));
    pair.sh(ALPHA, add);

    // A second reload, and the next daemon, must remember that the service has never worked.
    for before in ["true", "true", CHANGE_TIMER] {
        pair.sh(ALPHA, before);
        pair.fails(ALPHA, "systole reload", &["failed on alpha", "broken"]);
        pair.fails(ALPHA, "systole status", &["a change of", "has failed"]);
    }
    pair.sh(
        BETA,
        &format!("{CHANGE_TIMER}; systemctl reload systoled; systole status | grep ^Group"),
    );
    pair.wait(BETA, "systole status | grep 'change of'");
    pair.sh(ALPHA, "echo logfacility daemon >>ha.cf; systole apply");

    pair.sh(
        ALPHA,
        "sed -i s/false/true/ /etc/systemd/system/broken.service; systemctl daemon-reload
         systole reload; systemctl is-active broken",
    );
    pair.wait(ALPHA, "systole status");
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
}

#[test]
fn check_restarts_nothing_until_it_has_passed() {
    let pair = SystemdPair::start("");
    let shop = pair.sh(ALPHA, SHOP_RUN);
    // With a new address, the plan cannot run the check beforehand.
    let edit = r"printf '#!/bin/sh\ntest -e /run/ready\n' | install /dev/stdin ready
        sed -i 's| systemd| 192.168.1.237/24&|' haresources
        echo '#@ systemd:shop.service: check=cmd=/etc/ha.d/ready start=3s monitor=1s' >>haresources";
    pair.fails(
        ALPHA,
        &format!("{edit}; systole apply"),
        &[
            "does not pass",
            "All nodes run with the previous configuration",
        ],
    );
    pair.sh(ALPHA, "! ip address | grep 192.168.1.237");

    pair.sh(
        ALPHA,
        "cp haresources.edited-1 haresources; systole apply --force",
    );
    pair.fails(ALPHA, "systole status", &["has not passed"]);
    pair.sh(ALPHA, "touch /run/ready");
    pair.wait(ALPHA, "systole status");
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);

    pair.sh(ALPHA, "rm /run/ready");
    pair.wait(ALPHA, "systole history | grep 'restart 1 of'");
}

#[test]
fn change_in_maintenance_waits_for_its_end_and_is_no_outage() {
    let pair = SystemdPair::start("");
    let shop = pair.sh(ALPHA, SHOP_RUN);
    for (edit, before, after) in [
        (ADD_MAIL, "inactive", "active"),
        (
            "sed -i 's/ [^ ]*mail.*//' haresources",
            "active",
            "inactive",
        ),
    ] {
        let said = pair.sh(
            ALPHA,
            &format!("systole maintenance on; {edit}; systole apply"),
        );
        assert_in_order(&said, &["only when that ends"]);
        pair.fails(ALPHA, "systole status", &["maintenance"]);
        pair.sh(
            ALPHA,
            &format!("systemctl is-active mail | grep -x {before}"),
        );

        pair.sh(ALPHA, "systole maintenance off");
        pair.wait(
            ALPHA,
            &format!("systemctl is-active mail | grep -x {after}; systole status"),
        );
    }

    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
    for node in [ALPHA, BETA] {
        let starts = pair
            .sh(node, "systole history")
            .matches("alpha starts")
            .count();
        assert!(starts <= 1);
    }
}

#[test]
fn removed_warm_services_stop_on_the_standby_too() {
    let pair = SystemdPair::start("");
    pair.sh(
        ALPHA,
        "echo '#@ systemd:shop.service: warm=yes' >>haresources
         echo alpha 192.168.1.237/24 systemd:mail.service >>haresources
         echo '#@ systemd:mail.service: warm=yes' >>haresources; systole apply",
    );
    pair.wait(BETA, "systemctl is-active shop; systemctl is-active mail");

    pair.sh(
        ALPHA,
        "echo alpha 192.168.1.236/24/eth0 >haresources; systole apply",
    );
    for node in [ALPHA, BETA] {
        pair.wait(node, "! systemctl is-active shop mail");
    }
}

#[test]
fn standby_takes_over_despite_an_untested_failing_addition() {
    let pair = SystemdPair::start("");
    pair.sh(
        BETA,
        "sed -i 's/$/ systemd:broken.service/' haresources; systole reload",
    );
    pair.sh(ALPHA, "ip link set eth0 down");

    pair.wait(BETA, "systole status | grep 'a change of .* has failed'");
    pair.sh(
        BETA,
        "systemctl is-active shop; ip address | grep 192.168.1.236",
    );
}

#[test]
fn failures_below_fall_do_not_count_after_a_reload_or_restart() {
    let pair = SystemdPair::start("");
    pair.sh(
        ALPHA,
        r"printf '#!/bin/sh\ntest ! -e /run/failing\n' | install /dev/stdin ready
          echo '#@ needs=cmd=/etc/ha.d/ready every=10s fall=50' >>haresources; systole apply",
    );
    pair.wait(ALPHA, "systole status");
    let shop = pair.sh(ALPHA, SHOP_RUN);

    for node in [BETA, ALPHA] {
        for command in ["reload", "restart"] {
            pair.sh(node, &format!("touch /run/failing; systole {command}"));
            pair.wait(node, "systole status");
        }
    }
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
}

#[test]
fn removed_service_that_does_not_stop_blocks_nothing() {
    let pair = SystemdPair::start("");
    let script = r"#!/bin/sh
case $1 in
start) touch /run/job ;;
stop) test ! -e /run/job ;;
status) if test -e /run/job; then echo running; else echo stopped; fi ;;
esac";
    pair.sh(
        ALPHA,
        &format!(
            "echo '{script}' | install -D /dev/stdin resource.d/job
             sed -i.good 's/$/ job/; a #@ job: stop=2s' haresources; systole apply"
        ),
    );
    let shop = pair.sh(ALPHA, SHOP_RUN);

    pair.fails(
        ALPHA,
        "mv haresources.good haresources; systole apply",
        &[
            "failed on alpha",
            "All nodes run with the previous configuration",
        ],
    );
    pair.wait(ALPHA, "systole status");
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
}

#[test]
fn rollback_names_a_group_that_the_failed_change_has_moved() {
    let pair = SystemdPair::start("");
    pair.sh(
        BETA,
        "sed -i s/false/true/ /etc/systemd/system/broken.service; systemctl daemon-reload",
    );
    pair.fails(
        ALPHA,
        "sed -i 's/ systemd/ script::broken&/' haresources; systole apply --restart",
        &["failed on alpha", "has moved from alpha to beta"],
    );
    pair.wait(BETA, "systemctl is-active shop");
}

#[test]
fn status_is_degraded_until_a_new_service_has_started() {
    let pair = SystemdPair::start("");
    let gate = "ExecStartPre=/bin/sh -c 'until test -e /run/go; do sleep 0.1; done'";
    pair.sh(
        ALPHA,
        &format!(
            "echo \"{gate}\" >>/etc/systemd/system/mail.service; systemctl daemon-reload
             {ADD_MAIL}; systole apply >/run/screen 2>&1 &"
        ),
    );
    pair.wait(ALPHA, "systole why | grep 'is not verified yet'");
    // This line comes after the reloads, which degrade the status by themselves.
    pair.wait(ALPHA, "systole status | grep 'has been starting for'");
    for node in [ALPHA, BETA] {
        pair.fails(node, "systole status", &["degraded", "is in progress"]);
    }

    pair.sh(ALPHA, "touch /run/go");
    pair.wait(
        ALPHA,
        "grep 'All nodes run with the new' /run/screen; systole status",
    );
}

#[test]
fn failing_addition_is_noticed_although_its_record_cannot_be_written() {
    let pair = SystemdPair::start("");
    // A mount point cannot be replaced, just as no file can when /run is full.
    pair.sh(
        ALPHA,
        "mount --bind /run/systole/supervisor /run/systole/supervisor
         sed -i 's/$/ systemd:broken.service/' haresources",
    );
    pair.fails(ALPHA, "systole reload", &["failed on alpha", "broken"]);
    pair.sh(ALPHA, "! grep broken /run/systole/supervisor");
}

#[test]
fn restart_leaves_an_interrupting_edit_pending_and_awaits_another() {
    let pair = SystemdPair::start("");
    let shop = pair.sh(ALPHA, SHOP_RUN);
    pair.sh(ALPHA, "sed -i 's/ systemd/ script::mail&/' haresources");
    pair.fails(ALPHA, "systole reload", &["would be restarted"]);

    let said = pair.sh(ALPHA, "systole restart");
    assert_in_order(&said, &["is not applied", "running again"]);
    pair.wait(
        ALPHA,
        "systole status | tr -s ' \\n' ' ' | grep 'is not applied yet'",
    );
    pair.sh(ALPHA, "! systemctl is-active mail");
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);

    pair.sh(ALPHA, "systole reload --restart; systemctl is-active mail");
    pair.fails(
        ALPHA,
        "sed -i 's/$/ systemd:broken.service/' haresources; systole restart",
        &["failed on alpha", "broken"],
    );
}

#[test]
fn new_group_whose_service_exits_soon_is_rolled_back() {
    let pair = SystemdPair::start_after("", |pair, node| {
        let unit = format!("{ALONE}[Service]\\nExecStart=timeout 3 sleep 9");
        pair.sh(
            node,
            &format!("printf '{unit}' >/etc/systemd/system/mail.service; systemctl daemon-reload"),
        );
    });
    let shop = pair.sh(ALPHA, SHOP_RUN);

    pair.fails(
        ALPHA,
        "echo alpha 192.168.1.237/24 systemd:mail.service >>haresources; systole apply",
        &[
            "mail.service exited",
            "All nodes run with the previous configuration",
        ],
    );
    pair.assert_runs_original_haresources(BETA);
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
}
