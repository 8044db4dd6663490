//! Tests with scripts as found on real sites: without `status`, with side effects, or slow.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use crate::agent::ActionTimeouts;
use crate::executor::ExecutorOptions;
use crate::testing::{
    ExecutorFixture, LONG, LONG_LIMITS, ScriptedAgents, UNTIL_TIMEOUT_IS_ARMED, in_private_network, resource,
};
use crate::testing::{skip_time, until, with_limits, write_script};
use std::time::Duration;
use systole_config::service_options::MonitorInterval;
use systole_config::{Resource, ResourceKind};
use systole_types::{GroupCondition, JobKind, JobOutcome};

const MS: fn(u64) -> Duration = Duration::from_millis;

fn usual() -> ExecutorOptions {
    with_limits(LONG_LIMITS)
}

/// For tests in virtual time, which wait these limits out.
fn short_limits() -> ExecutorOptions {
    with_limits(ActionTimeouts { start: MS(2000), stop: MS(2000), monitor: MS(500) })
}

/// Writes a script that logs its action and then runs `rest`.
fn script(stage: &ScriptedAgents, name: &str, rest: &str) -> std::path::PathBuf {
    let path = stage.path(name);
    write_script(&path, &format!("#!/bin/sh\necho \"$1\" >> {}\n{rest}\n", stage.path("calls").display()));
    path
}

fn calls(stage: &ScriptedAgents) -> Vec<String> {
    let text = std::fs::read_to_string(stage.path("calls")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

#[test]
fn a_script_that_ends_well_whatever_it_is_asked_is_started_and_stopped() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let kinds: [fn(std::path::PathBuf) -> ResourceKind; 2] =
            [|path| ResourceKind::Lsb { path }, |path| ResourceKind::ResourceD { path }];
        for kind in kinds {
            let _ = std::fs::remove_file(stage.path("calls"));
            let floatip = resource("floatip", kind(script(&stage, "floatip", "exit 0")));
            let mut bench = ExecutorFixture::new(vec![vec![floatip]], &usual());
            assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
            assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
            assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
            let done: Vec<String> = calls(&stage).into_iter().filter(|word| word != "status").collect();
            assert_eq!(done, ["start", "stop"]);
        }
    });
}

/// Returns the group `killer shop`, in which every action of killer stops shop.
fn killer_and_shop(stage: &ScriptedAgents, killer: std::path::PathBuf) -> Vec<Resource> {
    let mut all = vec![
        resource("killer", ResourceKind::ResourceD { path: killer }),
        stage.agent("shop", &format!("[ $action = status ] && touch {}", stage.path("asked").display())),
    ];
    for one in &mut all {
        one.watching.monitor = Some(MonitorInterval::Every(MS(20)));
    }
    all
}

#[test]
fn a_script_that_does_its_work_when_it_is_asked_is_not_asked_while_others_run() {
    in_private_network(|| async {
        // Judging by their source, one script may implement `status` and the other cannot.
        let stage = ScriptedAgents::new();
        let shop = stage.path("shop.on").display().to_string();
        let kill = format!("rm -f {shop}; exit 0");
        let deaf = stage.path("deaf");
        write_script(&deaf, &format!("#!/bin/sh\n{kill}\n"));
        for killer in [script(&stage, "killer", &kill), deaf] {
            let mut bench = ExecutorFixture::new(vec![killer_and_shop(&stage, killer)], &usual());
            assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
            bench.note("killer: status reports neither running nor stopped; it is not monitored").await;
            let before = calls(&stage);
            for _ in 0..5 {
                let _ = std::fs::remove_file(stage.path("asked"));
                until("shop is asked", || stage.path("asked").exists()).await;
            }
            assert_eq!(calls(&stage), before, "it was asked again");
            assert!(stage.is_on("shop"), "its question ended what stands right of it");
            assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        }
    });
}

#[test]
fn a_script_that_says_nothing_but_running_is_watched() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let on = stage.path("quiet.on").display().to_string();
        let rest = format!(
            "case $1 in start) touch {on};; stop) rm -f {on};; status) [ -e {on} ] && echo running;; esac; exit 0"
        );
        let mut quiet = resource("quiet", ResourceKind::ResourceD { path: script(&stage, "quiet", &rest) });
        quiet.watching.monitor = Some(MonitorInterval::Every(MS(20)));
        let mut bench = ExecutorFixture::new(vec![vec![quiet]], &usual());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let asked = calls(&stage).len();
        until("it is asked on", || calls(&stage).len() > asked + 3).await;
        std::fs::remove_file(stage.path("quiet.on")).unwrap();
        bench.note("Failed quiet: status reports neither running nor stopped").await;
    });
}

