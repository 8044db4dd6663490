//! Tests of the executor, with real scripts.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::testing::{ExecutorFixture, with_limits};
use super::*;
use std::time::Duration;
use systole_config::{Resource, ResourceKind};
use systole_drivers::testing::{
    LONG, LONG_LIMITS, ScriptedAgents, UNTIL_TIMEOUT_IS_ARMED, in_private_network, resource,
    skip_time, until, write_script,
};
use systole_supervisor::groups::StatusEvidence;

mod addresses;
mod apache;
mod handover;
mod heart_exit;
mod mailto;
mod monitoring;
mod ocf;
mod order;
mod scripts;
mod shared_services;
mod warm;

fn default_options() -> ExecutorOptions {
    with_limits(LONG_LIMITS)
}

/// Time for four attempts of a stop, after 0, 0.1, 0.5 and 1.5 s.
fn short_stop() -> ExecutorOptions {
    with_limits(ActionTimeouts {
        stop: Duration::from_secs(2),
        ..LONG_LIMITS
    })
}

fn failed(outcome: JobOutcome) -> String {
    match outcome {
        JobOutcome::Failed { why } => why,
        other => panic!("not failed: {other:?}"),
    }
}

fn stuck(outcome: JobOutcome) -> String {
    match outcome {
        JobOutcome::Stuck { why } => why,
        other => panic!("not stuck: {other:?}"),
    }
}

fn lives(agents: &ScriptedAgents, file: &str) -> bool {
    let pid = std::fs::read_to_string(agents.path(file)).unwrap();
    systole_host::machine::processes::ProcessStat::of(pid.trim().parse().unwrap()).is_some()
}

#[test]
fn starts_left_to_right_once_stops_right_to_left_and_says_what_runs() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut b = agents.agent("b", "");
        b.arguments = vec!["x".into(), "$(y) *".into()];
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("a", ""), b, agents.agent("c", "")]],
            &default_options(),
        );
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(
            agents.trace(),
            ["a start", "b x $(y) * start", "c start"],
            "arguments are taken literally"
        );
        std::fs::remove_file(agents.path("b.on")).unwrap();
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Partial)
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(agents.trace()[3..], ["c stop", "b x $(y) * stop", "a stop"]);
        assert_eq!(
            fixture.executor.inspect_all().await,
            [(fixture.groups[0], GroupCondition::Stopped)]
        );
    });
}

#[test]
fn a_start_that_somebody_kills_is_repeated_and_one_that_is_always_killed_fails() {
    in_private_network(|| async {
        for (killed, wanted) in [(2, 3), (9, 3)] {
            let agents = ScriptedAgents::new();
            let count = agents.path("count").display().to_string();
            let kill = format!(
                "if [ $1 = start ]; then echo x >>{count}; [ $(wc -l <{count}) -gt {killed} ] || kill -KILL $$; fi"
            );
            let mut fixture =
                ExecutorFixture::new(vec![vec![agents.agent("a", &kill)]], &default_options());
            let outcome = fixture.work(0, JobKind::Start).await;
            assert_eq!(outcome == JobOutcome::Done, killed < wanted, "{outcome:?}");
            assert_eq!(
                std::fs::read_to_string(agents.path("count"))
                    .unwrap()
                    .lines()
                    .count(),
                wanted
            );
        }
    });
}

#[test]
fn scripts_see_the_contract_s_environment_and_nothing_else() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let agent = agents.agent("a", &format!("env > {}", agents.path("env").display()));
        let mut fixture = ExecutorFixture::new(vec![vec![agent]], &default_options());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let text = std::fs::read_to_string(agents.path("env")).unwrap();
        let mut names: Vec<&str> = text.lines().map(|l| l.split('=').next().unwrap()).collect();
        names.retain(|name| !matches!(*name, "PWD" | "_" | "OLDPWD" | "SHLVL"));
        names.sort_unstable();
        let wanted = "HA_CURHOST HA_DATEFMT HA_DEBUGLOG HA_DIR HA_FUNCS HA_LOGD HA_LOGFACILITY HA_LOGFILE \
                      HA_NICEFAILBACK HA_RCDIR HA_RESOURCEDIR HA_debug HA_keepalive LANG OCF_ROOT PATH";
        assert_eq!(names.join(" "), wanted);
        assert!(
            text.contains("HA_CURHOST=alpha\n") && text.contains("HA_FUNCS=/etc/ha.d/shellfuncs\n")
        );
    });
}

