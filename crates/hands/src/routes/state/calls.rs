//! Makes each call to the provider wait for the route's budget.

use super::{GroupRoute, RouteMoveError};
use std::time::Duration;
use systole_drivers::task::now;
use systole_supervisor::route::budget::CallPurpose;
use systole_supervisor::route::{NotBefore, RouteReconciler, RouteStep};
use tokio::time::sleep;

/// The longest wait of a move for the budget.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(300);

impl GroupRoute {
    /// Waits until a step is due and within the budget, and charges it. Cancel safe.
    pub async fn begin_step(&self) -> RouteStep {
        loop {
            match self.charge(|rules| rules.begin_step(now())) {
                Ok(step) => return step,
                Err(NotBefore(at)) => sleep(at.since(now())).await,
            }
        }
    }

    /// Waits until the budget allows a check beside the steps, and charges it. Cancel safe.
    pub async fn begin_check(&self) {
        while let Err(NotBefore(at)) =
            self.charge(|rules| rules.begin_call(now(), CallPurpose::Check))
        {
            sleep(at.since(now())).await;
        }
    }

    /// Waits until the budget allows a voluntary move to this node, and charges its first call.
    pub(super) async fn begin_move(
        &self,
        progress: &impl Fn(String),
    ) -> Result<(), RouteMoveError> {
        while let Err(NotBefore(at)) =
            self.charge(|rules| rules.begin_call(now(), CallPurpose::Move))
        {
            let wait = at.since(now());
            if wait > BUDGET_TIMEOUT {
                return Err(RouteMoveError::OverBudget {
                    subject: self.subject.clone(),
                    minutes: wait.as_secs().div_ceil(60),
                });
            }
            progress(format!(
                "waiting {} s for the route's budget",
                wait.as_secs() + 1
            ));
            sleep(wait).await;
        }
        Ok(())
    }

    fn charge<T>(&self, begin: impl FnOnce(&mut RouteReconciler) -> T) -> T {
        let mut state = self.state.lock();
        let result = begin(&mut state.rules);
        state.save();
        result
    }
}
