//! The packaged unit under a real systemd: invalid configuration, start, crash, restart and stop.

use std::path::Path;
use std::process::Output;
use systole_lab::throwaway::{self, Throwaway};

pub const HA_CF: &str = "keepalive 200ms\nwarntime 1\ndeadtime 2\ninitdead 4\nudpport 694\nbcast eth0\nauto_failback on\n\
                     logfile /var/log/ha-log\nnode throwaway other\n";

pub const AUTHKEYS: &str = "auth 1\n1 sha1 a-secret-of-the-test\n";

/// A drop-in for systoled.service that removes the default dependencies. Its stop timeout is below
/// Systole's own 60 s timeout, so a stop that runs into Systole's timeout fails.
const DROP_IN: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nStandardError=append:/run/said\nTimeoutStopSec=40\n";

/// A dummy systemd service for Systole to manage as a resource.
const MANAGED: &str =
    "[Unit]\nDefaultDependencies=no\n[Service]\nType=exec\nExecStart=/bin/sleep infinity\n";

pub fn boot() -> Throwaway {
    boot_with(HA_CF, "throwaway systemd:haproxy.service\n")
}

pub fn boot_with(ha_cf: &str, haresources: &str) -> Throwaway {
    boot_with_files(ha_cf, haresources, &[])
}

/// Boots a test systemd with Systole's configuration and the additional files in `others`.
pub fn boot_with_files(ha_cf: &str, haresources: &str, others: &[(&str, &str)]) -> Throwaway {
    let files = [
        ("/etc/ha.d/ha.cf", ha_cf),
        ("/etc/ha.d/haresources", haresources),
        ("/etc/ha.d/authkeys", AUTHKEYS),
    ];
    let systemd = boot_without_files(&[&files[..], others].concat());
    run_ok(&systemd, "chmod 644 /etc/ha.d/authkeys");
    systemd
}

/// Boots a test systemd with the packaged unit, a dummy service and the files in `others`, but no
/// default Systole configuration.
pub fn boot_without_files(others: &[(&str, &str)]) -> Throwaway {
    let files = [
        (
            "/etc/systemd/system/systoled.service",
            include_str!("../../../../../packaging/systoled.service"),
        ),
        ("/etc/systemd/system/systoled.service.d/test.conf", DROP_IN),
        (
            "/etc/systemd/system/network-online.target",
            "[Unit]\nDefaultDependencies=no\n",
        ),
        ("/etc/systemd/system/haproxy.service", MANAGED),
    ];
    let program = Path::new(env!("CARGO_BIN_EXE_systole"));
    let systemd = Throwaway::boot(
        &[&files[..], others].concat(),
        &[
            ("/usr/sbin/systoled", crate::support::systoled().as_path()),
            ("/usr/bin/systole", program),
            (
                "/usr/bin/systole-rehearse",
                env!("CARGO_BIN_EXE_systole-rehearse").as_ref(),
            ),
        ],
    );
    for line in [
        "ip link set lo up",
        "ip link add eth0 type veth peer name eth1",
        "ip addr add 192.168.1.1/24 brd + dev eth0",
        "ip link set eth0 up",
        "ip link set eth1 up",
    ] {
        run_ok(&systemd, line);
    }
    systemd
}

pub fn run(systemd: &Throwaway, line: &str) -> Output {
    systemd.run(&line.split_whitespace().collect::<Vec<_>>())
}

pub fn run_ok(systemd: &Throwaway, line: &str) {
    let ended = run(systemd, line);
    assert!(
        ended.status.success(),
        "{line}: {ended:?}\n{}",
        daemon_log(systemd)
    );
}

/// Returns the daemon's stderr followed by its log file.
pub fn daemon_log(systemd: &Throwaway) -> String {
    let text = |path: &str| std::fs::read_to_string(systemd.path(path)).unwrap_or_default();
    format!("{}{}", text("/run/said"), text("/var/log/ha-log"))
}

pub fn property(systemd: &Throwaway, unit: &str, name: &str) -> String {
    let ended = run(
        systemd,
        &format!("systemctl show {unit} --value --property {name}"),
    );
    String::from_utf8(ended.stdout).unwrap().trim().to_owned()
}

/// Waits until a property has a value.
pub fn wait_for_property(systemd: &Throwaway, unit: &str, name: &str, value: &str) {
    let seen = throwaway::soon(|| property(systemd, unit, name) == value);
    let now = property(systemd, unit, name);
    assert!(
        seen,
        "{name} of {unit} never became {value:?}; now it is {now:?}\n{}",
        daemon_log(systemd)
    );
}

