//! Tests the life cycle of the hands process over a real socket, with a scripted heart process and
//! executor.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod heart_crash;
mod reload;

use crate::lifecycle::run;
use crate::lock;
use crate::runner::GroupExecutor;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use systole_config::{Configuration, LogTarget, LoggingConfig, RealtimeConfig, ResourceGroup};
use systole_drivers::reports::TaskReport;
use systole_drivers::testing::{LONG, until};
use systole_protocol::bridge::{GroupRequest, LogLevel, StartupMessage, ToHands, ToHeart};
use systole_protocol::samples::status;
use systole_types::{
    ArpProbeResult, ClusterRequest, ClusterResponse, ClusterSettings, Failback, Generation,
    GroupCondition, GroupId, Input, Job, JobId, JobKind, JobOutcome, NetworkResponse, NodeName,
    RequestId, Rules, Sequence, Timing, Uuid,
};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;

/// Returns the start-up message for node alpha, with one group per home node.
pub fn startup_message(dir: &Path) -> StartupMessage {
    let node = |name: &str| NodeName::new(name).unwrap();
    let ms = Duration::from_millis;
    let group = |key: &str, home: &str, line: &str| ResourceGroup {
        id: GroupId::of_key(key),
        key: key.into(),
        name: None,
        home: node(home),
        line: line.into(),
        resources: Vec::new(),
        route: None,
        follow: None,
        checks: Vec::new(),
        hook: None,
        hooks: Vec::new(),
    };
    let core = ClusterSettings {
        me: node("alpha"),
        nodes: vec![node("alpha"), node("beta")],
        timing: Timing::new(ms(100), ms(500), ms(1000), ms(2000)).unwrap(),
        failback: Failback::On,
        links: Vec::new(),
        groups: Vec::new(),
        pings: vec![],
        outside: false,
        host_probe: false,
        rules: Rules::CURRENT,
        deadping: std::time::Duration::from_secs(10),
        digest: 0,
        former: None,
        quorum: None,
        fenced: Vec::new(),
    };
    let configuration = Configuration {
        core,
        links: Vec::new(),
        pings: Vec::new(),
        groups: vec![
            group("web", "alpha", "alpha web apache2"),
            group("mail", "beta", "beta mail"),
        ],
        logging: LoggingConfig {
            facility: None,
            logfile: None,
            debugfile: Some(dir.join("log")),
            debug: 1,
        },
        realtime: RealtimeConfig {
            enabled: false,
            priority: None,
        },
        environment: Vec::new(),
        directory: dir.to_owned(),
        watchdog: None,
        protection: None,
        profile: None,
        expire: true,
        allow_apply: false,
        web: vec![],
        notify: vec![],
        accepted: vec![],
        service_defaults: systole_config::ServiceOptions::default(),
        database_directories: Default::default(),
        witness: None,
        idle_fence_lines: Vec::new(),
        fences: vec![],
    };
    let state_dir = dir.join("state");
    let run_dir = dir.join("run");
    let life = (Uuid(*b"sixteen of bytes"), Generation(5));
    StartupMessage {
        configuration,
        state_dir,
        run_dir,
        config_dir: None,
        log: LogTarget::Syslog,
        identity: life,
        heart_pid: 18,
        restarted: false,
        record: None,
        accepted: false,
        findings: Vec::new(),
    }
}

/// The behaviour and call log of the fake executor. The inspection waits for `gate`.
#[derive(Debug, Default, Clone)]
struct ExecutorScript {
    done: Arc<Mutex<Vec<String>>>,
    gate: Option<Arc<Notify>>,
    /// Whether the fake executor fails to stop its groups.
    stuck: bool,
    /// How long groups are to be kept running without a heart process.
    spares: Option<Duration>,
}

struct Scripted {
    script: ExecutorScript,
    reports: mpsc::UnboundedSender<TaskReport>,
}

impl Scripted {
    fn note(&self, what: String) {
        self.script.done.lock().unwrap().push(what);
    }

