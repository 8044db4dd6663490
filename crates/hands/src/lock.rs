//! The lock in the run directory that lets only one hands process manage the resources of a node.

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;
use systole_host::rate_limit::ReportOnce;

/// The lock file. It stays until the next boot.
pub const FILE: &str = "hands.lock";
/// A wait for the lock is logged after this time.
const QUIET: Duration = Duration::from_secs(1);
/// The polling interval. flock has no timeout, and a thread blocked in it could not be cancelled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Holds the lock until dropped. The kernel also releases it if the process dies.
#[derive(Debug)]
pub struct HandsLock {
    _file: File,
}

/// Waits for the lock; `waiting` is called once after a second.
///
/// # Errors
/// The directory or the file cannot be made.
pub async fn take(run_dir: &Path, mut waiting: impl FnMut()) -> io::Result<HandsLock> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(run_dir)?;
    let path = run_dir.join(FILE);
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;
    let begun = tokio::time::Instant::now();
    let mut wait = ReportOnce::default();
    loop {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(HandsLock { _file: file }),
            Err(Errno::WOULDBLOCK | Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        if begun.elapsed() >= QUIET && wait.begins() {
            waiting();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
