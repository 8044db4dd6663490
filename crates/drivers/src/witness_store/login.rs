//! Checks that a new SSH login to the witness still works. The daemon's open connection survives a
//! removed key or a locked account.

use super::shell::{ShellStore, Ssh};
use super::{DEADLINE, StoreError};
use crate::reports::TaskReport;
use crate::task::Locked;
use std::time::Duration;
use systole_host::timer::FixedTimer;
use systole_protocol::FindingKind;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{sleep, timeout};

/// The check is infrequent, because each login adds a line to the server's log.
const EVERY: FixedTimer = FixedTimer::new("witness-login", Duration::from_secs(60));

/// Tests the login periodically while `connected`. Otherwise the daemon's own logins report the
/// failure.
pub(super) async fn check(
    ssh: Ssh,
    path: String,
    connected: Locked<bool>,
    reports: UnboundedSender<TaskReport>,
) {
    loop {
        sleep(EVERY.get()).await;
        let mut shell = ShellStore::over(ssh.clone(), &path);
        // Try twice, so that a restart of the server raises no alarm.
        let has_failed = *connected.lock() && failure(&mut shell).await.is_some();
        let why = if has_failed {
            failure(&mut shell).await
        } else {
            None
        };
        let text = why.filter(|_| *connected.lock()).map(|why| {
            format!(
                "the witness refuses a new login over SSH. The open connection still works, but the witness \
                 will be unreachable after Systole's next restart or reload. The login failed with: {why}"
            )
        });
        let _ = reports.send(TaskReport::problem(FindingKind::WitnessLogin, text));
    }
}

async fn failure(shell: &mut ShellStore) -> Option<StoreError> {
    timeout(DEADLINE.get(), shell.try_login())
        .await
        .unwrap_or(Err(StoreError::Timeout(DEADLINE.get())))
        .err()
}
