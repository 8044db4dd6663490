//! The plan behind `systole apply` and `systole reload`, and interruptions of a change.

use super::*;

/// Changes the group's ID, but none of its resources.
const RESPELL: &str = "sed -i 's/ 192/ IPaddr2::192/' haresources";

impl SystemdPair {
    fn state(&self) -> [String; 2] {
        self.machines.each_ref().map(machine_state)
    }

    /// Starts `systole apply`, and holds it where beta has no daemon, until /run/go exists there.
    fn apply_until_beta_restarts(&self, node: usize) {
        let gate =
            "ExecStartPre=/bin/sh -c 'touch /run/held; until test -e /run/go; do sleep 0.1; done'";
        self.sh(BETA, &format!("echo \"{gate}\" >>/etc/systemd/system/systoled.service.d/test.conf; systemctl daemon-reload"));
        self.sh(
            node,
            &format!("{ADD_MAIL}; {CHANGE_TIMER}; systole apply >/run/screen 2>&1 & echo $! >/run/command"),
        );
        self.wait(BETA, "test -e /run/held");
    }
}

#[test]
fn edit_that_could_run_something_twice_needs_force() {
    let pair = SystemdPair::start("");
    let before = pair.state();
    let peers_address = "s/$/ 192.168.1.2/";
    for (node, edit, command, reason) in [
        (ALPHA, peers_address, "apply", "in use by the machine"),
        (ALPHA, peers_address, "reload", "in use by the machine"),
        (ALPHA, "$a beta 192.168.1.2", "apply", "own address"),
        (BETA, peers_address, "reload", "own address"),
        (BETA, peers_address, "restart", "own address"),
        (
            BETA,
            "s/236/238/; s/alpha/beta/",
            "reload",
            "add the new one first",
        ),
        (ALPHA, "s/236/238/", "reload", "add the new one first"),
        (ALPHA, "s/236/238/", "restart", "add the new one first"),
    ] {
        pair.fails(
            node,
            &format!("sed -i.good '{edit}' haresources; systole {command}"),
            &[reason, "--force"],
        );
        pair.sh(node, "mv haresources.good haresources");
        assert_eq!(pair.state(), before, "{edit}: {command}");
    }

    pair.fails(
        BETA,
        &format!("sed -i.good '{peers_address}' haresources; systole check"),
        &["address of beta itself", "The node can start"],
    );
    pair.sh(BETA, "mv haresources.good haresources");

    for node in [BETA, ALPHA] {
        pair.sh(
            node,
            "sed -i s/236/238/ haresources; systole reload --restart --force",
        );
    }
    pair.wait(ALPHA, "systole status | grep 192.168.1.238; systole status");
}

#[test]
fn risky_edit_is_a_warning_and_no_question() {
    let pair = SystemdPair::start("");
    pair.sh(ALPHA, "ip link add eth5 type veth peer eth6; ip address add 10.5.0.1/24 dev eth5; ip link set eth5 up");
    for (edit, command, warning) in [
        ("s/alpha/beta/; a #@ nodes=beta", "apply", "excludes"),
        (
            "a #@ follow=cmd=/usr/bin/false",
            "reload",
            "is not the leader",
        ),
        ("a #@ needs=cmd=/usr/bin/false", "reload", "check fails"),
        ("s|$| 10.5.0.9/24|", "reload", "has no carrier"),
        ("$a alpha 10.5.0.1/24", "reload", "is in use on eth5"),
        ("$a alpha 10.7.0.1/24/eth7", "apply", "does not exist"),
        ("$a beta 192.168.1.2", "reload", "in use by the machine"),
        ("d", "reload --yes --allow-empty", "has no group"),
    ] {
        let said = pair.sh(
            ALPHA,
            &format!(
                "sed -i.good '{edit}' haresources; systole {command} --dry-run; mv haresources.good haresources"
            ),
        );
        assert_in_order(&said, &["warning", warning]);
    }

    // A question would be answered with no.
    let at_terminal = |command| format!("echo n | script -qec 'systole {command}' /dev/null");
    pair.sh(
        ALPHA,
        &format!(
            "mount -t devpts devpts /dev/pts; ln -sf pts/ptmx /dev/ptmx
             sed -i 's/ systemd.*//' haresources; {}",
            at_terminal("reload")
        ),
    );
    for command in ["reload", "reload --dry-run", "apply --force"] {
        let shell = format!("printf ' \\r\\n' >haresources; systole {command}");
        pair.fails(ALPHA, &shell, &["haresources is empty", "--allow-empty"]);
    }
    let said = pair.sh(
        ALPHA,
        &format!("echo '# none' >haresources; {}", at_terminal("apply")),
    );
    assert_in_order(&said, &["has no group", "will be stopped"]);
    pair.fails(ALPHA, "systole status", &["haresources has no group"]);
}

