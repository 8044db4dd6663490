//! Tests of units without a main process: umbrella services, targets, containers and
//! socket-activated services. They share one systemd.
use super::*;
use crate::services::activity::ServiceActivity;
use std::sync::Mutex;
use tokio::task::JoinHandle;

/// A service without a process whose servers are separate units, like Debian's postgresql.service.
const UMBRELLA: &str = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n";
const SERVER: &str = "[Service]\nType=exec\nExecStart=/bin/sleep infinity\n";
/// Imitates Debian's postgresql@.service with unreadable data. It ignores the exit code of its
/// start command.
const BROKEN: &str = "[Service]\nType=forking\nPIDFile=/run/none.pid\nExecStart=-/bin/false\n";

/// Each unit's name, its `[Unit]` settings and its other sections.
const UNITS: &[(&str, &str, &str)] = &[
    (
        "base.service",
        "Wants=base@one.service helper.service",
        UMBRELLA,
    ),
    ("helper.service", "", SERVER),
    (
        "base@one.service",
        "PartOf=base.service\nBefore=base.service",
        "[Service]\nType=exec\nExecStart=/bin/sleep infinity\nExecStop=/bin/sleep 1\n",
    ),
    ("bad.service", "Wants=bad@one.service", UMBRELLA),
    (
        "bad@one.service",
        "PartOf=bad.service\nBefore=bad.service",
        BROKEN,
    ),
    (
        "two.service",
        "Wants=two@good.service two@bad.service",
        UMBRELLA,
    ),
    (
        "two@good.service",
        "PartOf=two.service\nBefore=two.service",
        SERVER,
    ),
    (
        "two@bad.service",
        "PartOf=two.service\nBefore=two.service",
        BROKEN,
    ),
    ("shop.target", "Wants=shop-web.service shared.service", ""),
    ("shop-web.service", "", SERVER),
    ("machine.target", "Wants=shared.service", ""),
    ("shared.service", "", SERVER),
    ("container.service", "", UMBRELLA),
    (
        "script.service",
        "",
        "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c '/bin/sleep infinity & exit 0'\n",
    ),
    (
        "hangs.service",
        "",
        "[Service]\nType=exec\nTimeoutSec=infinity\n\
         ExecStart=/bin/sh -c 'trap \"\" TERM; /bin/sleep infinity & exec /bin/sleep infinity'\n",
    ),
    (
        "idle.socket",
        "",
        "[Socket]\nListenFIFO=/run/idle\n[Install]\nWantedBy=machine.target\n",
    ),
    (
        "idle.service",
        "",
        "[Service]\nType=exec\nStandardInput=socket\nStandardOutput=null\nExecStart=/bin/sh -c 'head -c 2 >>/run/served'\n",
    ),
];

struct SystemdFixture {
    systemd: Throwaway,
    bus: SystemdBus,
}

/// A unit that is being watched, and the states that were reported of it.
struct MonitoredUnit {
    reported: Arc<Mutex<Vec<Option<ServiceActivity>>>>,
    end: JoinHandle<String>,
}

impl MonitoredUnit {
    async fn end(self) -> String {
        end_of(self.end).await
    }

    async fn wait_for_report(&self, wanted: Option<ServiceActivity>) {
        until(&format!("{wanted:?} is reported"), || {
            self.reported.lock().unwrap().last() == Some(&wanted)
        })
        .await;
        assert!(!self.end.is_finished());
    }
}

impl SystemdFixture {
    fn unit(&self, name: &str) -> SystemdUnit {
        SystemdUnit::new(name, self.bus.clone())
    }

    async fn start(&self, name: &str) -> Result<(), String> {
        self.unit(name)
            .act(AgentAction::Start, &ActionTimeouts::default())
            .await
            .map(drop)
            .map_err(|failure| failure.why)
    }

    async fn stop(&self, name: &str) {
        self.unit(name)
            .act(AgentAction::Stop, &ActionTimeouts::default())
            .await
            .unwrap();
    }

    async fn state(&self, name: &str) -> AgentStatus {
        self.unit(name).status(&ActionTimeouts::default()).await
    }

