//! A cancellation handle that interrupts every wait in the lab. Cleanup then happens through
//! `Drop`.

use anyhow::{Context, Result};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fd::{AsFd, BorrowedFd, OwnedFd};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::time::Timespec;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};

/// The minimum interval between two polls of a condition.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(500);
/// The pause between cheap polls grows with the wait up to this, which still shows brief states.
const CHEAP_POLL_MAX: Duration = Duration::from_millis(50);

/// The error of a wait that was cancelled by SIGINT, SIGTERM or SIGHUP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Interrupted;

impl std::fmt::Display for Interrupted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("interrupted")
    }
}

impl std::error::Error for Interrupted {}

/// A cancellation flag that stays set once triggered. Clones share the same flag.
#[derive(Debug, Clone)]
pub struct StopSignal {
    // A pipe rather than an atomic, so that it can be polled together with other descriptors.
    read: Arc<OwnedFd>,
    write: Arc<OwnedFd>,
}

impl StopSignal {
    /// Creates a handle that only [`StopSignal::trigger`] sets.
    ///
    /// # Errors
    /// No descriptors are left.
    pub fn new() -> Result<StopSignal> {
        let (read, write) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        Ok(StopSignal {
            read: Arc::new(read),
            write: Arc::new(write),
        })
    }

    /// Creates a handle that SIGINT, SIGTERM and SIGHUP set. These signals then no longer terminate
    /// the process.
    ///
    /// # Errors
    /// The signals cannot be caught.
    pub fn on_signals() -> Result<StopSignal> {
        let stop = StopSignal::new()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        // Register the handlers before returning, so that no signal is missed.
        let (mut int, mut term, mut hup) = {
            let _inside = runtime.enter();
            (
                signal(SignalKind::interrupt())?,
                signal(SignalKind::terminate())?,
                signal(SignalKind::hangup())?,
            )
        };
        let handle = stop.clone();
        std::thread::Builder::new()
            .name("signals".into())
            .spawn(move || {
                runtime.block_on(async {
                    loop {
                        tokio::select! { _ = int.recv() => {}, _ = term.recv() => {}, _ = hup.recv() => {} }
                        handle.trigger();
                    }
                });
            })
            .context("cannot start the thread that catches signals")?;
        Ok(stop)
    }

    /// Cancels all current and future waits.
    pub fn trigger(&self) {
        // If the pipe is full, the flag is already set.
        let _ = rustix::io::write(&*self.write, b"!");
    }

    /// Returns whether the flag is set.
    pub fn is_set(&self) -> bool {
        matches!(
            wait_readable(&[self.read.as_fd()], Duration::ZERO),
            Ok(Some(_))
        )
    }

    /// Fails if the flag is set.
    ///
    /// # Errors
    /// [`Interrupted`] when it is set.
    pub fn check(&self) -> Result<()> {
        if self.is_set() {
            Err(Interrupted.into())
        } else {
            Ok(())
        }
    }

    /// Waits until `fd` is readable, at most `limit`. True when it is.
    ///
    /// # Errors
    /// [`Interrupted`], or the wait itself fails.
    pub fn wait_fd(&self, fd: BorrowedFd<'_>, limit: Duration) -> Result<bool> {
        match wait_readable(&[self.read.as_fd(), fd], limit)? {
            Some(0) => Err(Interrupted.into()),
            Some(_) => Ok(true),
            None => Ok(false),
        }
    }

    /// Polls `condition` until it returns a value, for at most `limit`. Polls can be expensive, so
    /// each pause is four times as long as the last poll (within bounds), which leaves CPU time for
    /// the awaited work.
    ///
    /// # Errors
    /// [`Interrupted`], or the error from `condition`.
    pub fn until<T>(
        &self,
        limit: Duration,
        mut condition: impl FnMut() -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let started = Instant::now();
        let end = started + limit;
        loop {
            let begun = Instant::now();
            if let Some(value) = condition()? {
                return Ok(Some(value));
            }
            let now = Instant::now();
            let least = ((now - started) / 20).clamp(POLL_MIN, CHEAP_POLL_MAX);
            let pause = ((now - begun) * 4).clamp(least, POLL_MAX);
            if now >= end {
                return Ok(None);
            }
            if wait_readable(&[self.read.as_fd()], (end - now).min(pause))?.is_some() {
                return Err(Interrupted.into());
            }
        }
    }

    /// Blocks until the flag is set.
    pub fn wait(&self) {
        while !matches!(
            wait_readable(&[self.read.as_fd()], Duration::from_secs(3600)),
            Ok(Some(_))
        ) {}
    }
}

/// Index of the first readable descriptor, or nothing within `limit`.
pub(crate) fn wait_readable(fds: &[BorrowedFd<'_>], limit: Duration) -> Result<Option<usize>> {
    let end = Instant::now() + limit;
    loop {
        let mut polled: Vec<PollFd<'_>> = fds
            .iter()
            .map(|fd| PollFd::from_borrowed_fd(*fd, PollFlags::IN))
            .collect();
        match poll(
            &mut polled,
            Some(&timespec(end.saturating_duration_since(Instant::now()))),
        ) {
            Ok(0) => return Ok(None),
            Ok(_) => return Ok(polled.iter().position(|fd| !fd.revents().is_empty())),
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error).context("poll failed"),
        }
    }
}

/// A duration as the kernel takes it.
pub(crate) fn timespec(duration: Duration) -> Timespec {
    Timespec {
        tv_sec: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(duration.subsec_nanos()),
    }
}
