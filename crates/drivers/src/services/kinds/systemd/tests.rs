//! Tests with a real systemd in private namespaces, whose bus is reached through /proc.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;
use crate::testing::{LONG, skip_time, until};
use std::sync::Arc;
use std::time::Duration;
use systole_lab::throwaway::Throwaway;

mod parts;
mod preflight;

const UNITS: [(&str, &str); 5] = [
    (
        "plain.service",
        "[Unit]\nDefaultDependencies=no\n[Service]\nType=exec\nExecStart=/bin/sleep infinity\n",
    ),
    (
        "slow.service",
        "[Unit]\nDefaultDependencies=no\n[Service]\nType=notify\nNotifyAccess=all\n\
         ExecStart=/bin/sh -c 'sleep 0.3; touch /run/ready; systemd-notify --ready; exec sleep infinity'\n",
    ),
    (
        "bad.service",
        "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nExecStart=/bin/false\n",
    ),
    (
        "hung.service",
        "[Unit]\nDefaultDependencies=no\n[Service]\nType=notify\nTimeoutSec=infinity\nExecStart=/bin/sleep infinity\n",
    ),
    (
        "crash.service",
        "[Unit]\nDefaultDependencies=no\n[Service]\nType=exec\n\
         ExecStart=/bin/sh -c 'until [ -e /run/crash ]; do sleep 0.05; done'\n",
    ),
];

/// The path at which units can run this test executable.
const DRIVER: &str = "/usr/local/bin/driver";

/// Units for testing that Systole can stop a service while its own unit is stopping. `ours` runs
/// this test executable in Systole's place. `managed` has no process but `PartOf=` servers, like
/// Debian's postgresql.service.
const HANDING_OVER: [(&str, &str); 5] = [
    (
        "all.target",
        "[Unit]\nDefaultDependencies=no\nBefore=ours.service managed.service\n",
    ),
    (
        "ours.service",
        "[Unit]\nDefaultDependencies=no\nPartOf=all.target\nAfter=managed.service\nRequires=managed.service\n\
         [Service]\nEnvironment=SYSTOLE_TEST_STOPS=managed\nExecStart=/bin/sleep infinity\nTimeoutStopSec=120\n\
         ExecStop=/usr/local/bin/driver --exact @\n",
    ),
    (
        "managed.service",
        "[Unit]\nDefaultDependencies=no\nPartOf=all.target\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n",
    ),
    (
        "server.service",
        "[Unit]\nDefaultDependencies=no\nPartOf=managed.service\nBefore=managed.service\n\
         [Service]\nExecStart=/bin/sleep infinity\n",
    ),
    (
        "client.service",
        "[Unit]\nDefaultDependencies=no\nBindsTo=server.service\nAfter=server.service\n\
         [Service]\nExecStart=/bin/sleep infinity\n",
    ),
];

fn boot(units: &[(&str, &str)]) -> Throwaway {
    let units: Vec<_> = units
        .iter()
        .map(|(name, text)| (format!("/etc/systemd/system/{name}"), *text))
        .collect();
    let units: Vec<_> = units
        .iter()
        .map(|(path, text)| (path.as_str(), *text))
        .collect();
    Throwaway::boot(&units, &[(DRIVER, &std::env::current_exe().unwrap())])
}

fn bus(systemd: &Throwaway) -> SystemdBus {
    SystemdBus::below(systemd.path("/"))
}

/// Watches a unit in a task that returns how it ended. Returns once the watch has seen the unit.
async fn watch(unit: &Arc<SystemdUnit>) -> tokio::task::JoinHandle<String> {
    let unit = Arc::clone(unit);
    let (seen, mut first) = tokio::sync::mpsc::unbounded_channel();
    let watch =
        tokio::spawn(async move { unit.wait_for_exit(LONG, &move |_| _ = seen.send(())).await });
    tokio::time::timeout(LONG, first.recv())
        .await
        .expect("the watch did not begin")
        .expect("the unit had ended");
    watch
}

async fn end_of(watch: tokio::task::JoinHandle<String>) -> String {
    tokio::time::timeout(LONG, watch)
        .await
        .expect("its end was not seen")
        .unwrap()
}

