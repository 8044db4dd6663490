//! Observes a `systemctl stop` or `systemctl restart`, which [`OutsideJobWait`] tells from a failure.

use super::bus::within;
use super::tree::UnitTree;
use super::{QUERY_TIMEOUT, StateCallback, SystemdUnit};
use crate::services::activity::ServiceActivity;
use crate::task::now;
use std::collections::HashMap;
use std::time::Duration;
use systole_host::timer::FixedTimer;
use systole_supervisor::monitoring::{OutsideJob, OutsideJobStep, OutsideJobWait};
use tokio::time::sleep;
use zbus::{Message, OwnedObjectPath, OwnedVariant};

/// The time in which a unit that was stopped from outside may be started again.
const GRACE: FixedTimer = FixedTimer::new("stop-grace", Duration::from_secs(5));
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl SystemdUnit {
    /// Returns the time since the unit, or the youngest of its workers, has become active.
    pub(super) async fn uptime(&self) -> Option<Duration> {
        let tree = within(QUERY_TIMEOUT, UnitTree::of(&self.bus, &self.name))
            .await
            .ok()?;
        let started = tree.units().filter_map(|unit| unit.active_since).max()?;
        Some(now().since(started))
    }

    /// Waits until a unit that monitoring found down runs again, or its grace period ends. Returns
    /// `None` if the unit has really failed.
    pub async fn await_outside_job(&self, on_state: StateCallback<'_>) -> Option<OutsideJob> {
        if !*self.had_job.lock() || !self.hung.lock().is_empty() {
            return None;
        }

        let mut wait = OutsideJobWait::new(self.clock.now(), GRACE.get());
        loop {
            let tree = within(QUERY_TIMEOUT, UnitTree::of(&self.bus, &self.name))
                .await
                .ok()?;
            match wait.observe(self.clock.now(), &tree.observed()) {
                OutsideJobStep::Failed => return None,
                OutsideJobStep::Ended(job) => return Some(job),
                OutsideJobStep::Wait { is_first: true } => {
                    on_state(Some(ServiceActivity::InTransition(
                        "deactivating".to_owned(),
                    )));
                }
                OutsideJobStep::Wait { is_first: false } => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns whether a `PropertiesChanged` signal shows a job. A quick stop is over before the unit can
/// be queried.
pub(super) fn shows_job(signal: &Message) -> bool {
    type Changes = (String, HashMap<String, OwnedVariant>, Vec<String>);
    let Ok((_, mut changed, _)) = signal.body().deserialize::<Changes>() else {
        return false;
    };
    let job = changed
        .remove("Job")
        .map(<(u32, OwnedObjectPath)>::try_from);
    matches!(job, Some(Ok((1.., _))))
}