    fn report(&self, news: Input) {
        let _ = self.reports.send(TaskReport::Input(news));
    }
}

impl crate::wiring::RunnerSource for Scripted {
    fn change_tracker(&self) -> Option<crate::runner::ChangeTracker> {
        None
    }

    fn runners(&self) -> Vec<Arc<crate::runner::GroupRunner>> {
        Vec::new()
    }
}

impl GroupExecutor for Scripted {
    fn configure(&mut self, _: &Configuration, edited: &std::collections::BTreeSet<GroupId>) {
        self.note(format!("configure {edited:?}"));
    }

    fn carry_out(&mut self, operation: GroupRequest) {
        match operation {
            GroupRequest::Do(job) => {
                self.note(format!("run {}", job.id.0));
                if job.kind == JobKind::Start {
                    self.report(Input::JobDone {
                        id: job.id,
                        group: job.group,
                        outcome: JobOutcome::Done,
                    });
                }
            }
            GroupRequest::Maintain {
                groups, lifetime_s, ..
            } => {
                self.note(format!("maintain {groups:?} for {lifetime_s} s"));
                self.script.spares =
                    (!groups.is_empty()).then_some(Duration::from_secs(lifetime_s.into()));
            }
            GroupRequest::Leave {
                groups, lifetime_s, ..
            } => self.note(format!("leave {groups:?} for {lifetime_s} s")),
            GroupRequest::Steer { steer, .. } => self.note(format!("steer {steer:?}")),
            GroupRequest::RenewAddresses { groups, .. } => self.note(format!("keep {groups:?}")),
            GroupRequest::LeaveRejoins
            | GroupRequest::DisableAddresses { .. }
            | GroupRequest::SetMaintenance(_) => {}
            GroupRequest::Probe { group, span_ms } => {
                self.note(format!("probe within {span_ms} ms"));
                self.report(Input::Reply(NetworkResponse::Probed {
                    group,
                    result: ArpProbeResult::Silent,
                }));
            }
        }
    }
    fn spare(&mut self, groups: &[GroupId], span: Duration) {
        self.note(format!("spare {groups:?}"));
        self.script.spares = Some(span);
    }
    fn spares_for(&self) -> Option<Duration> {
        self.script.spares
    }
    async fn inspect_all(&mut self) -> Vec<(GroupId, GroupCondition)> {
        if let Some(gate) = &self.script.gate {
            gate.notified().await;
        }
        self.note("inspect".into());
        vec![(GroupId::of_key("web"), GroupCondition::Stopped)]
    }
    async fn release_everything(&mut self) -> bool {
        tokio::task::yield_now().await;
        let text = "Running /etc/init.d/apache2 stop".into();
        let _ = self.reports.send(TaskReport::Log {
            level: LogLevel::Info,
            text,
        });
        self.note("release".into());
        !self.script.stuck
    }
}

struct FakeHeart {
    socket: BufReader<UnixStream>,
    hands: JoinHandle<anyhow::Result<()>>,
    script: ExecutorScript,
    dir: tempfile::TempDir,
}

impl FakeHeart {
    async fn start(script: ExecutorScript) -> FakeHeart {
        FakeHeart::start_in(tempfile::tempdir().unwrap(), script).await
    }

    async fn start_in(dir: tempfile::TempDir, script: ExecutorScript) -> FakeHeart {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let given = script.clone();
        let hands = tokio::spawn(run(theirs, move |_: &StartupMessage, reports| Scripted {
            script: given,
            reports,
        }));
        let mut heart = FakeHeart {
            socket: BufReader::new(ours),
            hands,
            script,
            dir,
        };
        let first = ToHands::Begin(Box::new(startup_message(heart.dir.path())));
        heart.send(&first).await;
        heart
    }

    async fn ready() -> FakeHeart {
        let mut heart = FakeHeart::start(ExecutorScript::default()).await;
        let found = vec![(GroupId::of_key("web"), GroupCondition::Stopped)];
        assert_eq!(heart.receive().await, ToHeart::Ready { found });
        heart
    }

