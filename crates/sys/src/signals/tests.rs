//! Tests of signal delivery through the pipe.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::wait::{PollFd, PollFlags, poll};
use std::process::Command;
use std::sync::{Mutex, MutexGuard};

/// Sends to the calling thread alone: other tests run in the same process and must not be hit.
fn send_to_this_thread(signal: Signal) {
    // SAFETY: plain system call on our own thread id.
    let done = unsafe { libc::syscall(libc::SYS_tgkill, libc::getpid(), libc::gettid(), signal.number()) };
    assert_eq!(done, 0, "{}", io::Error::last_os_error());
}

fn set(status: &str, name: &str) -> u64 {
    let digits = status.lines().find_map(|l| l.strip_prefix(name)).unwrap();
    u64::from_str_radix(digits.trim(), 16).unwrap()
}

/// Serialises the tests, because a process can have only one signal reader.
static TURN: Mutex<()> = Mutex::new(());

fn turn() -> MutexGuard<'static, ()> {
    TURN.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

#[test]
fn a_caught_signal_is_read_from_the_descriptor() {
    let _turn = turn();
    let mut signals = SignalPipe::open(&[Signal::User1, Signal::HangUp]).unwrap();
    assert_eq!(signals.next(), None);
    send_to_this_thread(Signal::User1);
    // The signal may also interrupt the wait itself, which counts as nothing ready.
    let ready = |s: &SignalPipe| poll(&mut [PollFd::new(s, PollFlags::IN)], Some(crate::testing::LONG)).unwrap();
    assert_eq!(ready(&signals), 1);
    assert_eq!(signals.next(), Some(Signal::User1));
    assert_eq!(signals.next(), None);
    send_to_this_thread(Signal::HangUp);
    send_to_this_thread(Signal::User1);
    assert_eq!((signals.next(), signals.next()), (Some(Signal::HangUp), Some(Signal::User1)));
}

#[test]
fn a_signal_the_parent_had_blocked_is_heard_all_the_same() {
    let _turn = turn();
    // SAFETY: changes the mask of this thread only, with a set initialised here.
    unsafe {
        let mut all: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const all, std::ptr::null_mut());
    }
    let mut signals = SignalPipe::open(&[Signal::User2]).unwrap();
    send_to_this_thread(Signal::User2);
    assert_eq!(signals.next(), Some(Signal::User2));
}

#[test]
fn children_have_no_signal_blocked_ignored_or_caught() {
    let _turn = turn();
    // Leave out SIGCHLD: its handler would stay installed, and other tests' child processes would then interrupt waits
    // and fill the next test's signal pipe.
    let wanted = [Signal::Terminate, Signal::Interrupt, Signal::HangUp];
    let _signals = SignalPipe::open(&wanted).unwrap();
    let bits = wanted.iter().fold(0, |bits, s| bits | 1_u64 << (s.number() - 1));
    // Test with and without a process group, because std may spawn differently for each.
    for own_group in [false, true] {
        let mut child = Command::new("cat");
        child.arg("/proc/self/status");
        if own_group {
            std::os::unix::process::CommandExt::process_group(&mut child, 0);
        }
        let status = String::from_utf8(child.output().unwrap().stdout).unwrap();
        for line in ["SigBlk:", "SigIgn:", "SigCgt:"] {
            assert_eq!(set(&status, line) & bits, 0, "{line}");
        }
    }
}

#[test]
fn only_one_listens_and_kill_cannot_be_caught() {
    let _turn = turn();
    let first = SignalPipe::open(&[Signal::User2]).unwrap();
    assert_eq!(SignalPipe::open(&[Signal::User2]).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    drop(first);
    assert!(SignalPipe::open(&[Signal::Kill]).is_err());
    // The failed `open` must not prevent a new `SignalPipe`, and a signal that arrives while none is open is dropped.
    send_to_this_thread(Signal::User2);
    assert_eq!(SignalPipe::open(&[Signal::User2]).unwrap().next(), None);
}

#[test]
fn numbers_go_both_ways() {
    for (signal, number) in ALL {
        assert_eq!(signal.number(), number);
        assert_eq!(Signal::from_number(number), Some(signal));
        assert_eq!(signal.rustix().as_raw(), number);
    }
    assert_eq!(Signal::from_number(0), None);
}
