//! Checks that an SSH server would let this node in again. The connection of the daemon outlasts a removed key or a locked account.
//! Not here: that connection (shell.rs).

use super::shell::{Shell, Ssh};
use super::{DEADLINE, StoreError};
use crate::hands::task::Locked;
use crate::hands::work::Report;
use crate::protocol::{Finding, FindingKind};
use crate::timer::Timer;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{sleep, timeout};

/// Each login is a line in the log of the server.
const EVERY: Timer = Timer::new("witness-login", Duration::from_secs(60));

/// `connected`: the store answers the daemon. While it does not, the daemon logs in itself and reports the failure.
pub(super) async fn check(ssh: Ssh, path: String, connected: Locked<bool>, reports: UnboundedSender<Report>) {
    loop {
        sleep(EVERY.get()).await;
        let mut shell = Shell::over(ssh.clone(), &path);
        // A second try, so that a restart of the server wakes nobody.
        let has_failed = *connected.lock() && failure(&mut shell).await.is_some();
        let why = if has_failed { failure(&mut shell).await } else { None };
        let _ = reports.send(match why.filter(|_| *connected.lock()) {
            Some(why) => {
                let text = format!(
                    "the witness refuses a new login over SSH, so it will be unreachable after the next \
                         restart or reload: {why}"
                );
                Report::Found(Finding::new(FindingKind::WitnessLogin, text))
            }
            None => Report::Mended(FindingKind::WitnessLogin.into()),
        });
    }
}

async fn failure(shell: &mut Shell) -> Option<StoreError> {
    timeout(DEADLINE.get(), shell.try_login()).await.unwrap_or(Err(StoreError::Timeout(DEADLINE.get()))).err()
}