#[test]
fn outdated_node_cannot_undo_a_change_of_its_peer() {
    let pair = SystemdPair::start("");
    pair.sh(
        BETA,
        "echo beta 192.168.1.237/24 >>haresources; systole reload",
    );
    pair.wait(BETA, "ip address | grep 192.168.1.237");

    pair.fails(
        ALPHA,
        "systole apply",
        &["beta:", "outdated", "Nothing was changed"],
    );
    pair.sh(
        ALPHA,
        "systole apply --dry-run --allow-outdated; systole apply --dry-run --force",
    );
    pair.sh(
        BETA,
        "systole apply; systole diff; ip address | grep 192.168.1.237",
    );
}

#[test]
fn scripts_arrive_with_a_change_and_go_with_its_rollback() {
    let pair = SystemdPair::start("");
    let script = r"#!/bin/sh\ncase $1 in start) exec /etc/ha.d/bin/helper;; esac\n";
    pair.sh(
        ALPHA,
        &format!(
            r"printf '{script}' | install -D /dev/stdin resource.d/job
              printf '#!/bin/sh\nexit 1\n' | install -D -m 700 /dev/stdin bin/helper; chmod 750 bin"
        ),
    );
    let before = pair.state();

    let add = "echo alpha 192.168.1.237/24 job >>haresources; systole apply";
    pair.fails(
        ALPHA,
        add,
        &["bin/helper will be created", "previous configuration"],
    );
    pair.sh(ALPHA, "sed -i /job/d haresources");
    assert_eq!(pair.state(), before);

    pair.sh(
        ALPHA,
        &format!("sed -i 's/exit 1/exit 0/' bin/helper; {add}; ip address | grep 192.168.1.237"),
    );
    pair.sh(
        ALPHA,
        "echo '# edited' >>bin/helper; systole apply | grep 'keeps its own, different'",
    );
    pair.sh(ALPHA, "systole apply --replace-scripts");
    assert_eq!(
        pair.sh(BETA, "stat -c %a bin bin/helper; tail -n 1 bin/helper"),
        "750\n700\n# edited\n"
    );
}

#[test]
fn change_finishes_after_a_dropped_terminal() {
    let pair = SystemdPair::start("");
    pair.apply_until_beta_restarts(ALPHA);
    pair.sh(ALPHA, "kill -HUP $(cat /run/command)");
    pair.sh(BETA, "touch /run/go");
    pair.wait(
        ALPHA,
        "grep 'All nodes run with the new configuration' /run/screen",
    );
}

#[test]
fn reloading_standby_takes_over_and_keeps_the_change() {
    let pair = SystemdPair::start("");
    pair.sh(BETA, "sed -i 's/initdead 30/initdead 3000/' ha.cf");
    pair.apply_until_beta_restarts(BETA);
    pair.sh(ALPHA, "ip link set eth0 down");
    pair.sh(BETA, "touch /run/go");

    pair.wait(BETA, "grep 'keeps the new configuration' /run/screen");
    pair.sh(
        BETA,
        "systemctl is-active mail; ip address | grep 192.168.1.236",
    );
}

