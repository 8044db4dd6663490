//! Tests of the executor, with real scripts.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;
use crate::testing::{
    ExecutorFixture, LONG, LONG_LIMITS, ScriptedAgents, UNTIL_TIMEOUT_IS_ARMED, in_private_network, resource,
};
use crate::testing::{skip_time, until, with_limits, write_script};
use std::time::Duration;
use systole_config::{Resource, ResourceKind};

mod heart_exit;
mod monitoring;
mod order;
mod shared_services;
mod warm;

fn usual() -> ExecutorOptions {
    with_limits(LONG_LIMITS)
}

/// Time for four attempts of a stop, after 0, 0.1, 0.5 and 1.5 s.
fn short_stop() -> ExecutorOptions {
    with_limits(ActionTimeouts { stop: Duration::from_secs(2), ..LONG_LIMITS })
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

fn lives(stage: &ScriptedAgents, file: &str) -> bool {
    let pid = std::fs::read_to_string(stage.path(file)).unwrap();
    systole_host::machine::processes::ProcessStat::of(pid.trim().parse().unwrap()).is_some()
}

#[test]
fn starts_left_to_right_once_stops_right_to_left_and_says_what_runs() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut b = stage.agent("b", "");
        b.arguments = vec!["x".into(), "$(y) *".into()];
        let mut bench = ExecutorFixture::new(vec![vec![stage.agent("a", ""), b, stage.agent("c", "")]], &usual());
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Running));
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(stage.trace(), ["a start", "b x $(y) * start", "c start"], "arguments are taken literally");
        std::fs::remove_file(stage.path("b.on")).unwrap();
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Partial));
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(stage.trace()[3..], ["c stop", "b x $(y) * stop", "a stop"]);
        assert_eq!(bench.executor.inspect_all().await, [(bench.groups[0], GroupCondition::Stopped)]);
    });
}

#[test]
fn a_start_that_somebody_kills_is_repeated_and_one_that_is_always_killed_fails() {
    in_private_network(|| async {
        for (killed, wanted) in [(2, 3), (9, 3)] {
            let stage = ScriptedAgents::new();
            let count = stage.path("count").display().to_string();
            let kill = format!(
                "if [ $1 = start ]; then echo x >>{count}; [ $(wc -l <{count}) -gt {killed} ] || kill -KILL $$; fi"
            );
            let mut bench = ExecutorFixture::new(vec![vec![stage.agent("a", &kill)]], &usual());
            let outcome = bench.work(0, JobKind::Start).await;
            assert_eq!(outcome == JobOutcome::Done, killed < wanted, "{outcome:?}");
            assert_eq!(std::fs::read_to_string(stage.path("count")).unwrap().lines().count(), wanted);
        }
    });
}

#[test]
fn scripts_see_the_contract_s_environment_and_nothing_else() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let agent = stage.agent("a", &format!("env > {}", stage.path("env").display()));
        let mut bench = ExecutorFixture::new(vec![vec![agent]], &usual());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let text = std::fs::read_to_string(stage.path("env")).unwrap();
        let mut names: Vec<&str> = text.lines().map(|l| l.split('=').next().unwrap()).collect();
        names.retain(|name| !matches!(*name, "PWD" | "_" | "OLDPWD" | "SHLVL"));
        names.sort_unstable();
        let wanted = "HA_CURHOST HA_DATEFMT HA_DEBUGLOG HA_DIR HA_FUNCS HA_LOGD HA_LOGFACILITY HA_LOGFILE \
                      HA_NICEFAILBACK HA_RCDIR HA_RESOURCEDIR HA_debug HA_keepalive LANG OCF_ROOT PATH";
        assert_eq!(names.join(" "), wanted);
        assert!(text.contains("HA_CURHOST=alpha\n") && text.contains("HA_FUNCS=/etc/ha.d/shellfuncs\n"));
    });
}

#[test]
fn a1_a_failed_start_is_undone_in_reverse_and_told_with_code_and_words() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let bad = stage.agent("bad", "[ $action = start ] && { echo one; echo no disk >&2; exit 5; }");
        let group = vec![stage.agent("a", ""), stage.agent("b", ""), bad, stage.agent("later", "")];
        let mut bench = ExecutorFixture::new(vec![group], &usual());
        let why = failed(bench.work(0, JobKind::Start).await);
        assert_eq!(why, "bad: start failed with exit code 5: one | no disk");
        assert_eq!(stage.trace(), ["a start", "b start", "bad start", "bad stop", "b stop", "a stop"]);
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
    });
}

#[test]
fn a1_an_undo_also_ends_what_ran_before_right_of_the_failure() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let bad = stage.agent("bad", "[ $action = start ] && exit 1");
        let mut bench = ExecutorFixture::new(vec![vec![bad, stage.agent("later", "")]], &usual());
        std::fs::write(stage.path("later.on"), "").unwrap();
        failed(bench.work(0, JobKind::Start).await);
        assert_eq!(stage.trace(), ["bad start", "later stop", "bad stop"]);
        assert!(!stage.is_on("later"));
    });
}

