//! Tests of memory locking, scheduling and OOM settings.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use rustix::thread::CapabilitySet;
use std::fs::read_to_string;

fn status_kib(name: &str) -> u64 {
    let status = read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|l| l.strip_prefix(name)).unwrap();
    line.trim_matches(|c: char| !c.is_ascii_digit()).parse().unwrap()
}

#[test]
fn memory_is_locked_page_by_page() {
    lock_memory().expect("this test needs CAP_IPC_LOCK");
    // A new mapping of 64 MiB counts as lockable, but only touched pages become resident.
    let before = status_kib("VmRSS:");
    let big: Vec<u8> = Vec::with_capacity(64 << 20);
    assert!(status_kib("VmLck:") >= 64 << 10);
    assert!(status_kib("VmRSS:") < before + (32 << 10), "an untouched mapping became resident");
    drop(big);
    rustix::mm::munlockall().unwrap();
}

#[test]
fn fifo_holds_for_the_thread_and_is_reset_in_children() {
    let policy = |text: &str| -> i64 {
        // The scheduling policy is field 41 of /proc/PID/stat. The process name may contain spaces, so count from its
        // closing bracket.
        text.rsplit_once(')').unwrap().1.split_whitespace().nth(38).unwrap().parse().unwrap()
    };
    assert_eq!(fifo_priority(), None);
    std::thread::spawn(move || {
        become_fifo(None).expect("this test needs CAP_SYS_NICE");
        let own = read_to_string("/proc/thread-self/stat").unwrap();
        assert_eq!(policy(&own), i64::from(libc::SCHED_FIFO));
        assert_eq!(fifo_priority(), Some(FIFO_PRIORITY));
        let child = std::process::Command::new("cat").arg("/proc/self/stat").output().unwrap();
        assert_eq!(policy(&String::from_utf8(child.stdout).unwrap()), i64::from(libc::SCHED_OTHER));
    })
    .join()
    .unwrap();
}

/// Needs cgroup v1, where a test can create a CPU cgroup without a real-time budget.
#[test]
fn a_group_without_a_budget_is_left_or_else_named_and_the_highest_nice_value_taken() {
    let root = Path::new("/sys/fs/cgroup/cpu");
    // A failure message with `SKIPPED` marks the test as skipped. This crate cannot depend on `systole_lab::skip`,
    // which normally writes it.
    assert!(root.join("cpu.rt_runtime_us").exists(), "SKIPPED: this test needs cgroup v1 and CONFIG_RT_GROUP_SCHED");
    let group = root.join(format!("systole-test-{}", std::process::id()));
    std::fs::create_dir(&group).expect("this test needs root");
    let tasks = group.join("tasks");
    std::thread::spawn(move || {
        std::fs::write(&tasks, "0").unwrap();
        assert!(schedule(libc::SCHED_FIFO, 10).is_err(), "a new group has no budget");
        let text = fifo_or_nice(10, Path::new("/nowhere")).unwrap_err().to_string();
        assert!(text.contains("CONFIG_RT_GROUP_SCHED") && !text.contains("run as root"), "{text}");
        assert_eq!(rustix::process::getpriority_process(None).unwrap(), -20);
        let child = std::process::Command::new("nice").output().unwrap();
        assert_eq!(String::from_utf8(child.stdout).unwrap().trim(), "0", "a service inherits it");
        become_fifo(None).unwrap();
        assert_eq!(fifo_priority(), Some(FIFO_PRIORITY));
    })
    .join()
    .unwrap();
    std::fs::remove_dir(&group).unwrap();
}

#[test]
fn an_impossible_priority_is_an_error_that_names_the_limit() {
    let text = std::thread::spawn(|| become_fifo(Some(200)).unwrap_err().to_string()).join().unwrap();
    assert!(text.contains("CAP_SYS_NICE") && text.contains("LimitRTPRIO=200"), "{text}");
}

#[test]
fn slack_becomes_one_nanosecond() {
    std::thread::spawn(|| {
        timer_slack_1ns().unwrap();
        // SAFETY: this `prctl` takes no pointers, and only returns the calling thread's timer slack.
        assert_eq!(unsafe { libc::prctl(libc::PR_GET_TIMERSLACK) }, 1);
    })
    .join()
    .unwrap();
}

#[test]
fn undumpable_is_seen_by_the_kernel() {
    undumpable().unwrap();
    assert_eq!(rustix::process::dumpable_behavior().unwrap(), DumpableBehavior::NotDumpable);
    rustix::process::set_dumpable_behavior(DumpableBehavior::Dumpable).unwrap();
}

#[test]
fn the_oom_score_is_set_or_the_missing_right_is_named() {
    let score = || read_to_string("/proc/self/oom_score_adj").unwrap().trim().parse::<i16>().unwrap();
    let before = score();
    oom_score_adj(before + 1).unwrap();
    assert_eq!(score(), before + 1);
    if has_capability(CapabilitySet::SYS_RESOURCE) {
        oom_score_adj(-900).unwrap();
        assert_eq!(score(), -900);
    } else {
        let text = oom_score_adj(-900).unwrap_err().to_string();
        assert!(text.contains("CAP_SYS_RESOURCE"), "{text}");
        assert_eq!(score(), before + 1);
    }
    oom_score_adj(before).unwrap();
}