#[test]
fn systemd_starts_restarts_and_stops_the_daemon() {
    let systemd = boot();
    let unit = |name: &str| property(&systemd, "systoled", name);

    let refused = run(&systemd, "systemctl start systoled");
    assert!(!refused.status.success(), "{}", daemon_log(&systemd));
    assert!(
        daemon_log(&systemd).contains("authkeys"),
        "{}",
        daemon_log(&systemd)
    );
    assert_eq!(
        (
            unit("ActiveState").as_str(),
            unit("ExecMainStatus").as_str()
        ),
        ("failed", "6"),
        "{}",
        daemon_log(&systemd)
    );
    assert_eq!(unit("NRestarts"), "0");

    run_ok(&systemd, "chmod 600 /etc/ha.d/authkeys");
    run_ok(&systemd, "systemctl start systoled");
    assert_eq!(unit("ActiveState"), "active");
    wait_for_property(&systemd, "haproxy", "ActiveState", "active");

    let first = (
        unit("MainPID"),
        property(&systemd, "haproxy", "InvocationID"),
    );
    run_ok(&systemd, &format!("kill -KILL {}", first.0));
    wait_for_property(&systemd, "systoled", "NRestarts", "1");
    wait_for_property(&systemd, "systoled", "ActiveState", "active");
    wait_for_property(&systemd, "haproxy", "ActiveState", "active");
    let second = (
        unit("MainPID"),
        property(&systemd, "haproxy", "InvocationID"),
    );
    assert!(
        first.0 != second.0 && first.1 != second.1,
        "{first:?} {second:?}\n{}",
        daemon_log(&systemd)
    );
    assert!(
        daemon_log(&systemd).contains("All resources are stopped."),
        "{}",
        daemon_log(&systemd)
    );

    // A unit that is stopped or killed from outside is restarted.
    for (how, why) in [
        ("systemctl stop haproxy", "was stopped outside Systole"),
        (
            "systemctl kill -sKILL haproxy",
            "exited with result 'signal'",
        ),
    ] {
        let before = property(&systemd, "haproxy", "InvocationID");
        run_ok(&systemd, how);
        let again = throwaway::soon(|| {
            let now = property(&systemd, "haproxy", "InvocationID");
            !now.is_empty()
                && now != before
                && property(&systemd, "haproxy", "ActiveState") == "active"
        });
        assert!(
            again && daemon_log(&systemd).contains(why),
            "{how}\n{}",
            daemon_log(&systemd)
        );
    }
    wait_for_property(&systemd, "haproxy", "ActiveState", "active");

    run_ok(&systemd, "systemctl stop systoled");
    assert_eq!(
        (unit("ActiveState").as_str(), unit("Result").as_str()),
        ("inactive", "success"),
        "{}",
        daemon_log(&systemd)
    );
    assert_eq!(
        (unit("SubState").as_str(), unit("ExecMainStatus").as_str()),
        ("dead", "0"),
        "{}",
        daemon_log(&systemd)
    );
    assert_eq!(property(&systemd, "haproxy", "ActiveState"), "inactive");
}

#[test]
fn a_planned_restart_is_finished_by_the_unit_and_leaves_the_service_alone() {
    let ha_cf = HA_CF.replace("deadtime 2\ninitdead 4", "deadtime 8\ninitdead 8");
    let systemd = boot_with(
        &ha_cf,
        "throwaway IPaddr2::192.168.1.50/24/eth0:0 systemd:haproxy.service\n",
    );
    let unit = |name: &str| property(&systemd, "systoled", name);
    run_ok(&systemd, "chmod 600 /etc/ha.d/authkeys");
    run_ok(&systemd, "systemctl start systoled");
    // Without a peer, the node starts its group after initdead.
    wait_for_property(&systemd, "haproxy", "ActiveState", "active");

    let first = property(&systemd, "haproxy", "InvocationID");
    // A changed timer needs a new daemon. `systole restart` and `systole reload` wait for it.
    // `systemctl reload` cannot, because systemd itself starts that daemon.
    for (times, how) in [
        (1, "systole restart"),
        (2, "systole reload"),
        (3, "systemctl reload systoled"),
    ] {
        if times > 1 {
            let edited = ha_cf.replace("warntime 1", &format!("warntime {times}"));
            std::fs::write(systemd.path("/etc/ha.d/ha.cf"), edited).unwrap();
        }
        let before = unit("MainPID");
        run_ok(&systemd, how);
        if how.starts_with("systole") {
            run_ok(&systemd, "systole why");
        }
        wait_for_property(&systemd, "systoled", "NRestarts", &times.to_string());
        wait_for_property(&systemd, "systoled", "ActiveState", "active");
        let kept = || {
            daemon_log(&systemd)
                .matches("runs on here as it was; nothing was moved.")
                .count()
        };
        assert!(
            throwaway::soon(|| kept() == times),
            "{how}\n{}",
            daemon_log(&systemd)
        );
        assert!(before != unit("MainPID"), "{how}\n{}", daemon_log(&systemd));
    }
    assert_eq!(
        first,
        property(&systemd, "haproxy", "InvocationID"),
        "the same service\n{}",
        daemon_log(&systemd)
    );
    run_ok(&systemd, "systemctl stop systoled");
    assert_eq!(property(&systemd, "haproxy", "ActiveState"), "inactive");
}