#[test]
fn failed_start_is_rolled_back_and_reports_its_output() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let bad = agents.agent(
            "bad",
            "[ $action = start ] && { echo one; echo no disk >&2; exit 5; }",
        );
        let group = vec![
            agents.agent("a", ""),
            agents.agent("b", ""),
            bad,
            agents.agent("later", ""),
        ];
        let mut fixture = ExecutorFixture::new(vec![group], &default_options());
        let why = failed(fixture.work(0, JobKind::Start).await);
        assert_eq!(why, "bad: start failed with exit code 5: one | no disk");
        assert_eq!(
            agents.trace(),
            [
                "a start",
                "b start",
                "bad start",
                "bad stop",
                "b stop",
                "a stop"
            ]
        );
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
    });
}

#[test]
fn rollback_stops_later_members_that_were_running() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let bad = agents.agent("bad", "[ $action = start ] && exit 1");
        let mut fixture = ExecutorFixture::new(
            vec![vec![bad, agents.agent("later", "")]],
            &default_options(),
        );
        std::fs::write(agents.path("later.on"), "").unwrap();
        failed(fixture.work(0, JobKind::Start).await);
        assert_eq!(agents.trace(), ["bad start", "later stop", "bad stop"]);
        assert!(!agents.is_on("later"));
    });
}

/// A service without `status` must not be started twice, or each failure of a later resource would
/// start another instance of it.
#[test]
fn service_without_status_is_started_once_and_stopped() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let worker = agents.agent("worker", "[ $action = status ] && exit 0");
        let bad = agents.agent(
            "bad",
            &format!(
                "[ $action = start ] && [ -e {}/no ] && exit 1",
                agents.dir.path().display()
            ),
        );
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("a", ""), worker, bad]],
            &default_options(),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let fails = |fixture: &ExecutorFixture, at| {
            fixture.executor.groups[&fixture.groups[0]].restart_from(at)
        };
        fails(&fixture, 2);
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let count = |line: &str| {
            agents
                .trace()
                .iter()
                .filter(|known| **known == line)
                .count()
        };
        assert_eq!((count("worker start"), count("bad start")), (1, 2));
        std::fs::write(agents.path("no"), "").unwrap();
        fails(&fixture, 2);
        failed(fixture.work(0, JobKind::Start).await);
        assert_eq!((count("worker start"), count("worker stop")), (1, 1));
        assert_eq!(
            fixture.work(0, JobKind::Start).await,
            JobOutcome::Failed {
                why: "bad: start failed with exit code 1".into()
            }
        );
        assert_eq!(count("worker start"), 2, "it was stopped before");
    });
}

#[test]
fn a_missing_script_fails_a_start_and_is_nothing_to_stop() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let gone = resource(
            "gone",
            ResourceKind::ResourceD {
                path: agents.path("gone"),
            },
        );
        let mut fixture =
            ExecutorFixture::new(vec![vec![agents.agent("a", ""), gone]], &default_options());
        let why = failed(fixture.work(0, JobKind::Start).await);
        assert!(
            why.starts_with("gone: cannot run ") && why.contains("No such file"),
            "{why}"
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!agents.is_on("a"));
    });
}