#[test]
fn service_that_crashes_after_its_start_is_rolled_back() {
    let pair = SystemdPair::start("");
    let shop = pair.sh(ALPHA, SHOP_RUN);
    for restart in ["no", "always"] {
        let unit =
            format!("{ALONE}[Service]\nExecStart=timeout 4 sleep infinity\nRestart={restart}");
        for node in [ALPHA, BETA] {
            pair.sh(
                node,
                &format!(
                    "echo '{unit}' >/etc/systemd/system/mail.service; systemctl daemon-reload"
                ),
            );
        }

        let expected = ["mail", "All nodes run with the previous configuration"];
        pair.fails(ALPHA, &format!("{ADD_MAIL}; systole apply"), &expected);
        pair.wait(ALPHA, "systole status");
    }
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
}

#[test]
fn splitting_and_merging_groups_deletes_no_address() {
    const MERGED: &str = "alpha 192.168.1.236/24/eth0 192.168.1.237/24/eth0 systemd:shop.service";
    let split = format!("{HARESOURCES}alpha 192.168.1.237/24/eth0");
    let pair = SystemdPair::start("");
    pair.sh(
        ALPHA,
        &format!("echo '{MERGED}' >haresources; systole apply"),
    );
    let state = || {
        pair.sh(
            ALPHA,
            "systemctl show shop -p InvocationID; ip address | grep -c 'inet 192.168.1.23'",
        )
    };
    let before = state();
    pair.sh(ALPHA, "ip monitor address >/run/events 2>&1 &");

    for groups in [&split, MERGED] {
        let edit = format!("echo '{groups}' >haresources");
        pair.fails(
            ALPHA,
            &format!("{edit}; systole apply"),
            &["192.168.1.237/24/eth0 would move to another group"],
        );
        pair.fails(
            BETA,
            &format!("{edit}; systole reload"),
            &["would run on two nodes"],
        );
        pair.sh(ALPHA, "systole reload");
        if groups == MERGED {
            pair.wait(BETA, "systole why | grep 'answers for 192.168.1.237'");
            pair.sh(BETA, "! ip address | grep 192.168.1.237");
        }
        pair.sh(BETA, "systole reload");
        pair.wait(ALPHA, "systole status");
        assert_eq!(state(), before);
    }
    pair.sh(
        ALPHA,
        "grep -q 192.168.1.237 /run/events; ! grep Deleted /run/events",
    );
}

#[test]
fn new_health_check_must_pass_on_the_active_node() {
    let pair = SystemdPair::start("");
    pair.sh(
        BETA,
        r"printf '#!/bin/sh\ntest -e /run/ready\n' | install /dev/stdin ready",
    );
    pair.fails(
        BETA,
        "echo '#@ systemd:shop.service: check=cmd=/etc/ha.d/ready' >>haresources; systole apply",
        &["alpha:", "the new `check=` fails", "Nothing was changed"],
    );
    pair.fails(
        BETA,
        &format!("{RESPELL}; systole apply"),
        &["the new `check=` fails"],
    );

    pair.sh(ALPHA, "touch /run/ready");
    pair.sh(BETA, "systole apply");
    pair.sh(ALPHA, "grep check= haresources");
}

#[test]
fn edit_cannot_start_a_stopped_group_and_warns_if_it_ends_maintenance() {
    let pair = SystemdPair::start("");
    pair.sh(
        ALPHA,
        &format!("systole group stop 192.168.1.236; {RESPELL}"),
    );
    for command in ["systole apply", "systole reload"] {
        pair.fails(
            ALPHA,
            command,
            &["a change of its first resource would start it"],
        );
    }
    pair.sh(ALPHA, "systole group start 192.168.1.236");
    pair.wait(ALPHA, "systemctl is-active shop");

    let said = pair.sh(
        ALPHA,
        "systole maintenance on 192.168.1.236; systole reload --dry-run",
    );
    assert_in_order(&said, &["warning", "ends the maintenance"]);
    pair.sh(ALPHA, "systole maintenance off; systole apply");
}