/// Imitates `lsb:mariadb`, whose `status` is redirected to systemctl.
#[test]
fn state_transition_is_tolerated_until_the_timeout() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let slow = stage.path("slow").display().to_string();
        let rest = format!(
            "[ $1 = status ] || exit 0\n[ -e {slow} ] || {{ echo running; exit 0; }}\n\
             echo '   Loaded: loaded (/lib/systemd/system/x.service; enabled)'\n\
             echo '   Active: deactivating (stop-sigterm) since'; exit 3"
        );
        let mut slow = resource("slow", ResourceKind::Lsb { path: script(&stage, "slow.sh", &rest) });
        slow.watching.monitor = Some(MonitorInterval::Every(MS(20)));
        let mut bench = ExecutorFixture::new(vec![vec![slow]], &short_limits());
        let _time = bench.virtual_time();
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        std::fs::write(stage.path("slow"), "").unwrap();
        let asked = calls(&stage).len();
        bench.note("Failed slow: the service has been deactivating for 0 s, which Systole did not request").await;
        assert!(calls(&stage).len() > asked + 3, "it was not waited for");
    });
}

/// Imitates Heartbeat's `Filesystem` script after a tool that it needs has been removed.
#[test]
fn running_script_with_a_missing_tool_is_not_stopped() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let tool = stage.path("tool");
        let on = stage.path("disk.on").display().to_string();
        let rest = format!(
            "[ -e {} ] || {{ echo 'ERROR:  Program is missing' >&2; exit 5; }}\n\
             case $1 in start) touch {on};; stop) rm -f {on};; status) [ -e {on} ] && echo running || echo stopped;; esac",
            tool.display()
        );
        std::fs::write(&tool, "").unwrap();
        let disk = resource("Disk", ResourceKind::ResourceD { path: script(&stage, "Disk", &rest) });
        let mut bench = ExecutorFixture::new(vec![vec![disk]], &short_limits());
        let _time = bench.virtual_time();
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        std::fs::remove_file(&tool).unwrap();
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Running));
        assert!(matches!(bench.work(0, JobKind::Stop).await, JobOutcome::Stuck { .. }));
        std::fs::write(&tool, "").unwrap();
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        // Where nothing has run there is nothing to stop.
        std::fs::remove_file(&tool).unwrap();
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn what_does_not_answer_in_time_does_not_count_as_running() {
    in_private_network(|| async {
        let path = std::path::PathBuf::from("/etc/ha.d/resource.d/Delay");
        systole_lab::require_program(path.to_str().unwrap());
        // Its `status` sleeps for half a minute; its `stop` for a second, and whatever a busy machine adds.
        let around = with_limits(ActionTimeouts { monitor: MS(500), ..LONG_LIMITS });
        let mut bench =
            ExecutorFixture::new(vec![vec![resource("Delay::1::1", ResourceKind::ResourceD { path })]], &around);
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn timeout_error_names_the_setting() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let hangs = stage.path("hangs");
        let hang =
            format!("[ $action = start ] && {{ {UNTIL_TIMEOUT_IS_ARMED}; touch {}; sleep 1000; }}", hangs.display());
        let mut slow = stage.agent("db", &hang);
        slow.watching.start = Some(LONG);
        let mut bench = ExecutorFixture::new(vec![vec![slow]], &ExecutorOptions::default());
        bench.begin(0, JobKind::Start);
        until("it hangs", || hangs.exists()).await;
        skip_time(LONG).await;
        let (_, JobOutcome::Failed { why }) = bench.next_done().await else { panic!("it started") };
        assert!(why.ends_with("to raise the timeout, add below the group in haresources: #@ db: start=120s"), "{why}");
    });
}

#[test]
fn stuck_service_is_polled_until_it_stops() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut bench =
            ExecutorFixture::new(vec![vec![stage.agent("hard", "[ $action = stop ] && exit 4")]], &short_limits());
        let _time = bench.virtual_time();
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(matches!(bench.work(0, JobKind::Stop).await, JobOutcome::Stuck { .. }));
        std::fs::remove_file(stage.path("hard.on")).unwrap();
        bench.note("EndedAfterAll").await;
    });
}

#[test]
fn failed_start_is_ignored_if_the_service_runs() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let taken = format!(
            "[ $action = start ] && {{ touch {}; echo Address already in use; exit 1; }}",
            stage.path("web.on").display()
        );
        let mut bench = ExecutorFixture::new(vec![vec![stage.agent("web", &taken)]], &usual());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(stage.is_on("web"));
        bench.note("Address already in use; ignored because the service is running").await;
    });
}
