//! Tests of the clocks, the timer and `poll`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

const LONG: Option<Duration> = Some(crate::testing::LONG);

#[test]
fn clocks_go_forward() {
    let a = monotonic_ns();
    let b = monotonic_ns();
    assert!(a > 0 && b >= a);
    // Assume that the clock is set later than 2020-01-01.
    assert!(wall_ms() > 1_577_836_800_000);
}

#[test]
fn a_timer_fires_at_its_moment_and_not_before() {
    let timer = TimerFd::new().unwrap();
    let at = monotonic_ns() + 20_000_000;
    timer.arm(at).unwrap();
    let mut fds = [PollFd::new(&timer, PollFlags::IN)];
    assert_eq!(poll(&mut fds, LONG).unwrap(), 1);
    assert!(monotonic_ns() >= at);
    assert!(readable(&fds[0]) && !broken(&fds[0]));
    timer.arm(at + 3_600_000_000_000).unwrap();
    assert_eq!(poll(&mut fds, Some(Duration::ZERO)).unwrap(), 0, "a rearmed timer must not be readable");
}

#[test]
fn a_past_moment_fires_at_once() {
    let timer = TimerFd::new().unwrap();
    timer.arm(0).unwrap();
    assert_eq!(poll(&mut [PollFd::new(&timer, PollFlags::IN)], LONG).unwrap(), 1);
}

#[test]
fn a_closed_pipe_is_broken_and_readable() {
    let (reader, writer) = rustix::pipe::pipe().unwrap();
    {
        let mut fds = [PollFd::new(&writer, PollFlags::OUT)];
        assert_eq!(poll(&mut fds, LONG).unwrap(), 1);
        assert!(writable(&fds[0]) && !broken(&fds[0]));
    }
    drop(writer);
    let mut fds = [PollFd::new(&reader, PollFlags::IN)];
    assert_eq!(poll(&mut fds, LONG).unwrap(), 1);
    assert!(readable(&fds[0]) && broken(&fds[0]));
}