/// Like Debian's init scripts, this one calls systemctl, which waits for the job.
const SCRIPT: &str = "#!/bin/sh\ncase $1 in\nstart | stop) exec systemctl $1 haproxy ;;\n\
                      status) if systemctl -q is-active haproxy; then echo running; else echo stopped; exit 3; fi ;;\nesac\n";

/// A reboot target that only stops the units, so that the test machine stays up.
const REBOOT: &str =
    "[Unit]\nDefaultDependencies=no\nRequires=shutdown.target\nAfter=shutdown.target\n";
const GOES_DOWN: &str = "[Unit]\nConflicts=shutdown.target\nBefore=shutdown.target\n";

#[test]
fn stop_and_reboot_do_not_deadlock_on_a_script_that_calls_systemctl() {
    let files = [
        ("/etc/ha.d/resource.d/proxy", SCRIPT),
        ("/etc/systemd/system/reboot.target", REBOOT),
        (
            "/etc/systemd/system/systoled.service.d/down.conf",
            GOES_DOWN,
        ),
        ("/etc/systemd/system/haproxy.service.d/down.conf", GOES_DOWN),
    ];
    let systemd = boot_with_files(HA_CF, "throwaway proxy\n", &files);
    run_ok(&systemd, "chmod 600 /etc/ha.d/authkeys");
    run_ok(&systemd, "chmod 755 /etc/ha.d/resource.d/proxy");
    // Stop the daemon in two ways: as an administrator does, and as systemd does during a reboot.
    for how in [
        "systemctl stop systoled",
        "systemctl start --job-mode=replace-irreversibly reboot.target",
    ] {
        run_ok(&systemd, "systemctl start systoled");
        wait_for_property(&systemd, "haproxy", "ActiveState", "active");
        let released = daemon_log(&systemd)
            .matches("All HA resources relinquished.")
            .count();
        run_ok(&systemd, how);
        let text = daemon_log(&systemd);
        assert_eq!(
            text.matches("All HA resources relinquished.").count(),
            released + 1,
            "{how}\n{text}"
        );
        assert!(
            !text.contains("The daemon's main process exited unexpectedly"),
            "{how}\n{text}"
        );
    }
}

#[test]
fn maintenance_keeps_services_when_the_daemon_stops_but_not_when_the_machine_does() {
    let files = [
        ("/etc/systemd/system/reboot.target", REBOOT),
        (
            "/etc/systemd/system/systoled.service.d/down.conf",
            GOES_DOWN,
        ),
    ];
    let haresources = "throwaway IPaddr2::192.168.1.50/24 systemd:haproxy.service\n";
    let systemd = boot_with_files(HA_CF, haresources, &files);
    run_ok(&systemd, "chmod 600 /etc/ha.d/authkeys");
    run_ok(&systemd, "systemctl start systoled");
    let enter_maintenance = || {
        let is_on = || run(&systemd, "systole maintenance on").status.success();
        assert!(throwaway::soon(is_on), "{}", daemon_log(&systemd));
    };
    wait_for_property(&systemd, "haproxy", "ActiveState", "active");
    enter_maintenance();

    run_ok(&systemd, "systemctl stop systoled");
    assert_eq!(property(&systemd, "haproxy", "ActiveState"), "active");
    run_ok(&systemd, "systemctl start systoled");
    enter_maintenance();

    // The shutdown itself does not stop this unit. A worker process that stayed would hold it up.
    run_ok(
        &systemd,
        "systemctl start --job-mode=replace-irreversibly reboot.target",
    );
    wait_for_property(&systemd, "haproxy", "ActiveState", "inactive");
    let has_exited = || run(&systemd, "pgrep -x systole-hands").status.code() == Some(1);
    assert!(throwaway::soon(has_exited), "{}", daemon_log(&systemd));
}

