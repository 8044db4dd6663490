//! `systole import keepalived` on lab machines, and the manual's steps to switch a serving pair.
mod differential;

use super::terminal::wait_for_status;
use crate::pair::{HARESOURCES, TestNode, TestPair, pair, write};
use std::time::Instant;
use systole_lab::{LabOutput, require_program};

const HAPROXY_PAIR: &str = r#"
global_defs {
    script_user nobody
}
vrrp_script proxy {
    script "/usr/bin/test -e /run/healthy"
    timeout 20
    weight -20
}
vrrp_instance web {
    interface eth0
    virtual_router_id 7
    @alpha priority 110
    @beta priority 100
    track_script {
        proxy
    }
    notify "/bin/sh -c 'echo $(id -un) $* >>/run/calls' sh"
    virtual_ipaddress {
        192.168.1.236/24
    }
}
"#;

const ROUTER: &str = "
vrrp_instance router {
    state MASTER
    interface eth0
    virtual_routes {
        203.0.113.0/24 gw 192.168.1.254
    }
    virtual_rules {
        from 203.0.113.0/24 table 7
    }
}
";

fn unconfigured_pair(keepalived_conf: &str) -> TestPair {
    let pair = pair("on", HARESOURCES);
    pair.write("keepalived.conf", keepalived_conf, 0o644);
    for node in pair.both() {
        node.sh("cd /etc/ha.d && rm ha.cf haresources authkeys");
    }
    pair
}

fn import(node: &TestNode, options: &[&str]) -> LabOutput {
    node.systole(
        &[
            &["import", "keepalived", "/etc/ha.d/keepalived.conf"],
            options,
        ]
        .concat(),
    )
}

/// Imports on alpha, copies the result to beta, and returns the report.
fn install(pair: &TestPair) -> String {
    let imported = import(&pair.alpha, &["--nodes", "alpha,beta"])
        .ok("import")
        .unwrap();
    write(
        &pair.beta.node,
        "archive",
        &pair.alpha.sh("tar -C /etc/ha.d -cz . | base64"),
        0o600,
    );
    pair.beta.sh("cd /etc/ha.d && base64 -d archive | tar -xz");
    for node in pair.both() {
        let check = node.systole(&["check"]);
        assert!(matches!(check.code(), Some(0 | 1)), "{}", check.out);
    }
    imported.out
}

#[test]
fn a_refused_or_failed_import_changes_no_file() {
    let pair = unconfigured_pair(HAPROXY_PAIR);
    let files = || {
        pair.alpha
            .sh("find /etc/ha.d -type f -exec md5sum {} + | sort")
    };
    for (preparation, options, code, message) in [
        ("true", &[][..], 1, "--nodes alpha,PEER"),
        ("true", &["--nodes=alpha,alpha"], 1, "named twice"),
        (
            "true",
            &["--nodes=alpha,beta", "--dry-run"],
            0,
            "alpha IPaddr2::192.168.1.236/24/eth0",
        ),
        (
            "rm -rf resource.d; touch resource.d; printf 'vrrp_instance b {\\n\
             interface eth0\\n@alpha priority 101\\nnotify /bin/true\\n}' >>keepalived.conf",
            &["--nodes=alpha,beta"],
            1,
            "cannot create /etc/ha.d/resource.d/vrrp-b",
        ),
        (
            "rm resource.d; echo mine >haresources",
            &["--nodes=alpha,beta"],
            1,
            "already has haresources",
        ),
        (
            "rm haresources; sed -i '11a use_vmac' keepalived.conf",
            &["--nodes=alpha,beta"],
            1,
            "conf:12: use_vmac",
        ),
    ] {
        pair.alpha.sh(&format!("cd /etc/ha.d; {preparation}"));
        let before = files();
        let result = import(&pair.alpha, options);
        assert!(
            result.code() == Some(code)
                && [&result.out, &result.err]
                    .iter()
                    .any(|text| text.contains(message)),
            "{result:?}"
        );
        assert_eq!(files(), before);
    }
}

#[test]
fn import_of_virtual_servers_does_not_advise_the_switch_command() {
    let balancer = "virtual_server 192.168.1.236 80 {\n real_server 192.168.1.9 80 {\n }\n}\n";
    let report = install(&unconfigured_pair(&format!("{HAPROXY_PAIR}{balancer}")));
    assert!(
        report.contains("enable --now systoled") && !report.contains("import switch"),
        "{report}"
    );
}