    async fn send(&mut self, message: &ToHands) {
        let line = serde_json::to_string(message).unwrap() + "\n";
        self.socket.write_all(line.as_bytes()).await.unwrap();
    }

    /// Skips requests for the status, which the incident monitor may send at any time.
    async fn receive(&mut self) -> ToHeart {
        loop {
            match self.receive_any().await {
                ToHeart::Input(Input::Requested {
                    request: ClusterRequest::Status,
                    ..
                }) => {}
                message => return message,
            }
        }
    }

    async fn receive_any(&mut self) -> ToHeart {
        let mut line = String::new();
        tokio::time::timeout(LONG, self.socket.read_line(&mut line))
            .await
            .unwrap()
            .unwrap();
        serde_json::from_str(&line).unwrap_or_else(|e| panic!("{e}: {line:?}"))
    }

    /// Waits for the exit, and returns the directory and the call log.
    async fn ended(self) -> (tempfile::TempDir, Vec<String>) {
        let FakeHeart {
            hands, script, dir, ..
        } = self;
        tokio::time::timeout(LONG, hands)
            .await
            .expect("hands ends")
            .unwrap()
            .unwrap();
        let done = script.done.lock().unwrap().clone();
        (dir, done)
    }

    async fn control(&self) -> BufReader<UnixStream> {
        let path = self.dir.path().join("run/control");
        until("the control socket is there", || path.exists()).await;
        BufReader::new(UnixStream::connect(&path).await.unwrap())
    }

    async fn logs(&self, words: &str) {
        let path = self.dir.path().join("log");
        until(words, || {
            std::fs::read_to_string(&path).is_ok_and(|text| text.contains(words))
        })
        .await;
    }
}

fn log(dir: &tempfile::TempDir) -> String {
    std::fs::read_to_string(dir.path().join("log")).unwrap()
}

fn job(id: u64, kind: JobKind) -> Job {
    Job {
        id: JobId(id),
        group: GroupId::of_key("web"),
        kind,
        with: None,
        addresses_first: false,
        voluntary: false,
        restart: false,
        last_resort: false,
        may_promote: false,
    }
}

#[tokio::test]
async fn jobs_go_to_the_executor_and_their_ends_to_heart() {
    let mut heart = FakeHeart::ready().await;
    let group = GroupId::of_key("web");
    heart
        .send(&ToHands::GroupRequest(GroupRequest::Do(job(
            1,
            JobKind::Start,
        ))))
        .await;
    assert_eq!(
        heart.receive().await,
        ToHeart::Input(Input::JobDone {
            id: JobId(1),
            group,
            outcome: JobOutcome::Done
        })
    );
    heart
        .send(&ToHands::GroupRequest(GroupRequest::Do(job(
            2,
            JobKind::Stop,
        ))))
        .await;
    heart.send(&ToHands::End).await;
    let (_dir, done) = heart.ended().await;
    assert_eq!(
        done,
        ["inspect", "run 1", "run 2"],
        "End releases nothing: heart has seen to it"
    );
}

#[tokio::test]
async fn end_writes_everything_and_removes_the_socket() {
    let mut heart = FakeHeart::ready().await;
    drop(heart.control().await);
    heart
        .send(&ToHands::Log {
            level: LogLevel::Info,
            text: "last words".into(),
        })
        .await;
    heart
        .send(&ToHands::PersistGeneration {
            generation: 1_795_368_773,
        })
        .await;
    heart.send(&ToHands::End).await;
    let (dir, _) = heart.ended().await;
    assert!(
        log(&dir).contains("heartbeat: [18]: info: last words\n"),
        "{}",
        log(&dir)
    );
    let kept = std::fs::read_to_string(dir.path().join("state/hb_generation")).unwrap();
    assert_eq!(kept, "     1795368773\n");
    let names = |entry: std::io::Result<std::fs::DirEntry>| {
        entry.unwrap().file_name().into_string().unwrap()
    };
    let mut there: Vec<String> = std::fs::read_dir(dir.path().join("state"))
        .unwrap()
        .map(names)
        .collect();
    there.sort();
    assert_eq!(
        there,
        ["hb_generation", "hb_uuid", "incidents", "life"],
        "no half-written file is left"
    );
    assert!(!dir.path().join("run/control").exists());
}

