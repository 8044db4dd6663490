//! Clocks, a timer and `poll`: the building blocks of a real-time event loop.

use rustix::event::Timespec;
use rustix::io::Errno;
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, clock_gettime, timerfd_create,
    timerfd_settime,
};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

pub use rustix::event::{PollFd, PollFlags};

const NS_PER_S: u64 = 1_000_000_000;

/// Nanoseconds on CLOCK_MONOTONIC: never steps, stands still while the machine is suspended.
pub fn monotonic_ns() -> u64 {
    nanoseconds(clock_gettime(ClockId::Monotonic))
}

/// Wall-clock milliseconds since 1970; for people and log lines, never for decisions.
pub fn wall_ms() -> u64 {
    wall_ns() / 1_000_000
}

/// Wall-clock nanoseconds since 1970; 0 when the clock stands before that.
pub(crate) fn wall_ns() -> u64 {
    nanoseconds(clock_gettime(ClockId::Realtime))
}

fn nanoseconds(t: Timespec) -> u64 {
    let seconds = u64::try_from(t.tv_sec).unwrap_or(0);
    let rest = u64::try_from(t.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(NS_PER_S).saturating_add(rest)
}

fn timespec(ns: u64) -> Timespec {
    // The casts cannot overflow: `u64::MAX` nanoseconds are only 584 years.
    Timespec { tv_sec: (ns / NS_PER_S) as _, tv_nsec: (ns % NS_PER_S) as _ }
}

/// A timerfd with absolute deadlines on CLOCK_MONOTONIC. It is readable from the deadline until it is armed again.
#[derive(Debug)]
pub struct TimerFd(OwnedFd);

impl TimerFd {
    /// A timer that is not armed.
    pub fn new() -> io::Result<TimerFd> {
        Ok(TimerFd(timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?))
    }

    /// Fires at `at_ns` ([`monotonic_ns`]); a moment in the past fires at once. Replaces the moment set before.
    pub fn arm(&self, at_ns: u64) -> io::Result<()> {
        // Zero would mean "disarm" to the kernel.
        let once = Itimerspec { it_interval: timespec(0), it_value: timespec(at_ns.max(1)) };
        timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &once)?;
        Ok(())
    }
}

impl AsFd for TimerFd {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Waits until one of `fds` is ready or the timeout expires, and returns how many are ready. An interrupting signal
/// returns 0. A [`TimerFd`] among `fds` is more precise than `timeout`.
pub fn poll(fds: &mut [PollFd<'_>], timeout: Option<Duration>) -> io::Result<usize> {
    let timeout = timeout.map(|d| timespec(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)));
    match rustix::event::poll(fds, timeout.as_ref()) {
        Ok(n) => Ok(n),
        Err(Errno::INTR) => {
            for fd in fds {
                fd.clear_revents();
            }
            Ok(0)
        }
        Err(e) => Err(e.into()),
    }
}

/// Whether a read would return data, end of file or an error without blocking.
pub fn readable(fd: &PollFd<'_>) -> bool {
    fd.revents().intersects(PollFlags::IN | PollFlags::HUP | PollFlags::ERR)
}

/// Whether a write would succeed or fail without blocking.
pub fn writable(fd: &PollFd<'_>) -> bool {
    fd.revents().intersects(PollFlags::OUT | PollFlags::HUP | PollFlags::ERR)
}

/// Whether `poll` reported a hang-up, an error or an invalid descriptor.
pub fn broken(fd: &PollFd<'_>) -> bool {
    fd.revents().intersects(PollFlags::HUP | PollFlags::ERR | PollFlags::NVAL)
}

#[cfg(test)]
mod tests;