/// Otherwise each failure of a later member would start another instance.
#[test]
fn what_cannot_say_that_it_runs_is_started_once_and_stopped_in_the_end() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let worker = stage.agent("worker", "[ $action = status ] && exit 0");
        let bad =
            stage.agent("bad", &format!("[ $action = start ] && [ -e {}/no ] && exit 1", stage.dir.path().display()));
        let mut bench = ExecutorFixture::new(vec![vec![stage.agent("a", ""), worker, bad]], &usual());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let fails = |bench: &ExecutorFixture, at| bench.executor.groups[&bench.groups[0]].memory().failed = Some(at);
        fails(&bench, 2);
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let count = |line: &str| stage.trace().iter().filter(|known| **known == line).count();
        assert_eq!((count("worker start"), count("bad start")), (1, 2));
        std::fs::write(stage.path("no"), "").unwrap();
        fails(&bench, 2);
        failed(bench.work(0, JobKind::Start).await);
        assert_eq!((count("worker start"), count("worker stop")), (1, 1));
        assert_eq!(
            bench.work(0, JobKind::Start).await,
            JobOutcome::Failed { why: "bad: start failed with exit code 1".into() }
        );
        assert_eq!(count("worker start"), 2, "it was stopped before");
    });
}

#[test]
fn a_missing_script_fails_a_start_and_is_nothing_to_stop() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let gone = resource("gone", ResourceKind::ResourceD { path: stage.path("gone") });
        let mut bench = ExecutorFixture::new(vec![vec![stage.agent("a", ""), gone]], &usual());
        let why = failed(bench.work(0, JobKind::Start).await);
        assert!(why.starts_with("gone: cannot run ") && why.contains("No such file"), "{why}");
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!stage.is_on("a"));
    });
}

#[test]
fn a_script_that_others_may_write_is_refused() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let agent = stage.agent("a", "");
        use std::os::unix::fs::PermissionsExt;
        std::fs::set_permissions(stage.path("a"), std::fs::Permissions::from_mode(0o777)).unwrap();
        let mut bench = ExecutorFixture::new(vec![vec![agent]], &usual());
        let why = failed(bench.work(0, JobKind::Start).await);
        assert!(why.contains("chmod go-w"), "{why}");
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(stage.trace().is_empty());
    });
}

#[test]
fn a3_a_failing_stop_is_retried_and_the_others_are_stopped_all_the_same() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let once = format!("[ $action = stop ] && mkdir {}/tried 2>/dev/null && exit 1", stage.dir.path().display());
        let group =
            vec![stage.agent("a", ""), stage.agent("hard", "[ $action = stop ] && exit 4"), stage.agent("late", &once)];
        let mut bench = ExecutorFixture::new(vec![group], &short_stop());
        let _time = bench.virtual_time();
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let why = stuck(bench.work(0, JobKind::Stop).await);
        assert_eq!(why, "hard: stop failed with exit code 4");
        let stops: Vec<String> = stage.trace().into_iter().filter(|line| line.ends_with("stop")).collect();
        assert_eq!(stops[..2], ["late stop", "late stop"], "one failure is not the end");
        assert_eq!(stops.iter().filter(|line| *line == "hard stop").count(), 4, "{stops:?}");
        assert_eq!(stops.last().unwrap(), "a stop");
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Partial));
    });
}

#[test]
fn a3_a_stop_that_only_says_so_is_not_believed() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut bench =
            ExecutorFixture::new(vec![vec![stage.agent("liar", "[ $action = stop ] && exit 0")]], &short_stop());
        let _time = bench.virtual_time();
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let why = stuck(bench.work(0, JobKind::Stop).await);
        assert_eq!(why, "liar: stop succeeded, but the service is still running");
    });
}

#[test]
fn a3_failed_stop_of_a_stopped_service_is_ignored() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let fussy = format!("[ $action = stop ] && [ ! -e {} ] && exit 1", stage.path("fussy.on").display());
        let mut bench = ExecutorFixture::new(vec![vec![stage.agent("fussy", &fussy)]], &usual());
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(stage.trace(), ["fussy stop"]);
    });
}

/// An agent whose daemon ignores TERM, holds the pipe and is not ended by its stop; its state is the daemon's.
fn stubborn(stage: &ScriptedAgents) -> Resource {
    let pid = stage.path("pid").display().to_string();
    let path = stage.path("stubborn");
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
fn a4_what_a_start_left_is_ended_by_force_when_its_stop_fails() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut bench = ExecutorFixture::new(vec![vec![stubborn(&stage)]], &short_stop());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(lives(&stage, "pid"));
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!lives(&stage, "pid"));
        assert!(bench.notes.iter().any(|note| note.contains("killing its processes")), "{:?}", bench.notes);
    });
}