async fn until_state(unit: &SystemdUnit, wanted: impl Fn(&AgentStatus) -> bool) {
    let seen = async {
        while !wanted(&unit.status(&ActionTimeouts::default()).await) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(LONG, seen)
        .await
        .expect("the unit never reached that state");
}

/// Kills the main process of a unit, and waits until systemd runs another one.
async fn kill_and_await_restart(systemd: &Throwaway, unit: &SystemdUnit) {
    let killed = main_pid(systemd, &unit.name);
    assert!(
        systemd
            .run(&["systemctl", "kill", "-sKILL", "--kill-who=main", &unit.name])
            .status
            .success()
    );
    until("systemd starts it again", || {
        ![killed.as_str(), "0"].contains(&main_pid(systemd, &unit.name).as_str())
    })
    .await;
    until_state(unit, |state| *state == AgentStatus::Running).await;
}

#[tokio::test]
async fn units_start_stop_and_fail_as_systemd_says() {
    let systemd = boot(&UNITS);
    let bus = bus(&systemd);
    let unit = |name: &str| SystemdUnit::new(name, bus.clone());
    let limits = ActionTimeouts::default();
    let start = async |name: &str| {
        unit(name)
            .act(AgentAction::Start, &limits)
            .await
            .map(|_| ())
            .map_err(|f| f.why)
    };
    let stop = async |name: &str| {
        unit(name)
            .act(AgentAction::Stop, &limits)
            .await
            .map(|_| ())
            .map_err(|f| f.why)
    };
    let status = async |name: &str| unit(name).status(&limits).await;

    assert_eq!(status("plain").await, AgentStatus::Stopped);
    assert_eq!(start("plain").await, Ok(()));
    assert_eq!(status("plain.service").await, AgentStatus::Running);
    assert_eq!(start("plain").await, Ok(()), "idempotent");
    assert_eq!(stop("plain").await, Ok(()));
    assert_eq!(status("plain").await, AgentStatus::Stopped);
    assert_eq!(stop("plain").await, Ok(()), "idempotent");

    assert_eq!(start("slow").await, Ok(()));
    assert!(
        systemd.path("/run/ready").exists(),
        "the start was done before the unit was ready"
    );
    assert_eq!(stop("slow").await, Ok(()));

    let why = start("bad").await.unwrap_err();
    assert_eq!(
        why,
        "start of bad.service ended with \"failed\" (see: systemctl status bad.service)"
    );
    assert_eq!(status("bad").await, AgentStatus::Stopped);
    assert!(
        start("nosuch")
            .await
            .unwrap_err()
            .contains("nosuch.service not found")
    );
    assert_eq!(
        (status("nosuch").await, stop("nosuch").await),
        (AgentStatus::Stopped, Ok(()))
    );

    let hung = unit("hung");
    let one_minute = ActionTimeouts {
        start: LONG,
        ..limits
    };
    let (ended, ()) = tokio::join!(hung.act(AgentAction::Start, &one_minute), async {
        until_state(&hung, |state| matches!(state, AgentStatus::Partial(_))).await;
        skip_time(LONG).await;
    });
    assert_eq!(
        ended.unwrap_err().why,
        "start of hung.service failed: timed out after 60s waiting for systemd"
    );
    assert!(
        matches!(status("hung").await, AgentStatus::Partial(_)),
        "it is still on its way"
    );
    assert_eq!(stop("hung").await, Ok(()));
    assert_eq!(status("hung").await, AgentStatus::Stopped);

    assert_eq!(start("crash").await, Ok(()));
    assert_eq!(status("crash").await, AgentStatus::Running);
    std::fs::write(systemd.path("/run/crash"), "").unwrap();
    until_state(&unit("crash"), |state| *state == AgentStatus::Stopped).await;
}

#[tokio::test]
async fn a_machine_without_systemd_says_so() {
    let unit = SystemdUnit::new("plain", SystemdBus::below("/nonexistent".into()));
    let failure = unit
        .act(AgentAction::Start, &ActionTimeouts::default())
        .await
        .unwrap_err();
    assert!(
        failure
            .why
            .starts_with("start of plain.service failed: D-Bus request to systemd failed: "),
        "{failure}"
    );
    assert!(matches!(
        unit.status(&ActionTimeouts::default()).await,
        AgentStatus::Unknown(_)
    ));
}

#[tokio::test]
async fn what_runs_here_is_stopped_while_our_own_unit_is_being_stopped() {
    let limits = ActionTimeouts {
        stop: LONG,
        ..ActionTimeouts::default()
    };
    if let Some(name) = std::env::var_os("SYSTOLE_TEST_STOPS") {
        let unit = SystemdUnit::new(name.to_str().unwrap(), SystemdBus::below("/".into()));
        let ended = match unit.act(AgentAction::Stop, &limits).await {
            Ok(_) => "stopped".to_owned(),
            Err(failure) => failure.why,
        };
        return std::fs::write("/run/ended", ended).unwrap();
    }
    let test = concat!(
        module_path!(),
        "::what_runs_here_is_stopped_while_our_own_unit_is_being_stopped"
    );
    let (_, test) = test.split_once("::").unwrap();
    let units = HANDING_OVER.map(|(name, text)| (name, text.replace("@", test)));
    let systemd = boot(&units.each_ref().map(|(name, text)| (*name, text.as_str())));
    let bus = bus(&systemd);
    let unit = |name: &str| SystemdUnit::new(name, bus.clone());
    let ours = ["all.target", "managed", "server", "client", "ours"];
    // Three cases: `systemctl stop` of our unit, one transaction with `managed` as at shutdown, and
    // an ordinary stop.
    for stopped in ["ours", "all.target", "server"] {
        for name in ours {
            unit(name).act(AgentAction::Start, &limits).await.unwrap();
        }
        unit(stopped)
            .act(AgentAction::Stop, &ActionTimeouts::default())
            .await
            .unwrap();
        if stopped != "server" {
            assert_eq!(
                std::fs::read_to_string(systemd.path("/run/ended")).unwrap(),
                "stopped",
                "with {stopped}"
            );
            std::fs::remove_file(systemd.path("/run/ended")).unwrap();
            assert_eq!(unit("ours").status(&limits).await, AgentStatus::Stopped);
            assert_eq!(unit("managed").status(&limits).await, AgentStatus::Stopped);
        }
        for name in ["server", "client"] {
            assert_eq!(
                unit(name).status(&limits).await,
                AgentStatus::Stopped,
                "{name} with {stopped}"
            );
        }
    }
}

#[tokio::test]
async fn at_shutdown_a_process_outside_any_unit_waits_for_nobody_either() {
    let systemd = boot(&[
        ("shutdown.target", "[Unit]\nDefaultDependencies=no\n"),
        (
            "managed.service",
            "[Unit]\nDefaultDependencies=no\nConflicts=shutdown.target\n\
             [Service]\nType=exec\nExecStart=/bin/sleep infinity\n",
        ),
        (
            "ours.service",
            "[Unit]\nDefaultDependencies=no\nConflicts=shutdown.target\n\
             After=managed.service dbus.service dbus.socket\n\
             [Service]\nExecStart=/bin/sleep infinity\nExecStop=/bin/sleep infinity\nTimeoutStopSec=infinity\n",
        ),
    ]);
    let bus = bus(&systemd);
    let unit = |name: &str| SystemdUnit::new(name, bus.clone());
    let limits = ActionTimeouts {
        stop: LONG,
        ..ActionTimeouts::default()
    };
    for name in ["managed", "ours"] {
        unit(name).act(AgentAction::Start, &limits).await.unwrap();
    }
    assert!(
        systemd
            .run(&["systemctl", "start", "--no-block", "shutdown.target"])
            .status
            .success()
    );
    unit("managed")
        .act(AgentAction::Stop, &limits)
        .await
        .unwrap();
    assert_eq!(unit("managed").status(&limits).await, AgentStatus::Stopped);
    assert!(
        matches!(unit("ours").status(&limits).await, AgentStatus::Partial(_)),
        "it is still on its way"
    );
}

#[tokio::test]
async fn unit_exit_is_a_failure_but_manual_restart_is_not() {
    let systemd = boot(&UNITS);
    let bus = bus(&systemd);
    let limits = ActionTimeouts::default();
    let unit = Arc::new(SystemdUnit::new("plain", bus));
    for (words, wanted) in [
        (
            ["systemctl", "kill", "-sKILL", "plain"],
            "plain.service exited with result 'signal' (see: systemctl status plain.service)",
        ),
        (
            ["systemctl", "stop", "--", "plain"],
            "plain.service was stopped outside Systole",
        ),
    ] {
        unit.act(AgentAction::Start, &limits).await.unwrap();
        let watch = watch(&unit).await;
        assert!(
            systemd
                .run(&["systemctl", "restart", "plain"])
                .status
                .success()
        );
        assert_eq!(unit.status(&limits).await, AgentStatus::Running);
        assert!(!watch.is_finished(), "a restart by hand is no failure");
        assert!(systemd.run(&words).status.success());
        assert_eq!(end_of(watch).await, wanted);
    }
}

#[tokio::test]
async fn watchdog_timeout_is_a_failure_but_automatic_restart_is_not() {
    let unit_of = |rest: &str| format!("[Unit]\nDefaultDependencies=no\n[Service]\n{rest}");
    let hangs = unit_of(
        "Type=notify\nNotifyAccess=all\nWatchdogSec=1h\nExecStart=/bin/sh -c 'systemd-notify --ready; \
         until [ -e /run/hang ]; do sleep 0.05; done; systemd-notify WATCHDOG=trigger; exec sleep infinity'\n",
    );
    let returns =
        unit_of("Type=exec\nRestart=always\nRestartSec=100ms\nExecStart=/bin/sleep infinity\n");
    let systemd = boot(&[("hangs.service", &hangs), ("returns.service", &returns)]);
    let bus = bus(&systemd);
    let limits = ActionTimeouts::default();
    let unit = |name: &str| Arc::new(SystemdUnit::new(name, bus.clone()));

    let hanging = unit("hangs");
    hanging.act(AgentAction::Start, &limits).await.unwrap();
    let watched = watch(&hanging).await;
    std::fs::write(systemd.path("/run/hang"), "").unwrap();
    assert_eq!(
        end_of(watched).await,
        "hangs.service exited with result 'watchdog' (see: systemctl status hangs.service)"
    );

    let returning = unit("returns");
    returning.act(AgentAction::Start, &limits).await.unwrap();
    let watched = watch(&returning).await;
    kill_and_await_restart(&systemd, &returning).await;
    // If monitoring had treated the earlier kill as a failure, it would report the kill instead of
    // this stop.
    assert!(
        systemd
            .run(&["systemctl", "stop", "returns"])
            .status
            .success()
    );
    assert_eq!(
        end_of(watched).await,
        "returns.service was stopped outside Systole"
    );
}

fn main_pid(systemd: &Throwaway, unit: &str) -> String {
    let shown = systemd.run(&[
        "systemctl",
        "show",
        unit,
        "--value",
        "--property",
        "MainPID",
    ]);
    String::from_utf8(shown.stdout).unwrap().trim().to_owned()
}

#[tokio::test]
async fn unmet_condition_fails_the_start() {
    let unit = "[Unit]\nDefaultDependencies=no\nConditionPathExists=/etc/shop.conf\n\
                [Service]\nType=exec\nExecStart=/bin/sleep infinity\n";
    let once = "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nExecStart=/bin/true\n";
    let systemd = boot(&[("shop.service", unit), ("once.service", once)]);
    let shop = SystemdUnit::new("shop", bus(&systemd));
    let why = shop
        .act(AgentAction::Start, &ActionTimeouts::default())
        .await
        .unwrap_err()
        .why;
    let wanted = "start of shop.service was skipped: ConditionPathExists=/etc/shop.conf is not met \
                  (see: systemctl status shop.service)";
    assert_eq!(why, wanted);
    // A completed oneshot unit is inactive too, but has not failed.
    SystemdUnit::new("once", shop.bus.clone())
        .act(AgentAction::Start, &ActionTimeouts::default())
        .await
        .unwrap();
    std::fs::write(systemd.path("/etc/shop.conf"), "").unwrap();
    shop.act(AgentAction::Start, &ActionTimeouts::default())
        .await
        .unwrap();
    assert_eq!(
        shop.status(&ActionTimeouts::default()).await,
        AgentStatus::Running
    );
}

#[tokio::test]
async fn a_unit_that_systemd_starts_again_and_again_has_failed() {
    // Disable systemd's start rate limit, so that only Systole's restart limit applies.
    let unit = "[Unit]\nDefaultDependencies=no\nStartLimitIntervalSec=0\n\
                [Service]\nType=exec\nRestart=always\nRestartSec=100ms\nExecStart=/bin/sleep infinity\n";
    let systemd = boot(&[("loops.service", unit)]);
    let mut loops = SystemdUnit::new("loops", bus(&systemd));
    loops.allow(RetryLimit {
        count: 2,
        within: Duration::from_secs(600),
    });
    let loops = Arc::new(loops);
    loops
        .act(AgentAction::Start, &ActionTimeouts::default())
        .await
        .unwrap();
    // Once the limit is exceeded, the next restart is a failure too.
    for kills in [3, 1] {
        let watched = watch(&loops).await;
        for _ in 0..kills {
            assert!(!watched.is_finished(), "two restarts are allowed");
            kill_and_await_restart(&systemd, &loops).await;
        }
        let why = end_of(watched).await;
        assert!(
            why.starts_with(
                "loops.service keeps exiting: systemd restarted it 3 times within 10 min"
            ),
            "{why}"
        );
    }
}

#[tokio::test]
async fn job_result_is_polled_when_its_signal_is_lost() {
    const REMOVED: &str = "type='signal',sender='org.freedesktop.systemd1',path='/org/freedesktop/systemd1',\
                           interface='org.freedesktop.systemd1.Manager',member='JobRemoved'";
    const BUS: &str = "org.freedesktop.DBus";
    let unit = "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
                ExecStart=/bin/sh -c 'touch /run/begun; while [ ! -e /run/go ]; do sleep 0.1; done'\n";
    let systemd = boot(&[("long.service", unit)]);
    let long = SystemdUnit::new("long", bus(&systemd));
    let limits = ActionTimeouts::default();
    let (started, ()) = tokio::join!(long.act(AgentAction::Start, &limits), async {
        until("the start has begun", || {
            systemd.path("/run/begun").exists()
        })
        .await;
        let manager = long.bus.manager().await.unwrap();
        let path = "/org/freedesktop/DBus";
        manager
            .connection()
            .call_method(Some(BUS), path, Some(BUS), "RemoveMatch", &REMOVED)
            .await
            .unwrap();
        std::fs::write(systemd.path("/run/go"), "").unwrap();
    });
    started.unwrap();
    assert_eq!(long.status(&limits).await, AgentStatus::Running);
}

#[tokio::test]
async fn a_start_that_somebody_kills_is_told_from_one_that_fails() {
    let unit = |how: &str| {
        format!(
            "[Unit]\nDefaultDependencies=no\n[Service]\nType=notify\nExecStart=/bin/sh -c '{how}'\n"
        )
    };
    let killed = unit("kill -KILL $$$$");
    let fails = unit("exit 1");
    let systemd = boot(&[("killed.service", &killed), ("fails.service", &fails)]);
    for (name, wanted) in [("killed", true), ("fails", false)] {
        let failure = SystemdUnit::new(name, bus(&systemd))
            .act(AgentAction::Start, &ActionTimeouts::default())
            .await
            .unwrap_err();
        assert_eq!(failure.killed, wanted, "{failure}");
    }
}

#[tokio::test]
async fn start_survives_daemon_reexec() {
    let unit = "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
                ExecStart=/bin/sh -c 'touch /run/begun; while [ ! -e /run/go ]; do sleep 0.1; done'\n";
    let systemd = boot(&[("long.service", unit)]);
    let long = SystemdUnit::new("long", bus(&systemd));
    let limits = ActionTimeouts::default();
    let (started, ()) = tokio::join!(long.act(AgentAction::Start, &limits), async {
        until("the start has begun", || {
            systemd.path("/run/begun").exists()
        })
        .await;
        assert!(
            systemd
                .run(&["systemctl", "daemon-reexec"])
                .status
                .success()
        );
        std::fs::write(systemd.path("/run/go"), "").unwrap();
    });
    started.unwrap();
    assert_eq!(long.status(&limits).await, AgentStatus::Running);
}

#[tokio::test]
async fn inactive_unit_is_loaded_once_for_its_status() {
    let systemd = boot(&UNITS);
    let bus = bus(&systemd);
    let mut forgotten = [bus
        .manager()
        .await
        .unwrap()
        .receive_signal("UnitRemoved")
        .await
        .unwrap()];
    let status = async {
        assert_eq!(
            SystemdUnit::new("plain", bus.clone())
                .status(&ActionTimeouts::default())
                .await,
            AgentStatus::Stopped
        );
        // systemd replies to this query only after it has sent all earlier signals.
        UnitTree::of(&bus, "crash.service").await
    };
    let (_, seen) = super::bus::while_draining(&mut forgotten, status).await;
    let names = seen.iter().map(|signal| {
        signal
            .body()
            .deserialize::<(String, zbus::OwnedObjectPath)>()
            .unwrap()
            .0
    });
    assert_eq!(names.filter(|name| name == "plain.service").count(), 1);
}

#[tokio::test]
async fn a_cancelled_query_releases_its_unit() {
    let systemd = boot(&UNITS);
    let bus = bus(&systemd);
    let is_referenced = || {
        let shown = systemd.run(&["systemctl", "show", "-pRefs", "plain.service"]);
        assert!(shown.status.success(), "{shown:?}");
        shown.stdout.contains(&b':')
    };

    let query = bus.with_unit_loaded::<()>("plain.service", std::future::pending());
    tokio::select! {
        ended = query => panic!("{ended:?}"),
        () = until("the reference", is_referenced) => {}
    }
    until("its release", || !is_referenced()).await;
}
