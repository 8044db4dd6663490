//! Tests of units without a main process: umbrella services, targets, containers and socket-activated services. They
//! share one systemd.
use super::*;
use crate::services::ServiceActivity;
use std::sync::Mutex;
use tokio::task::JoinHandle;

/// As Debian's postgresql.service; its servers are units of their own.
const UMBRELLA: &str = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n";
const SERVER: &str = "[Service]\nType=exec\nExecStart=/bin/sleep infinity\n";
/// Imitates Debian's postgresql@.service with unreadable data. It ignores the exit code of its start command.
const BROKEN: &str = "[Service]\nType=forking\nPIDFile=/run/none.pid\nExecStart=-/bin/false\n";

/// Each unit's name, its `[Unit]` settings and its other sections.
const UNITS: &[(&str, &str, &str)] = &[
    ("base.service", "Wants=base@one.service helper.service", UMBRELLA),
    ("helper.service", "", SERVER),
    (
        "base@one.service",
        "PartOf=base.service\nBefore=base.service",
        "[Service]\nType=exec\nExecStart=/bin/sleep infinity\nExecStop=/bin/sleep 1\n",
    ),
    ("bad.service", "Wants=bad@one.service", UMBRELLA),
    ("bad@one.service", "PartOf=bad.service\nBefore=bad.service", BROKEN),
    ("two.service", "Wants=two@good.service two@bad.service", UMBRELLA),
    ("two@good.service", "PartOf=two.service\nBefore=two.service", SERVER),
    ("two@bad.service", "PartOf=two.service\nBefore=two.service", BROKEN),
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
    ("idle.socket", "", "[Socket]\nListenFIFO=/run/idle\n[Install]\nWantedBy=machine.target\n"),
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
    told: Arc<Mutex<Vec<Option<ServiceActivity>>>>,
    end: JoinHandle<String>,
}

impl MonitoredUnit {
    async fn end(self) -> String {
        end_of(self.end).await
    }

    async fn is_told(&self, wanted: Option<ServiceActivity>) {
        until(&format!("{wanted:?} is reported"), || self.told.lock().unwrap().last() == Some(&wanted)).await;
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
        self.unit(name).act(AgentAction::Stop, &ActionTimeouts::default()).await.unwrap();
    }

    async fn state(&self, name: &str) -> AgentStatus {
        self.unit(name).status(&ActionTimeouts::default()).await
    }

    fn ctl(&self, words: &str) {
        let ended = self.systemd.run(&words.split_whitespace().collect::<Vec<_>>());
        assert!(ended.status.success(), "{words}: {ended:?}");
    }

    /// Starts monitoring a unit, and returns after the first report.
    async fn watch(&self, unit: Arc<SystemdUnit>, timeout: Duration) -> MonitoredUnit {
        let told = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&told);
        let end = tokio::spawn(async move {
            let tell = move |what| noted.lock().unwrap().push(what);
            unit.wait_for_exit(timeout, &tell).await
        });
        let watched = MonitoredUnit { told, end };
        until("the watch begins", || !watched.told.lock().unwrap().is_empty() || watched.end.is_finished()).await;
        watched
    }

    async fn watch_long(&self, name: &str) -> MonitoredUnit {
        self.watch(Arc::new(self.unit(name)), ActionTimeouts::default().monitor).await
    }
}

#[tokio::test]
async fn a_unit_without_a_process_is_judged_by_those_that_do_its_work() {
    let files: Vec<(&str, String)> = UNITS
        .iter()
        .map(|(name, head, rest)| (*name, format!("[Unit]\nDefaultDependencies=no\n{head}\n{rest}")))
        .collect();
    let systemd = boot(&files.iter().map(|(name, text)| (*name, text.as_str())).collect::<Vec<_>>());
    let bed = &SystemdFixture { bus: bus(&systemd), systemd };
    bed.ctl("systemctl enable idle.socket");
    // The cases mostly wait, so run them concurrently.
    tokio::join!(
        an_umbrella(bed),
        one_of_two(bed),
        a_target(bed),
        what_nobody_sees(bed),
        what_hangs(bed),
        what_a_socket_starts(bed)
    );
}