    fn ctl(&self, words: &str) {
        let ended = self
            .systemd
            .run(&words.split_whitespace().collect::<Vec<_>>());
        assert!(ended.status.success(), "{words}: {ended:?}");
    }

    /// Starts monitoring a unit, and returns after the first report.
    async fn watch(&self, unit: Arc<SystemdUnit>, timeout: Duration) -> MonitoredUnit {
        let reported = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&reported);
        let end = tokio::spawn(async move {
            let on_state = move |what| noted.lock().unwrap().push(what);
            unit.wait_for_exit(timeout, &on_state).await
        });
        let watched = MonitoredUnit { reported, end };
        until("the watch begins", || {
            !watched.reported.lock().unwrap().is_empty() || watched.end.is_finished()
        })
        .await;
        watched
    }

    async fn watch_long(&self, name: &str) -> MonitoredUnit {
        self.watch(Arc::new(self.unit(name)), ActionTimeouts::default().monitor)
            .await
    }
}

#[tokio::test]
async fn a_unit_without_a_process_is_judged_by_those_that_do_its_work() {
    let files: Vec<(&str, String)> = UNITS
        .iter()
        .map(|(name, head, rest)| {
            (
                *name,
                format!("[Unit]\nDefaultDependencies=no\n{head}\n{rest}"),
            )
        })
        .collect();
    let systemd = boot(
        &files
            .iter()
            .map(|(name, text)| (*name, text.as_str()))
            .collect::<Vec<_>>(),
    );
    let fixture = &SystemdFixture {
        bus: bus(&systemd),
        systemd,
    };
    fixture.ctl("systemctl enable idle.socket");
    // The cases mostly wait, so run them concurrently.
    tokio::join!(
        an_umbrella(fixture),
        one_of_two(fixture),
        a_target(fixture),
        units_without_a_main_process(fixture),
        hung_unit(fixture),
        socket_activated_unit(fixture)
    );
}

async fn an_umbrella(fixture: &SystemdFixture) {
    assert_eq!(fixture.state("base").await, AgentStatus::Stopped);
    fixture.start("base").await.unwrap();
    assert_eq!(fixture.state("base").await, AgentStatus::Running);
    let watched = fixture.watch_long("base").await;
    fixture.ctl("systemctl restart base");
    assert_eq!(fixture.state("base").await, AgentStatus::Running);
    assert!(
        !watched.end.is_finished(),
        "a restart by hand is no failure"
    );
    fixture.ctl("systemctl kill -sKILL --kill-who=main base@one");
    assert_eq!(
        watched.end().await,
        "base@one.service exited with result 'signal' (see: systemctl status base@one.service)"
    );
    assert_eq!(fixture.state("base").await, AgentStatus::Stopped);
    fixture.start("base").await.unwrap();
    assert_eq!(fixture.state("base").await, AgentStatus::Running);
    // systemd reports the parent unit `base` as stopped a second before its server `base@one` has
    // stopped.
    fixture.stop("base").await;
    assert_eq!(fixture.state("base@one").await, AgentStatus::Stopped);
    assert_eq!(fixture.state("base").await, AgentStatus::Stopped);
    assert_eq!(
        fixture.state("helper").await,
        AgentStatus::Running,
        "who made them has not bound it to the umbrella"
    );

    let why = fixture.start("bad").await.unwrap_err();
    let wanted = "start of bad.service left nothing running: bad@one.service exited with result 'protocol' \
                  (see: systemctl status bad@one.service)";
    assert_eq!(why, wanted);
}

/// An instance that never runs on this node, such as an obsolete VPN tunnel, does not fail the
/// whole unit.
async fn one_of_two(fixture: &SystemdFixture) {
    fixture.start("two").await.unwrap();
    let degraded = "two@bad.service is failed".to_owned();
    assert_eq!(
        fixture.state("two").await,
        AgentStatus::Degraded(degraded.clone())
    );
    let watched = fixture.watch_long("two").await;
    watched
        .wait_for_report(Some(ServiceActivity::Degraded(degraded)))
        .await;
    fixture.ctl("systemctl kill -sKILL two@good");
    assert_eq!(
        watched.end().await,
        "two@good.service exited with result 'signal' (see: systemctl status two@good.service)"
    );
}