#[test]
fn a_script_that_others_may_write_is_refused() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let agent = agents.agent("a", "");
        use std::os::unix::fs::PermissionsExt;
        std::fs::set_permissions(agents.path("a"), std::fs::Permissions::from_mode(0o777)).unwrap();
        let mut fixture = ExecutorFixture::new(vec![vec![agent]], &default_options());
        let why = failed(fixture.work(0, JobKind::Start).await);
        assert!(why.contains("chmod go-w"), "{why}");
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(agents.trace().is_empty());
    });
}

#[test]
fn failing_stop_is_retried_and_other_members_still_stop() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let once = format!(
            "[ $action = stop ] && mkdir {}/tried 2>/dev/null && exit 1",
            agents.dir.path().display()
        );
        let group = vec![
            agents.agent("a", ""),
            agents.agent("hard", "[ $action = stop ] && exit 4"),
            agents.agent("late", &once),
        ];
        let mut fixture = ExecutorFixture::new(vec![group], &short_stop());
        let _time = fixture.virtual_time();
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let why = stuck(fixture.work(0, JobKind::Stop).await);
        assert_eq!(why, "hard: stop failed with exit code 4");
        let stops: Vec<String> = agents
            .trace()
            .into_iter()
            .filter(|line| line.ends_with("stop"))
            .collect();
        assert_eq!(
            stops[..2],
            ["late stop", "late stop"],
            "one failure is not the end"
        );
        assert_eq!(
            stops.iter().filter(|line| *line == "hard stop").count(),
            4,
            "{stops:?}"
        );
        assert_eq!(stops.last().unwrap(), "a stop");
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Partial)
        );
    });
}

#[test]
fn successful_stop_is_verified_by_status() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("liar", "[ $action = stop ] && exit 0")]],
            &short_stop(),
        );
        let _time = fixture.virtual_time();
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let why = stuck(fixture.work(0, JobKind::Stop).await);
        assert_eq!(
            why,
            "liar: stop succeeded, but the service is still running"
        );
    });
}

#[test]
fn failed_stop_of_a_stopped_service_is_ignored() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let fussy = format!(
            "[ $action = stop ] && [ ! -e {} ] && exit 1",
            agents.path("fussy.on").display()
        );
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("fussy", &fussy)]],
            &default_options(),
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(agents.trace(), ["fussy stop"]);
    });
}

/// Returns a resource whose daemon ignores SIGTERM, keeps the output pipe open and survives `stop`.
/// Its `status` reports whether that daemon is alive.
fn stubborn(agents: &ScriptedAgents) -> Resource {
    let pid = agents.path("pid").display().to_string();
    let path = agents.path("stubborn");
    write_script(
        &path,
        &format!(
            "#!/bin/sh\ncase $1 in\nstart) (trap '' TERM; while :; do sleep 1; done) & echo $! > {pid};;\n\
             stop) exit 1;;\nstatus) kill -0 $(cat {pid}) && echo running || echo stopped;;\nesac\n"
        ),
    );
    resource("stubborn", ResourceKind::ResourceD { path })
}

#[test]
fn leftover_processes_are_killed_after_a_failed_stop() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(vec![vec![stubborn(&agents)]], &short_stop());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(lives(&agents, "pid"));
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!lives(&agents, "pid"));
        assert!(
            fixture
                .notes
                .iter()
                .any(|note| note.contains("killing its processes")),
            "{:?}",
            fixture.notes
        );
    });
}

#[test]
fn hung_start_times_out_and_blocks_only_its_group() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let hang = format!(
            "[ $action = start ] && {{ trap '' TERM; {UNTIL_TIMEOUT_IS_ARMED}; setsid sleep 1000 & echo $! > {0}/deep; \
             echo $$ > {0}/pid.new; mv {0}/pid.new {0}/pid; sleep 1000; }}",
            agents.dir.path().display()
        );
        let groups = vec![
            vec![agents.agent("hang", &hang)],
            vec![agents.agent("other", "")],
        ];
        let mut fixture = ExecutorFixture::new(groups, &default_options());
        let first = fixture.begin(0, JobKind::Start);
        until("it hangs", || agents.path("pid").exists()).await;
        assert_eq!(fixture.work(1, JobKind::Start).await, JobOutcome::Done);
        skip_time(LONG).await;
        let (id, outcome) = fixture.next_done().await;
        assert_eq!(id, first);
        assert!(failed(outcome).contains("timed out after 60s and was killed"));
        until("all of it dead", || {
            !lives(&agents, "pid") && !lives(&agents, "deep")
        })
        .await;
    });
}

