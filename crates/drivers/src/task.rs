//! Async helpers: a task that is aborted on drop, a shared mutex, and polling.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Returns the monotonic time, in the form that the supervisor's rules take.
pub fn now() -> systole_types::Moment {
    systole_types::Moment(systole_sys::wait::monotonic_ns())
}

/// A background task that is aborted when this handle is dropped.
#[derive(Debug)]
#[must_use]
pub struct Task(JoinHandle<()>);

impl Task {
    /// Spawns `work` on the current runtime.
    pub fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Task {
        Task(tokio::spawn(work))
    }

    /// Returns true until the task has finished.
    pub fn is_running(&self) -> bool {
        !self.0.is_finished()
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Polls `condition` at intervals of `pause`. Returns false if it is not met before the timeout
/// `within`.
pub async fn poll_until(within: Duration, pause: Duration, condition: impl Fn() -> bool) -> bool {
    let end = tokio::time::Instant::now() + within;
    while !condition() {
        if tokio::time::Instant::now() >= end {
            return false;
        }
        tokio::time::sleep(pause).await;
    }
    true
}

/// A value behind a mutex, shared by all clones. A task that panics does not lock the others out.
#[derive(Debug, Default)]
pub struct Locked<T>(Arc<Mutex<T>>);

impl<T> Locked<T> {
    /// Wraps a value for sharing.
    pub fn new(value: T) -> Locked<T> {
        Locked(Arc::new(Mutex::new(value)))
    }

    /// Locks the value, ignoring poisoning.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Clone for Locked<T> {
    fn clone(&self) -> Locked<T> {
        Locked(Arc::clone(&self.0))
    }
}