#[tokio::test]
async fn initial_inspection_defers_jobs_but_not_logging() {
    let gate = Arc::new(Notify::new());
    let script = ExecutorScript {
        gate: Some(gate.clone()),
        ..ExecutorScript::default()
    };
    let mut heart = FakeHeart::start(script).await;
    heart
        .send(&ToHands::GroupRequest(GroupRequest::Do(job(
            1,
            JobKind::Start,
        ))))
        .await;
    heart
        .send(&ToHands::Log {
            level: LogLevel::Info,
            text: "still looking".into(),
        })
        .await;
    heart.logs("still looking").await;
    assert!(heart.script.done.lock().unwrap().is_empty());
    gate.notify_one();
    assert!(matches!(heart.receive().await, ToHeart::Ready { .. }));
    assert!(matches!(
        heart.receive().await,
        ToHeart::Input(Input::JobDone { id: JobId(1), .. })
    ));
    heart.send(&ToHands::End).await;
    let (dir, done) = heart.ended().await;
    assert_eq!(done, ["inspect", "run 1"]);
    assert!(log(&dir).contains("still looking"));
}

#[tokio::test]
async fn questions_of_people_reach_heart_and_its_answers_them() {
    let mut heart = FakeHeart::ready().await;
    let mut one = heart.control().await;
    let mut two = heart.control().await;
    one.write_all(b"{\"ask\":\"status\"}\n").await.unwrap();
    let ToHeart::Input(Input::Requested {
        id,
        request: ClusterRequest::Status,
    }) = heart.receive_any().await
    else {
        panic!("a status was asked")
    };
    assert_ne!(id, RequestId(u64::MAX), "heart's own number");
    two.write_all(b"{\"ask\":{\"move\":{\"group\":\"web\",\"node\":\"beta\"}}}\n")
        .await
        .unwrap();
    let ToHeart::Input(Input::Requested {
        id: second,
        request: ClusterRequest::Move { .. },
    }) = heart.receive().await
    else {
        panic!("a move was asked")
    };
    assert_ne!(id, second);
    heart
        .send(&ToHands::Answer {
            id: RequestId(7),
            answer: ClusterResponse::Done {
                said: "for an older hands".into(),
            },
        })
        .await;
    heart
        .send(&ToHands::Answer {
            id: second,
            answer: ClusterResponse::Refused {
                why: "beta is dead".into(),
            },
        })
        .await;
    heart
        .send(&ToHands::Answer {
            id,
            answer: ClusterResponse::Status(Box::new(status())),
        })
        .await;
    let mut line = String::new();
    two.read_line(&mut line).await.unwrap();
    assert_eq!(
        line,
        "{\"age_ms\":0,\"answer\":{\"refused\":{\"why\":\"beta is dead\"}}}\n"
    );
    line.clear();
    one.read_line(&mut line).await.unwrap();
    assert!(
        line.starts_with("{\"age_ms\":0,\"answer\":{\"status\":{\"node\":\"alpha\""),
        "{line}"
    );
    heart.send(&ToHands::End).await;
    let (dir, _) = heart.ended().await;
    assert!(
        log(&dir).contains("\"move\""),
        "acts are logged with who asked: {}",
        log(&dir)
    );
}

