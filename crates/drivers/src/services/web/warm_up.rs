//! Keeps Systole's own requests from occupying every worker of a server that has just started.
//!
//! Such a server has few workers and cold caches, so that its first page may take a second, and
//! longer if several are rendered at once. Visitors would have to wait behind those.

use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::timeout;

/// A server that hangs from its start delays the other requests by no more than this.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Lets the first request after a start run alone.
#[derive(Debug, Default)]
pub struct WarmUp(Mutex<()>);

impl WarmUp {
    /// Holds back the other requests until the guard is dropped.
    pub async fn begin(&self) -> MutexGuard<'_, ()> {
        self.0.lock().await
    }

    /// Waits for a first request that is under way.
    pub async fn wait(&self) {
        drop(timeout(WAIT_MAX, self.0.lock()).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep};

    /// Returns how long two further requests wait for a first one that takes this long.
    async fn waits_behind(first_takes: Duration) -> [Duration; 2] {
        let warm_up = WarmUp::default();
        let began = Instant::now();
        let guard = warm_up.begin().await;
        let first = async move {
            sleep(first_takes).await;
            drop(guard);
        };
        let further = || async {
            warm_up.wait().await;
            began.elapsed()
        };
        let ((), one, other) = tokio::join!(first, further(), further());
        [one, other]
    }

    #[tokio::test(start_paused = true)]
    async fn requests_wait_for_the_first_one_but_not_for_a_hung_server() {
        let cold_page = Duration::from_secs(1);
        assert_eq!(waits_behind(cold_page).await, [cold_page; 2]);
        assert_eq!(waits_behind(WAIT_MAX * 10).await, [WAIT_MAX; 2]);
    }
}