#[test]
fn peer_that_reloads_during_the_plan_is_no_address_conflict() {
    let pair = SystemdPair::start("");
    // The plan runs a new check after it has read the status, and before it probes new addresses.
    let check = r"#!/bin/sh\ntouch /run/held; until test -e /run/go; do sleep 0.1; done\n";
    let edit = format!(
        "printf '{check}' | install /dev/stdin ready
         echo '#@ systemd:shop.service: check=cmd=/etc/ha.d/ready' >>haresources
         echo beta 192.168.1.237/24 >>haresources"
    );
    pair.sh(
        ALPHA,
        &format!("{edit}; sh -c 'systole reload --dry-run; echo exit $?' >/run/screen 2>&1 &"),
    );
    pair.wait(ALPHA, "test -e /run/held");

    pair.sh(BETA, &format!("{edit}; touch /run/go; systole reload"));
    pair.wait(BETA, "ip address | grep 192.168.1.237");
    pair.sh(ALPHA, "touch /run/go");
    pair.wait(ALPHA, "grep ^exit /run/screen");
    pair.sh(ALPHA, "cat /run/screen; grep -x 'exit 0' /run/screen");
}

#[test]
fn exchange_of_services_between_nodes_takes_two_changes() {
    let pair = SystemdPair::start("");
    pair.sh(
        ALPHA,
        "echo beta 192.168.1.237/24 systemd:mail.service >>haresources; systole apply",
    );
    for node in [ALPHA, BETA] {
        pair.fails(
            node,
            "sed -i '1s/shop/mail/; 2s/mail/shop/' haresources; systole reload",
            &["First remove it"],
        );
    }
}

#[test]
fn removal_of_the_working_link_is_refused_or_rolled_back() {
    let pair = SystemdPair::start("");
    pair.sh(
        BETA,
        "ip link add eth5 type veth peer eth6; ip address add 10.5.0.1/24 brd + dev eth5
         ip link set eth5 up; ip link set eth6 up; echo bcast eth5 >>ha.cf; systole reload",
    );
    pair.fails(
        BETA,
        "sed -i.good /ucast/d ha.cf; systole reload",
        &["only on links that this change removes"],
    );
    pair.fails(
        BETA,
        "sed '1i udpport 700' ha.cf.good >ha.cf; systole reload",
        &["only on links that this change removes"],
    );

    // The status cannot tell two links on one interface apart.
    pair.sh(
        BETA,
        "sed 's/bcast eth5/ucast eth0 192.168.1.2/' ha.cf.good >ha.cf
         echo ucast eth0 192.168.1.11 >>ha.cf; systole reload
         systole apply --overwrite --allow-outdated",
    );
    let shop = pair.sh(ALPHA, SHOP_RUN);
    pair.fails(
        BETA,
        "sed -i /192.168.1.1$/d ha.cf; systole apply",
        &[
            "no longer receives",
            "All nodes run with the previous configuration",
        ],
    );
    pair.wait(ALPHA, "systole diff");
    assert_eq!(pair.sh(ALPHA, SHOP_RUN), shop);
}

#[test]
fn mistyped_witness_store_is_a_warning() {
    let pair = SystemdPair::start("");
    pair.sh(
        ALPHA,
        "mkdir /srv/votes; echo '#@ witness dir:/srv/votes' >>ha.cf; systole apply",
    );
    let said = pair.sh(
        ALPHA,
        "sed -i s/votes/vetos/ ha.cf; systole apply --dry-run",
    );
    assert_in_order(&said, &["warning: the new witness is not usable"]);
}
