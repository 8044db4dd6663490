//! Tests of process supervision, with real processes.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;
use crate::testing::{LONG, UNTIL_TIMEOUT_IS_ARMED, hanging_disk, in_private_network, skip_time, until};
use rustix::mount::UnmountFlags;
use systole_host::machine::processes::ProcessStat;

fn shell(script: &str, deadline: Duration) -> ProgramCall {
    ProgramCall {
        program: "/bin/sh".into(),
        arguments: vec!["-c".into(), script.into()],
        environment: vec![("PATH".into(), "/usr/bin:/bin".into()), ("HA_CURHOST".into(), "alpha".into())],
        deadline,
    }
}

fn lives(pid: &str) -> bool {
    ProcessStat::of(pid.trim().parse().unwrap()).is_some()
}

#[tokio::test]
async fn nothing_of_our_own_environment_input_or_directory_is_inherited() {
    let call = shell("env; pwd; read x || echo no input", LONG);
    let text = call.run(&ProcessLock::default()).await.unwrap().output.text();
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["/", "HA_CURHOST=alpha", "PATH=/usr/bin:/bin", "PWD=/", "no input"]);
}

/// A script on a dead file server must not block the process that runs all resources (the hands process), which would
/// then be killed repeatedly.
#[test]
fn a_program_on_a_disk_that_does_not_answer_keeps_nobody_else_waiting() {
    in_private_network(|| async {
        let place = tempfile::tempdir().unwrap();
        let disk = hanging_disk(place.path());
        let call = ProgramCall { program: place.path().join("shop"), ..shell("", LONG) };
        let process_lock = ProcessLock::default();
        let (hangs, ()) = tokio::join!(biased; call.run(&process_lock), async {
            let runs = shell("echo well", LONG).run(&ProcessLock::default()).await;
            assert_eq!(runs.unwrap().output.text(), "well\n");
            skip_time(LONG).await;
        });
        let why = hangs.unwrap_err().to_string();
        assert!(why.ends_with("its file system is not responding"), "{why}");
        // The hung spawn may still create its process, so the lock must stay held to keep the group's next job waiting.
        assert!(process_lock.0.try_lock().is_err());
        drop(disk);
        process_lock.wait().await;
        rustix::mount::unmount(place.path(), UnmountFlags::DETACH).unwrap();
    });
}

#[tokio::test]
async fn a_process_that_ignores_term_is_killed_at_its_deadline_with_all_it_started() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pids");
    let script = format!(
        "trap '' TERM; echo before; {UNTIL_TIMEOUT_IS_ARMED}; (trap '' TERM; sleep 1000) & echo $! > {0}.new; \
         setsid sleep 1000 & echo $! $$ >> {0}.new; mv {0}.new {0}; wait",
        file.display()
    );
    let process_lock = ProcessLock::default();
    let (ended, ()) = tokio::join!(shell(&script, LONG).run(&process_lock), async {
        until("it hangs", || file.exists()).await;
        skip_time(LONG).await;
    });
    let error = ended.unwrap_err();
    assert!(error.to_string().contains("timed out after 60s and was killed: before"), "{error}");
    let pids = std::fs::read_to_string(&file).unwrap();
    assert_eq!(pids.split_whitespace().count(), 3, "{pids}");
    for pid in pids.split_whitespace() {
        until("killed process gone", || !lives(pid)).await;
    }
}

#[tokio::test]
async fn a_daemon_that_holds_the_pipe_neither_delays_the_answer_nor_loses_its_pipe() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pid");
    // The daemon writes far more than a pipe holds, after its parent has ended, then says that it survived.
    let script = format!(
        "(until [ -e {0}.go ]; do sleep 0.01; done; head -c 1000000 /dev/zero && echo survived > {0}.ok; exec sleep 1000) & \
         echo started",
        file.display()
    );
    let finished = shell(&script, LONG).run(&ProcessLock::default()).await.unwrap();
    assert!(finished.status.success());
    assert_eq!(finished.output.text(), "started\n");
    let left = finished.leftover.expect("the daemon was seen");
    assert!(left.is_alive());
    std::fs::write(file.with_extension("go"), "").unwrap();
    until("daemon wrote all", || file.with_extension("ok").exists()).await;
    left.signal(Signal::KILL);
    until("daemon gone", || !left.is_alive()).await;
}

/// If a started daemon's output pipe closed when Systole exits, as in an upgrade, its next write would get SIGPIPE.
#[test]
fn a_daemon_keeps_its_pipe_when_this_program_ends() {
    let dir = tempfile::tempdir().unwrap();
    let go = dir.path().join("go");
    let said = dir.path().join("said");
    let go = go.display();
    let said = said.display();
    let script = format!("(until [ -e {go} ]; do sleep 0.01; done; head -c 200000 /dev/zero && touch {said}) & :");
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let finished = runtime().block_on(shell(&script, LONG).run(&ProcessLock::default())).unwrap();
    assert!(finished.leftover.is_some());
    std::fs::write(dir.path().join("go"), "").unwrap();
    runtime().block_on(until("it has said all", || dir.path().join("said").exists()));
}

#[tokio::test]
async fn a_hundred_megabytes_are_drained_and_only_the_ends_kept() {
    let script = "echo head; head -c 100000000 /dev/zero; echo; echo tail; exit 3";
    let finished = shell(script, 10 * LONG).run(&ProcessLock::default()).await.unwrap();
    assert_eq!(describe_exit(finished.status), "exit code 3");
    let text = finished.output.text();
    assert!(text.starts_with("head\n") && text.ends_with("\ntail\n") && text.len() < 70_000);
}

#[tokio::test]
async fn cancellation_kills_descendants_before_releasing_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pid");
    let process_lock = ProcessLock::default();
    let script =
        format!("trap '' TERM; echo $$ > {0}.new; mv {0}.new {0}; while :; do sleep 1000; done", file.display());
    let call = shell(&script, LONG);
    let other = process_lock.clone();
    let task = tokio::spawn(async move { call.run(&other).await });
    until("running", || file.exists()).await;
    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
    process_lock.wait().await;
    assert!(!lives(&std::fs::read_to_string(&file).unwrap()), "the turn was given away too early");
}

#[tokio::test]
async fn a_missing_program_is_named() {
    let call =
        ProgramCall { program: "/nonexistent/agent".into(), arguments: vec![], environment: vec![], deadline: LONG };
    let text = call.run(&ProcessLock::default()).await.unwrap_err().to_string();
    assert!(text.starts_with("cannot run /nonexistent/agent: No such file"), "{text}");
}
