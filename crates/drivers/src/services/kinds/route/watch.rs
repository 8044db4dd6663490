//! Restores a route or rule that has disappeared, as routes do when their interface goes down.

use super::RouteDriver;
use crate::services::activity::ServiceActivity;
use crate::services::kinds::{ServiceOwner, WatchTiming};
use std::convert::Infallible;
use std::time::Duration;

/// The default time between checks. The kernel sends no event for the IPv4 routes that it removes
/// with an interface or address.
const PERIOD: Duration = Duration::from_secs(2);

impl RouteDriver {
    /// Keeps the entry in place without restarting the group, and shows it as degraded while it
    /// cannot be added.
    pub(super) async fn keep_in_place(
        &self,
        timing: WatchTiming,
        owner: &impl ServiceOwner,
    ) -> Infallible {
        let limit = timing.limits.monitor;
        loop {
            let problem = if owner.may_act() {
                self.repair(limit, owner).await
            } else {
                let is_missing = matches!(
                    self.is_present(limit, owner.process_lock()).await,
                    Ok(false)
                );
                is_missing
                    .then(|| "it is missing, and is restored when maintenance ends".to_owned())
            };
            owner.report_state(problem.map(ServiceActivity::Degraded));
            tokio::time::sleep(timing.period.unwrap_or(PERIOD)).await;
        }
    }

    /// Adds the entry if it is missing. Returns the problem if that fails.
    async fn repair(&self, limit: Duration, owner: &impl ServiceOwner) -> Option<String> {
        match self.add_if_missing(limit, owner.process_lock()).await {
            Ok(false) => None,
            Ok(true) => {
                owner.warn(format!(
                    "{} was missing, and has been restored",
                    owner.label()
                ));
                None
            }
            Err(error) => Some(format!("it is missing, and cannot be added: {error}")),
        }
    }
}
