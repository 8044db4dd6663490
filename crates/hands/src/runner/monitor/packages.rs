//! Detects a running package manager, whose scripts stop and restart services.

use rustix::process::{Flock, FlockType, fcntl_getlk};
use std::fs::File;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The files that dpkg and rpm lock while they change packages.
const LOCK_FILES: [&str; 3] = [
    "/var/lib/dpkg/lock",
    "/var/lib/rpm/.rpm.lock",
    "/usr/lib/sysimage/rpm/.rpm.lock",
];
/// A hung disk must not delay the recovery of a service for longer than this.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns whether packages are known to be changing. Takes no lock itself.
pub(crate) async fn is_upgrading() -> bool {
    let query = spawn_blocking(|| LOCK_FILES.into_iter().any(is_locked));
    matches!(timeout(QUERY_TIMEOUT, query).await, Ok(Ok(true)))
}

fn is_locked(path: &str) -> bool {
    let Ok(file) = File::open(path) else {
        return false;
    };
    matches!(
        fcntl_getlk(&file, &Flock::from(FlockType::ReadLock)),
        Ok(Some(_))
    )
}
