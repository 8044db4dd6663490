//! Waits for the daemon's verdict on the last change of its node.

use crate::commands::client::{AwaitChange, ClientError, ControlClient};
use crate::commands::plan::interrupt;
use anyhow::{bail, ensure};
use std::time::{Duration, Instant};
use systole_host::paths::Paths;
use systole_protocol::changes::ChangeGoal;

/// The wait for services to start or stop. Their own timeouts normally end it sooner.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
/// The request is renewed at this interval, so that Ctrl-C takes effect.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until the change has reached `goal` on this node.
///
/// # Errors
/// The change has failed, or the daemon has exited.
pub fn wait(paths: &Paths, goal: ChangeGoal) -> anyhow::Result<()> {
    let started = Instant::now();
    let client = ControlClient::of(paths).within(REQUEST_TIMEOUT);
    loop {
        match client.request(AwaitChange(goal)) {
            Ok(_) => return Ok(()),
            Err(ClientError::Refused(why)) => bail!(why),
            Err(ClientError::Timeout { .. }) => {}
            Err(error) => return Err(error.into()),
        }

        match goal {
            ChangeGoal::Proven(_) => {
                interrupt::check()?;
                ensure!(
                    started.elapsed() < SERVICE_TIMEOUT,
                    "the change has not finished, and this command has timed out; see: systole status"
                );
            }
            // A rollback cannot be interrupted.
            ChangeGoal::Removed => ensure!(
                started.elapsed() < REMOVAL_TIMEOUT,
                "a removed resource is still stopping, so its script stays; see: systole why"
            ),
        }
    }
}
