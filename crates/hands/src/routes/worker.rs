//! Runs the steps of one route, one at a time.

use super::state::GroupRoute;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::client_route::{ClientRouteDriver, ClientRouteError};
use systole_drivers::requests::{HeartRequest, fetch_status};
use systole_supervisor::route::{RouteOutcome, RouteStep};
use systole_types::ClusterStatus;
use tokio::sync::mpsc::Sender;
use tokio::time::sleep;

const SECRET_POLL: Duration = Duration::from_secs(3);
/// The rules report a failed verification only when it is repeated.
const SECRET_ATTEMPTS: u32 = 2;

/// How far this node is with pointing the route to itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClaimProgress {
    /// No read has failed or found the route elsewhere, so a claim would move nothing.
    Needless,
    Needed,
    Begun,
}

/// Runs until dropped. A takeover never waits for a slow routine step.
pub(super) async fn run(route: Arc<GroupRoute>, heart: Sender<HeartRequest>) {
    let mut driver = route.driver.clone();
    let mut replan = route.replan.subscribe();
    let mut claim = ClaimProgress::Needless;
    loop {
        tokio::select! {
            biased;
            _ = replan.changed() => claim = ClaimProgress::Needless,
            () = run_step(&route, &mut driver, &mut claim, &heart) => {}
        }
    }
}

/// Verifies the access whenever the token or key file changes, because the next routine verification may be a
/// day away. Runs until dropped.
pub(super) async fn verify_new_secrets(route: Arc<GroupRoute>) {
    if route.settings.provider.secret_file().is_none() {
        return;
    }
    let mut known = route.driver.secret_version().await;
    let mut attempts_left = 0;
    loop {
        sleep(SECRET_POLL).await;
        let version = route.driver.secret_version().await;
        if version != known {
            known = version;
            attempts_left = SECRET_ATTEMPTS;
        }
        if attempts_left == 0 {
            continue;
        }

        route.begin_check().await;
        let result = route.verify_permission().await;
        attempts_left = if result.is_ok() { 0 } else { attempts_left - 1 };
    }
}

async fn run_step(
    route: &GroupRoute,
    driver: &mut ClientRouteDriver,
    claim: &mut ClaimProgress,
    heart: &Sender<HeartRequest>,
) {
    let step = route.begin_step().await;
    let result = match step {
        RouteStep::Read => {
            let result = driver.read().await;
            *claim = match (&result, *claim) {
                (Ok(true), _) => ClaimProgress::Needless,
                (Ok(false) | Err(_), ClaimProgress::Needless) => ClaimProgress::Needed,
                (_, unchanged) => unchanged,
            };
            result
        }
        RouteStep::Verify(depth) => driver.verify(depth).await.map(|()| true),
        RouteStep::Claim => {
            // The lease may have ended during the read.
            let status = fetch_status(heart, "the routes").await;
            if !route.follow(status.as_deref()) {
                return;
            }
            // Maintenance leaves an operator's change alone, but does not interrupt a failover.
            if *claim == ClaimProgress::Needed && is_in_maintenance(route, status.as_deref()) {
                Err(ClientRouteError::InMaintenance)
            } else if let Err(error) = route.may_overwrite(driver.found_addresses()) {
                Err(error)
            } else {
                if *claim == ClaimProgress::Needed {
                    *claim = ClaimProgress::Begun;
                }
                driver.claim().await.map(|()| true)
            }
        }
    };
    let outcome = |is_done: &bool| {
        if *is_done {
            RouteOutcome::Done
        } else {
            RouteOutcome::Elsewhere
        }
    };
    route.record(step, result.as_ref().map(outcome));
}

fn is_in_maintenance(route: &GroupRoute, status: Option<&ClusterStatus>) -> bool {
    let Some(status) = status else {
        return false;
    };
    let mut groups = status.groups.iter();
    groups.any(|group| group.group == route.group && status.is_in_maintenance(&group.key))
}