async fn a_target(fixture: &SystemdFixture) {
    fixture.start("machine.target").await.unwrap();
    fixture.start("shop.target").await.unwrap();
    for part in ["shop-web", "shared"] {
        fixture.start("shop.target").await.unwrap();
        assert_eq!(fixture.state("shop.target").await, AgentStatus::Running);
        let watched = fixture.watch_long("shop.target").await;
        fixture.ctl(&format!("systemctl kill -sKILL {part}"));
        assert!(
            watched
                .end()
                .await
                .starts_with(&format!("{part}.service exited with result 'signal'"))
        );
    }
    fixture.start("shop.target").await.unwrap();
    fixture.stop("shop.target").await;
    assert_eq!(fixture.state("shop-web").await, AgentStatus::Stopped);
    assert_eq!(
        fixture.state("shared").await,
        AgentStatus::Running,
        "the machine wants it as well"
    );
}

async fn units_without_a_main_process(fixture: &SystemdFixture) {
    fixture.start("container").await.unwrap();
    assert_eq!(fixture.state("container").await, AgentStatus::Running);
    let watched = fixture.watch_long("container").await;
    watched
        .wait_for_report(Some(ServiceActivity::NotWatched))
        .await;
    watched.end.abort();

    // systemd shows both units as exited, but the script's daemon is found in the control group.
    fixture.start("script").await.unwrap();
    let watched = fixture.watch_long("script").await;
    watched.wait_for_report(None).await;
    fixture.ctl("systemctl kill -sKILL script");
    assert_eq!(
        watched.end().await,
        "script.service has no processes left (see: systemctl status script.service)"
    );
}

async fn hung_unit(fixture: &SystemdFixture) {
    let hangs = Arc::new(fixture.unit("hangs"));
    fixture.start("hangs").await.unwrap();
    let watched = fixture
        .watch(Arc::clone(&hangs), Duration::from_millis(500))
        .await;
    fixture.ctl("systemctl kill -sKILL --kill-who=main hangs");
    let reported = Arc::clone(&watched.reported);
    let why = watched.end().await;
    assert_eq!(
        reported.lock().unwrap().last(),
        Some(&Some(ServiceActivity::InTransition(
            "deactivating".to_owned()
        )))
    );
    assert!(
        why.starts_with(
            "hangs.service has been deactivating for 0 s, which Systole did not request"
        ),
        "{why}"
    );
    // The stop must kill the hung unit, because systemd itself would wait for it for ever.
    hangs
        .act(AgentAction::Stop, &ActionTimeouts::default())
        .await
        .unwrap();
    assert_eq!(fixture.state("hangs").await, AgentStatus::Stopped);
}

async fn socket_activated_unit(fixture: &SystemdFixture) {
    fixture.start("idle.socket").await.unwrap();
    fixture.start("idle").await.unwrap();
    let watched = fixture.watch_long("idle").await;
    for round in 1..=2 {
        // The service handles one request and exits.
        std::fs::write(fixture.systemd.path("/run/idle"), "x\n").unwrap();
        let served = || std::fs::read_to_string(fixture.systemd.path("/run/served")).ok();
        until("the request is served", || {
            served() == Some("x\n".repeat(round))
        })
        .await;
        until_state(&fixture.unit("idle"), |state| {
            *state == AgentStatus::Inconclusive
        })
        .await;
    }
    assert!(!watched.end.is_finished(), "a good end is no failure");
    fixture.ctl("systemctl stop idle.socket");
    let why = watched.end().await;
    assert_eq!(
        why,
        "idle.service exited, and idle.socket is not listening (see: systemctl status idle.socket)"
    );
    // Starting the service restarts its socket.
    fixture.start("idle").await.unwrap();
    assert_eq!(fixture.state("idle.socket").await, AgentStatus::Running);
}