#[test]
fn an_announcement_goes_beside_a_start_and_does_not_end_it() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let slow = format!(
            "[ $action = start ] && {{ touch {0}/begun; until [ -e {0}/go ]; do sleep 0.01; done; }}",
            agents.dir.path().display()
        );
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("slow", &slow)]],
            &ExecutorOptions::default(),
        );
        let start = fixture.begin(0, JobKind::Start);
        until("it starts", || agents.path("begun").exists()).await;
        assert_eq!(fixture.work(0, JobKind::Announce).await, JobOutcome::Done);
        std::fs::write(agents.path("go"), "").unwrap();
        assert_eq!(fixture.next_done().await, (start, JobOutcome::Done));
    });
}

#[test]
fn new_job_runs_after_the_hung_one_is_killed() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let hang = format!(
            "[ $action = start ] && {{ trap '' TERM; echo $$ > {0}/pid.new; mv {0}/pid.new {0}/pid; sleep 1000; }}\n\
             [ $action = stop ] && kill -0 $(cat {0}/pid) && touch {0}/beside",
            agents.dir.path().display()
        );
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("hang", &hang)]],
            &ExecutorOptions::default(),
        );
        let first = fixture.begin(0, JobKind::Start);
        until("it hangs", || agents.path("pid").exists()).await;
        let second = fixture.begin(0, JobKind::Start);
        let third = fixture.begin(0, JobKind::Stop);
        assert_eq!(fixture.next_done().await, (first, JobOutcome::Cancelled));
        assert_eq!(fixture.next_done().await, (second, JobOutcome::Cancelled));
        assert_eq!(fixture.next_done().await, (third, JobOutcome::Done));
        assert!(
            !agents.path("beside").exists(),
            "the stop ran beside the hung start"
        );
    });
}

#[test]
fn excessive_and_binary_output_is_harmless() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let loud =
            "[ $action = status ] || { head -c 10000000 /dev/zero; printf '\\377\\000\\033[31m'; }";
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("loud", loud)]],
            &ExecutorOptions::default(),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(
            fixture.notes.iter().any(|note| note.contains("[31m")),
            "{:?}",
            fixture.notes
        );
        assert!(
            fixture
                .notes
                .iter()
                .all(|note| note.len() < 1500 && !note.contains('\u{1b}'))
        );
    });
}

#[test]
fn start_without_effect_is_logged() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("liar", "[ $action = start ] && exit 0")]],
            &default_options(),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        fixture
            .note("start succeeded, but the service is not running")
            .await;
        let dies = agents.agent("dies", "[ $action = start ] && kill -9 $$");
        let mut fixture = ExecutorFixture::new(vec![vec![dies]], &default_options());
        assert_eq!(
            failed(fixture.work(0, JobKind::Start).await),
            "dies: start failed with signal 9"
        );
    });
}

#[test]
fn lsb_scripts_are_judged_by_exit_codes() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let path = agents.path("lsb");
        let flag = agents.path("flag").display().to_string();
        // The output is deliberately wrong: only exit codes count.
        write_script(
            &path,
            &format!(
                "#!/bin/sh\ncase $1 in\nstart) touch {flag};;\nstop) rm {flag};;\n\
                 status) [ -e {flag} ] && {{ echo not running; exit 0; }}; echo running; exit 3;;\n*) exit 9;;\nesac\n"
            ),
        );
        let lsb = resource("lsb", ResourceKind::Lsb { path });
        let mut fixture = ExecutorFixture::new(vec![vec![lsb]], &default_options());
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}
