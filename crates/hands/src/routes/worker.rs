//! Runs the steps of one route, one at a time.

use super::state::GroupRoute;
use std::sync::Arc;
use systole_drivers::client_route::ClientRouteDriver;
use systole_drivers::requests::{HeartRequest, fetch_status};
use systole_supervisor::route::{RouteOutcome, RouteStep};
use tokio::sync::mpsc::Sender;
use tokio::time::sleep;

/// Runs until dropped. A takeover never waits for a slow routine step.
pub(super) async fn run(route: Arc<GroupRoute>, heart: Sender<HeartRequest>) {
    let mut driver = route.driver.clone();
    let mut replan = route.replan.subscribe();
    loop {
        tokio::select! {
            biased;
            _ = replan.changed() => {}
            () = run_step(&route, &mut driver, &heart) => {}
        }
    }
}

async fn run_step(
    route: &GroupRoute,
    driver: &mut ClientRouteDriver,
    heart: &Sender<HeartRequest>,
) {
    let planned = route.next_step();
    sleep(planned.at.since(route.now())).await;
    if planned.is_routine && route.settings.every.is_none() {
        driver.routine_turn().await;
    }

    let result = match planned.step {
        RouteStep::Read => driver.read().await,
        RouteStep::Verify => driver.verify().await.map(|()| true),
        RouteStep::Claim => {
            // The lease may have ended during the read.
            if !route.follow(fetch_status(heart, "the routes").await.as_deref()) {
                return;
            }
            driver.claim().await.map(|()| true)
        }
    };
    let outcome = |is_done: &bool| {
        if *is_done {
            RouteOutcome::Done
        } else {
            RouteOutcome::Elsewhere
        }
    };
    route.record(planned.step, result.as_ref().map(outcome));
}