#[test]
fn routes_and_rules_move_with_a_group_that_has_no_address() {
    let mut pair = unconfigured_pair(ROUTER);
    install(&pair);
    pair.alpha
        .sh("ip route add 203.0.113.0/24 via 192.168.1.253");
    pair.alpha.start();
    pair.beta.start();
    let entries = |pair: &TestPair| {
        pair.both().map(|node| {
            node.sh("ip route; ip rule")
                .matches("203.0.113.0/24")
                .count()
        })
    };
    pair.wait("the route and rule on alpha", |pair| {
        Ok(entries(pair) == [3, 0])
    });
    pair.alpha
        .sh("ip rule del from 203.0.113.0/24; ip route del 203.0.113.0/24 via 192.168.1.254");
    pair.wait("both to be restored", |pair| Ok(entries(pair) == [3, 0]));
    pair.alpha.sh("ip route add prohibit 192.168.1.254 scope link; ip route del 203.0.113.0/24 via 192.168.1.254");
    wait_for_status(&pair, &pair.alpha, "cannot be added");
    assert_eq!(pair.alpha.systole(&["status"]).code(), Some(1));
    pair.alpha
        .sh("ip route del prohibit 192.168.1.254 scope link");
    wait_for_status(&pair, &pair.alpha, "everything is fine");
    pair.alpha.stop();
    pair.wait(
        "the route and rule on beta, and alpha's own route",
        |pair| Ok(entries(pair) == [1, 2]),
    );
}

#[test]
fn a_serving_keepalived_pair_is_switched_without_two_active_nodes() {
    require_program("keepalived");
    require_program("haproxy");
    let mut pair = unconfigured_pair(HAPROXY_PAIR);
    let mut processes = Vec::new();
    for node in pair.both() {
        let page = format!(
            "http-request return status 200 content-type text/plain string \"<h1>{}</h1>\\n\"",
            node.name()
        );
        write(
            &node.node,
            "haproxy.cfg",
            &format!("global\nmaxconn 99\nfrontend web\nmode http\nbind :80\n{page}\n"),
            0o644,
        );
        node.sh("touch /run/healthy; install -o nobody /dev/null /run/calls");
        processes.push(
            node.node
                .spawn("haproxy", &["haproxy", "-f", "/etc/ha.d/haproxy.cfg"])
                .unwrap(),
        );
        processes.push(
            node.node
                .spawn(
                    "keepalived",
                    &["keepalived", "-nlGf", "/etc/ha.d/keepalived.conf"],
                )
                .unwrap(),
        );
        pair.wait_until_serving("alpha");
    }
    let has_call = |node: &TestNode, call| {
        node.sh("cat /run/calls")
            .contains(&format!("nobody INSTANCE web {call}"))
    };
    pair.wait("keepalived's notify script", |pair| {
        Ok(has_call(&pair.alpha, "MASTER 110") && has_call(&pair.beta, "BACKUP 100"))
    });
    let start = Instant::now();
    install(&pair);

    pair.beta.sh("kill $(cat /run/keepalived.pid)");
    pair.wait("keepalived to exit", |pair| {
        Ok(!pair.beta.sh("ls /run").contains("keepalived.pid"))
    });
    pair.beta.start();
    wait_for_status(&pair, &pair.beta, "answers for 192.168.1.236");
    // These nodes have no systemd, which `systole import switch` needs.
    pair.alpha.sh("kill -STOP $(cat /run/keepalived.pid) && kill -KILL $(cat /run/vrrp.pid /run/keepalived.pid) && : >/run/calls");
    pair.alpha.start();
    pair.wait("the same call from Systole", |pair| {
        Ok(has_call(&pair.alpha, "MASTER 110"))
    });
    wait_for_status(&pair, &pair.alpha, "everything is fine");
    pair.wait_until_serving("alpha");
    pair.assert_undisturbed("alpha", start);
    let gap = pair
        .prober
        .query(|seen| seen.longest_gap(start, Instant::now()));
    println!("longest gap between two pages: {gap:?}");

    pair.alpha.sh("rm /run/healthy");
    pair.wait_until_serving("beta");
    pair.wait("beta's notify script", |pair| {
        Ok(has_call(&pair.beta, "MASTER 100"))
    });
    pair.alpha.sh("touch /run/healthy");
    pair.wait_until_serving("alpha");
    pair.assert_no_split_brain(start);
}