async fn an_umbrella(bed: &SystemdFixture) {
    assert_eq!(bed.state("base").await, AgentStatus::Stopped);
    bed.start("base").await.unwrap();
    assert_eq!(bed.state("base").await, AgentStatus::Running);
    let watched = bed.watch_long("base").await;
    bed.ctl("systemctl restart base");
    assert_eq!(bed.state("base").await, AgentStatus::Running);
    assert!(!watched.end.is_finished(), "a restart by hand is no failure");
    bed.ctl("systemctl kill -sKILL --kill-who=main base@one");
    assert_eq!(
        watched.end().await,
        "base@one.service exited with result 'signal' (see: systemctl status base@one.service)"
    );
    assert_eq!(bed.state("base").await, AgentStatus::Stopped);
    bed.start("base").await.unwrap();
    assert_eq!(bed.state("base").await, AgentStatus::Running);
    // systemd calls the umbrella stopped a second before its server is.
    bed.stop("base").await;
    assert_eq!(bed.state("base@one").await, AgentStatus::Stopped);
    assert_eq!(bed.state("base").await, AgentStatus::Stopped);
    assert_eq!(bed.state("helper").await, AgentStatus::Running, "who made them has not bound it to the umbrella");

    let why = bed.start("bad").await.unwrap_err();
    let wanted = "start of bad.service left nothing running: bad@one.service exited with result 'protocol' \
                  (see: systemctl status bad@one.service)";
    assert_eq!(why, wanted);
}

/// An instance that never runs on this node, such as an obsolete VPN tunnel, does not fail the whole unit.
async fn one_of_two(bed: &SystemdFixture) {
    bed.start("two").await.unwrap();
    let degraded = "two@bad.service is failed".to_owned();
    assert_eq!(bed.state("two").await, AgentStatus::Degraded(degraded.clone()));
    let watched = bed.watch_long("two").await;
    watched.is_told(Some(ServiceActivity::Degraded(degraded))).await;
    bed.ctl("systemctl kill -sKILL two@good");
    assert_eq!(
        watched.end().await,
        "two@good.service exited with result 'signal' (see: systemctl status two@good.service)"
    );
}

async fn a_target(bed: &SystemdFixture) {
    bed.start("machine.target").await.unwrap();
    bed.start("shop.target").await.unwrap();
    for part in ["shop-web", "shared"] {
        bed.start("shop.target").await.unwrap();
        assert_eq!(bed.state("shop.target").await, AgentStatus::Running);
        let watched = bed.watch_long("shop.target").await;
        bed.ctl(&format!("systemctl kill -sKILL {part}"));
        assert!(watched.end().await.starts_with(&format!("{part}.service exited with result 'signal'")));
    }
    bed.start("shop.target").await.unwrap();
    bed.stop("shop.target").await;
    assert_eq!(bed.state("shop-web").await, AgentStatus::Stopped);
    assert_eq!(bed.state("shared").await, AgentStatus::Running, "the machine wants it as well");
}

async fn what_nobody_sees(bed: &SystemdFixture) {
    bed.start("container").await.unwrap();
    assert_eq!(bed.state("container").await, AgentStatus::Running);
    let watched = bed.watch_long("container").await;
    watched.is_told(Some(ServiceActivity::NotWatched)).await;
    watched.end.abort();

    // systemd shows both units as exited, but the script's daemon is found in the control group.
    bed.start("script").await.unwrap();
    let watched = bed.watch_long("script").await;
    watched.is_told(None).await;
    bed.ctl("systemctl kill -sKILL script");
    assert_eq!(watched.end().await, "script.service has no processes left (see: systemctl status script.service)");
}

async fn what_hangs(bed: &SystemdFixture) {
    let hangs = Arc::new(bed.unit("hangs"));
    bed.start("hangs").await.unwrap();
    let watched = bed.watch(Arc::clone(&hangs), Duration::from_millis(500)).await;
    bed.ctl("systemctl kill -sKILL --kill-who=main hangs");
    let told = Arc::clone(&watched.told);
    let why = watched.end().await;
    assert_eq!(told.lock().unwrap().last(), Some(&Some(ServiceActivity::InTransition("deactivating".to_owned()))));
    assert!(why.starts_with("hangs.service has been deactivating for 0 s, which Systole did not request"), "{why}");
    // systemd would wait for ever.
    hangs.act(AgentAction::Stop, &ActionTimeouts::default()).await.unwrap();
    assert_eq!(bed.state("hangs").await, AgentStatus::Stopped);
}

async fn what_a_socket_starts(bed: &SystemdFixture) {
    bed.start("idle.socket").await.unwrap();
    bed.start("idle").await.unwrap();
    let watched = bed.watch_long("idle").await;
    for round in 1..=2 {
        // The service handles one request and exits.
        std::fs::write(bed.systemd.path("/run/idle"), "x\n").unwrap();
        let served = || std::fs::read_to_string(bed.systemd.path("/run/served")).ok();
        until("the request is served", || served() == Some("x\n".repeat(round))).await;
        until_state(&bed.unit("idle"), |state| *state == AgentStatus::Inconclusive).await;
    }
    assert!(!watched.end.is_finished(), "a good end is no failure");
    bed.ctl("systemctl stop idle.socket");
    let why = watched.end().await;
    assert_eq!(why, "idle.service exited, and idle.socket is not listening (see: systemctl status idle.socket)");
    // Starting the service restarts its socket.
    bed.start("idle").await.unwrap();
    assert_eq!(bed.state("idle.socket").await, AgentStatus::Running);
}