/// A systemd unit that runs the peer node's daemon, with its own network namespace, host name and
/// directories. It must not see this machine's D-Bus, or it would prepare for the shutdown too.
const OTHER: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nStandardOutput=append:/run/other\nKillMode=process\n\
    ExecStart=/usr/bin/unshare --net --uts --mount /bin/sh -c 'hostname other; mount -t tmpfs none /run/dbus; \
    until ip link show eth0; do sleep 0.05; done; \
    ip link set lo up; ip addr add 192.168.1.2/24 brd + dev eth0; ip link set eth0 up; \
    chmod 600 /etc/other/authkeys; \
    exec systoled --config-dir /etc/other --state-dir /var/lib/other --run-dir /run/other.d'\n";
const LOGIND: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nType=notify\nBusName=org.freedesktop.login1\n\
                      ExecStart=/lib/systemd/systemd-logind\n";

#[test]
fn a_shutdown_of_the_machine_waits_until_the_other_node_has_the_group() {
    let ha_cf = HA_CF.replace("logfile /var/log/ha-log\n", "");
    let haresources = "throwaway IPaddr2::192.168.1.50/24\n";
    let files = [
        ("/etc/other/ha.cf", ha_cf.as_str()),
        ("/etc/other/haresources", haresources),
        ("/etc/other/authkeys", AUTHKEYS),
        ("/etc/systemd/system/other.service", OTHER),
        ("/etc/systemd/system/systemd-logind.service", LOGIND),
        ("/etc/systemd/system/reboot.target", REBOOT),
        (
            "/etc/systemd/system/systoled.service.d/down.conf",
            GOES_DOWN,
        ),
    ];
    let systemd = boot_with_files(HA_CF, haresources, &files);
    run_ok(&systemd, "chmod 600 /etc/ha.d/authkeys");
    run_ok(&systemd, "systemctl start systemd-logind other");
    let other = property(&systemd, "other", "MainPID");
    let network = |pid: &str| run(&systemd, &format!("readlink /proc/{pid}/ns/net")).stdout;
    assert!(
        throwaway::soon(|| network(&other) != network("1")),
        "the other node has no network of its own"
    );
    run_ok(
        &systemd,
        &format!("ip link set eth1 netns {other} name eth0"),
    );
    run_ok(&systemd, "systemctl start systoled");
    let has = |node: &str, text: &str| {
        std::fs::read_to_string(systemd.path(node))
            .unwrap_or_default()
            .contains(text)
    };
    let log = "/var/log/ha-log";
    let both = || {
        format!(
            "{}\n--- other\n{}",
            daemon_log(&systemd),
            std::fs::read_to_string(systemd.path("/run/other")).unwrap()
        )
    };
    assert!(
        throwaway::soon(|| has(log, "Local Resource acquisition completed")),
        "{}",
        both()
    );
    let is_active = |log: &str, node: &str| {
        has(
            log,
            &format!("Status update for node {node}: status active"),
        )
    };
    assert!(
        throwaway::soon(|| is_active(log, "other") && is_active("/run/other", "throwaway")),
        "{}",
        both()
    );
    let inhibits = || {
        let list = run(&systemd, "systemd-inhibit --list --no-legend");
        String::from_utf8_lossy(&list.stdout).contains("Systole")
    };
    assert!(throwaway::soon(inhibits), "logind does not know of us");

    run_ok(&systemd, "systemctl reboot");
    wait_for_property(&systemd, "systoled", "ActiveState", "inactive");
    let text = daemon_log(&systemd);
    let at = |words: &str| {
        text.find(words)
            .unwrap_or_else(|| panic!("never said: {words}\n{}", both()))
    };
    assert!(
        at("Request from logind") < at("Nothing of resource group"),
        "{text}"
    );
    assert!(
        at("Nothing of resource group") < at("Heartbeat shutdown in progress"),
        "{text}"
    );
    assert!(!text.contains("(this node is shutting down"), "{}", both());
    assert!(
        throwaway::soon(|| has("/run/other", "Acquiring resource group")),
        "{}",
        both()
    );
    assert!(!has("/run/other", "Request from logind"), "{}", both());
}

/// Reads the named pipe that replaces the watchdog device, and logs what is written to it.
const READER: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nType=exec\nStandardOutput=append:/run/fed\n\
                      ExecStart=/bin/sh -c 'exec cat <>/run/watchdog'\n";

