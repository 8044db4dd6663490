//! Control of tokio's clock in tests that also use real processes and the real kernel.
//!
//! `start_paused` does not fit there: it jumps to the next timer whenever the runtime waits for a
//! process or a socket.

use crate::process::ProcessLock;
use crate::task::Task;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// Virtual time per step.
const STEP: Duration = Duration::from_millis(5);
/// Real time before each step, in which the kernel can finish deferred work.
const REAL_PAUSE: Duration = Duration::from_micros(200);

/// Moves the running clock forward and lets the timers fire that have become due.
///
/// A test of a timeout configures one that no load can trip, waits until the work hangs, and then
/// skips the timeout.
pub async fn skip_time(span: Duration) {
    tokio::time::pause();
    tokio::time::advance(span).await;
    tokio::time::resume();
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// While this value lives, the clock moves in small steps that do not depend on load. A stall of
/// the machine or a blocking call takes no virtual time, so timers fire in the same order in every
/// run.
#[derive(Debug)]
#[must_use]
pub struct VirtualTime {
    steps: Option<Task>,
    _no_auto_advance: Sender<()>,
}

impl VirtualTime {
    /// Pauses the runtime's clock and begins to advance it in steps.
    pub fn start() -> VirtualTime {
        VirtualTime::stepping(Vec::new(), || {})
    }

    /// Starts virtual time that stands still while a process runs under one of `locks`, so that no
    /// process times out.
    pub fn between_processes(locks: Vec<ProcessLock>) -> VirtualTime {
        VirtualTime::stepping(locks, || {})
    }

    /// Starts one of two clocks, in two runtimes, that wait for each other at every step.
    pub fn in_lockstep((to_other, from_other): Lockstep) -> VirtualTime {
        VirtualTime::stepping(Vec::new(), move || {
            // When the other clock has ended, this one no longer waits.
            let _ = to_other.send(());
            let _ = from_other.recv();
        })
    }

    /// The clock moves only by `tokio::time::advance`.
    pub fn stopped() -> VirtualTime {
        tokio::time::pause();
        // Keep a blocking task running, which stops tokio from advancing the paused clock by
        // itself. The task's timeout lets a hung test end.
        let (sender, dropped) = channel();
        tokio::task::spawn_blocking(move || dropped.recv_timeout(2 * super::LONG));
        VirtualTime {
            steps: None,
            _no_auto_advance: sender,
        }
    }

    fn stepping(locks: Vec<ProcessLock>, before_step: impl Fn() + Send + 'static) -> VirtualTime {
        let mut time = VirtualTime::stopped();
        time.steps = Some(Task::spawn(async move {
            loop {
                for process_lock in &locks {
                    process_lock.wait().await;
                }
                before_step();
                std::thread::sleep(REAL_PAUSE);
                tokio::time::advance(STEP).await;
            }
        }));
        time
    }
}

impl Drop for VirtualTime {
    fn drop(&mut self) {
        tokio::time::resume();
    }
}

/// One end of the channel pair that keeps the virtual clocks of two runtimes in step.
pub type Lockstep = (Sender<()>, std::sync::mpsc::Receiver<()>);

/// Creates both ends of a link for [`VirtualTime::in_lockstep`].
pub fn lockstep() -> [Lockstep; 2] {
    let (to_second, from_first) = channel();
    let (to_first, from_second) = channel();
    [(to_second, from_second), (to_first, from_first)]
}