#[tokio::test]
async fn a_broken_line_of_heart_is_logged_and_the_next_one_counts() {
    let mut heart = FakeHeart::ready().await;
    heart.socket.write_all(b"{\"do\":\x1b\n").await.unwrap();
    heart
        .send(&ToHands::GroupRequest(GroupRequest::Do(job(
            1,
            JobKind::Start,
        ))))
        .await;
    assert!(matches!(
        heart.receive().await,
        ToHeart::Input(Input::JobDone { .. })
    ));
    heart.send(&ToHands::End).await;
    let (dir, _) = heart.ended().await;
    assert!(
        log(&dir).contains("Cannot parse a message from the daemon's main process"),
        "{}",
        log(&dir)
    );
    assert!(!log(&dir).contains('\x1b'));
}

/// Ctrl-C reaches every process of a terminal, but only the heart process may start the shutdown.
#[tokio::test]
async fn signals_to_hands_are_noted_and_nothing_else() {
    use rustix::process::{Signal, getpid, kill_process};
    let mut heart = FakeHeart::ready().await;
    for (signal, name) in [
        (Signal::TERM, "SIGTERM"),
        (Signal::INT, "SIGINT"),
        (Signal::HUP, "SIGHUP"),
    ] {
        kill_process(getpid(), signal).unwrap();
        heart
            .logs(&format!(
                "The daemon's worker process ignored {name}; send signals to the main process of systoled instead."
            ))
            .await;
    }
    heart
        .send(&ToHands::GroupRequest(GroupRequest::Do(job(
            1,
            JobKind::Start,
        ))))
        .await;
    assert!(
        matches!(heart.receive().await, ToHeart::Input(Input::JobDone { .. })),
        "it still works"
    );
    heart.send(&ToHands::End).await;
    assert_eq!(heart.ended().await.1, ["inspect", "run 1"]);
}

#[tokio::test]
async fn a_younger_hands_waits_for_the_lock_and_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let older = lock::take(dir.path(), || panic!("the lock was free"))
        .await
        .unwrap();
    let (tell, mut told) = mpsc::unbounded_channel();
    let path = dir.path().to_owned();
    let younger =
        tokio::spawn(async move { lock::take(&path, move || tell.send(()).unwrap()).await });
    told.recv().await.unwrap();
    assert!(!younger.is_finished());
    drop(older);
    tokio::time::timeout(LONG, younger)
        .await
        .unwrap()
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn a_state_directory_that_cannot_be_written_is_an_error_line() {
    // A file in place of the directory makes writes fail even for root.
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("state"), "").unwrap();
    let mut heart = FakeHeart::start_in(dir, ExecutorScript::default()).await;
    assert!(matches!(heart.receive().await, ToHeart::Ready { .. }));
    heart
        .send(&ToHands::PersistGeneration { generation: 5 })
        .await;
    heart.send(&ToHands::End).await;
    let (dir, _) = heart.ended().await;
    assert!(
        log(&dir).contains("ERROR: Cannot save generation 5 (the daemon's start counter): "),
        "{}",
        log(&dir)
    );
}

#[tokio::test]
async fn how_far_peers_were_heard_is_kept_beside_what_was_known() {
    let mut heart = FakeHeart::ready().await;
    let file = heart.dir.path().join("state/peers");
    let beta = NodeName::new("beta").unwrap();
    for number in [1, 1001] {
        let node = beta.clone();
        let generation = Generation(500);
        let sequence = Sequence(number);
        let unstopped = [GroupId(10)].into();
        heart
            .send(&ToHands::PersistPeer {
                node,
                generation,
                sequence,
                unstopped,
            })
            .await;
    }
    heart.send(&ToHands::End).await;
    let (_dir, _) = heart.ended().await;
    assert!(
        std::fs::read_to_string(file)
            .unwrap()
            .starts_with("beta 500 1001 0000000a ")
    );
}

#[tokio::test]
async fn startup_message_must_come_first() {
    let (mut ours, theirs) = UnixStream::pair().unwrap();
    ours.write_all(b"\"end\"\n").await.unwrap();
    let ended = run(theirs, |_: &StartupMessage, _| -> Scripted {
        panic!("nothing to make an executor for")
    })
    .await;
    assert!(
        ended
            .unwrap_err()
            .to_string()
            .contains("expected the start-up message")
    );
}