#[test]
fn watchdog_is_fed_and_disarmed_only_by_a_clean_stop() {
    let ha_cf = format!("{HA_CF}watchdog /run/watchdog\n");
    let files = [("/etc/systemd/system/reader.service", READER)];
    let systemd = boot_with_files(&ha_cf, "throwaway systemd:haproxy.service\n", &files);
    run_ok(&systemd, "chmod 600 /etc/ha.d/authkeys");
    run_ok(&systemd, "mkfifo /run/watchdog");
    run_ok(&systemd, "systemctl start reader");
    run_ok(&systemd, "systemctl start systoled");
    let fed = || std::fs::read(systemd.path("/run/fed")).unwrap_or_default();
    assert!(
        throwaway::soon(|| fed().len() >= 2),
        "{}",
        daemon_log(&systemd)
    );

    // A killed daemon leaves the watchdog armed, and its successor feeds it in time.
    run_ok(
        &systemd,
        &format!("kill -KILL {}", property(&systemd, "systoled", "MainPID")),
    );
    wait_for_property(&systemd, "systoled", "NRestarts", "1");
    let before = fed().len();
    assert!(
        throwaway::soon(|| fed().len() >= before + 2),
        "{}",
        daemon_log(&systemd)
    );
    assert!(!fed().contains(&b'V'), "{:?}", fed());

    run_ok(&systemd, "systemctl stop systoled");
    assert!(
        throwaway::soon(|| fed().last() == Some(&b'V')),
        "{:?}\n{}",
        fed(),
        daemon_log(&systemd)
    );
}

#[test]
fn status_page_listens_as_configured_and_runs_unprivileged() {
    systole_lab::require_program("curl");
    let files = [
        (
            "/etc/systemd/system/systole-web.service",
            include_str!("../../../../../packaging/systole-web.service"),
        ),
        (
            "/etc/systemd/system/systole-web.service.d/test.conf",
            "[Unit]\nDefaultDependencies=no\n",
        ),
    ];
    let word = "0123456789abcdef";
    // The group must not start: a node that runs a group without an address refuses to reload.
    let ha_cf = HA_CF.replace("initdead 4", "initdead 600");
    let systemd = boot_with_files(
        &format!("{ha_cf}#@ web 6941\n"),
        "throwaway systemd:haproxy.service\n",
        &files,
    );
    let page = |port: &str, more: &str| {
        let line = format!(
            "curl -sS -m 5 -o /dev/null -w %{{http_code}} {more} http://192.168.1.1:{port}/status.json"
        );
        String::from_utf8(
            run(
                &systemd,
                &line.replace("192.168.1.1:6941", "127.0.0.1:6941"),
            )
            .stdout,
        )
        .unwrap()
    };
    let write = |text: &str| {
        std::fs::write(systemd.path("/etc/ha.d/ha.cf"), format!("{ha_cf}{text}")).unwrap()
    };
    run_ok(&systemd, "groupadd --system --force haclient");
    run_ok(&systemd, "chmod 600 /etc/ha.d/authkeys");
    run_ok(&systemd, "systemctl start systoled");
    assert!(
        throwaway::soon(|| page("6941", "") == "200"),
        "{}",
        daemon_log(&systemd)
    );
    let user = run(
        &systemd,
        &format!(
            "stat -c %u /proc/{}",
            property(&systemd, "systole-web", "MainPID")
        ),
    )
    .stdout;
    assert_ne!(
        String::from_utf8(user)
            .unwrap()
            .trim()
            .parse::<u32>()
            .unwrap(),
        0
    );

    // systemd replaces a server that hangs.
    let hung = property(&systemd, "systole-web", "MainPID");
    run_ok(&systemd, &format!("kill -STOP {hung}"));
    let is_replaced =
        || ![hung.as_str(), "0"].contains(&property(&systemd, "systole-web", "MainPID").as_str());
    assert!(throwaway::soon(is_replaced));
    assert!(throwaway::soon(|| page("6941", "") == "200"));

    // Both nodes share one ha.cf, so one of the two listening addresses always belongs to the other
    // node.
    write("#@ web 192.168.1.1:6942 192.168.1.2:6942\n");
    run_ok(&systemd, "systole reload");
    assert!(
        throwaway::soon(
            || daemon_log(&systemd).contains("access from other hosts requires a token")
        ),
        "{}",
        daemon_log(&systemd)
    );
    std::fs::write(systemd.path("/etc/ha.d/webtoken"), format!("{word}\n")).unwrap();
    run_ok(&systemd, "chmod 600 /etc/ha.d/webtoken");
    run_ok(&systemd, "systole reload");
    assert!(
        throwaway::soon(|| page("6942", &format!("--oauth2-bearer {word}")) == "200"),
        "{}",
        daemon_log(&systemd)
    );
    assert_eq!(
        (page("6942", "").as_str(), page("6941", "").as_str()),
        ("403", "000")
    );

    write("");
    run_ok(&systemd, "systole reload");
    wait_for_property(&systemd, "systole-web", "ActiveState", "inactive");
}