#[test]
fn a4_a_hung_start_is_killed_at_its_deadline_and_blocks_only_its_group() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let hang = format!(
            "[ $action = start ] && {{ trap '' TERM; {UNTIL_TIMEOUT_IS_ARMED}; setsid sleep 1000 & echo $! > {0}/deep; \
             echo $$ > {0}/pid.new; mv {0}/pid.new {0}/pid; sleep 1000; }}",
            stage.dir.path().display()
        );
        let groups = vec![vec![stage.agent("hang", &hang)], vec![stage.agent("other", "")]];
        let mut bench = ExecutorFixture::new(groups, &usual());
        let first = bench.begin(0, JobKind::Start);
        until("it hangs", || stage.path("pid").exists()).await;
        assert_eq!(bench.work(1, JobKind::Start).await, JobOutcome::Done);
        skip_time(LONG).await;
        let (id, outcome) = bench.next_done().await;
        assert_eq!(id, first);
        assert!(failed(outcome).contains("timed out after 60s and was killed"));
        until("all of it dead", || !lives(&stage, "pid") && !lives(&stage, "deep")).await;
    });
}

#[test]
fn an_announcement_goes_beside_a_start_and_does_not_end_it() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let slow = format!(
            "[ $action = start ] && {{ touch {0}/begun; until [ -e {0}/go ]; do sleep 0.01; done; }}",
            stage.dir.path().display()
        );
        let mut bench = ExecutorFixture::new(vec![vec![stage.agent("slow", &slow)]], &ExecutorOptions::default());
        let start = bench.begin(0, JobKind::Start);
        until("it starts", || stage.path("begun").exists()).await;
        assert_eq!(bench.work(0, JobKind::Announce).await, JobOutcome::Done);
        std::fs::write(stage.path("go"), "").unwrap();
        assert_eq!(bench.next_done().await, (start, JobOutcome::Done));
    });
}

#[test]
fn a4_a_newer_job_replaces_a_hung_one_after_its_death() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let hang = format!(
            "[ $action = start ] && {{ trap '' TERM; echo $$ > {0}/pid.new; mv {0}/pid.new {0}/pid; sleep 1000; }}\n\
             [ $action = stop ] && kill -0 $(cat {0}/pid) && touch {0}/beside",
            stage.dir.path().display()
        );
        let mut bench = ExecutorFixture::new(vec![vec![stage.agent("hang", &hang)]], &ExecutorOptions::default());
        let first = bench.begin(0, JobKind::Start);
        until("it hangs", || stage.path("pid").exists()).await;
        let second = bench.begin(0, JobKind::Start);
        let third = bench.begin(0, JobKind::Stop);
        assert_eq!(bench.next_done().await, (first, JobOutcome::Cancelled));
        assert_eq!(bench.next_done().await, (second, JobOutcome::Cancelled));
        assert_eq!(bench.next_done().await, (third, JobOutcome::Done));
        assert!(!stage.path("beside").exists(), "the stop ran beside the hung start");
    });
}

#[test]
fn a5_floods_and_binary_output_neither_stop_nor_change_anything() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let loud = "[ $action = status ] || { head -c 10000000 /dev/zero; printf '\\377\\000\\033[31m'; }";
        let mut bench = ExecutorFixture::new(vec![vec![stage.agent("loud", loud)]], &ExecutorOptions::default());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(bench.notes.iter().any(|note| note.contains("[31m")), "{:?}", bench.notes);
        assert!(bench.notes.iter().all(|note| note.len() < 1500 && !note.contains('\u{1b}')));
    });
}

#[test]
fn a6_start_without_effect_is_logged() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut bench =
            ExecutorFixture::new(vec![vec![stage.agent("liar", "[ $action = start ] && exit 0")]], &usual());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        bench.note("start succeeded, but the service is not running").await;
        let dies = stage.agent("dies", "[ $action = start ] && kill -9 $$");
        let mut bench = ExecutorFixture::new(vec![vec![dies]], &usual());
        assert_eq!(failed(bench.work(0, JobKind::Start).await), "dies: start failed with signal 9");
    });
}

#[test]
fn lsb_scripts_are_judged_by_exit_codes() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let path = stage.path("lsb");
        let flag = stage.path("flag").display().to_string();
        // The output is deliberately wrong: only exit codes count.
        write_script(
            &path,
            &format!(
                "#!/bin/sh\ncase $1 in\nstart) touch {flag};;\nstop) rm {flag};;\n\
                 status) [ -e {flag} ] && {{ echo not running; exit 0; }}; echo running; exit 3;;\n*) exit 9;;\nesac\n"
            ),
        );
        let lsb = resource("lsb", ResourceKind::Lsb { path });
        let mut bench = ExecutorFixture::new(vec![vec![lsb]], &usual());
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Running));
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}
