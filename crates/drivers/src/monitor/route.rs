//! Restores a route or rule that has disappeared, as routes do when their interface goes down.

use crate::agent::{AgentStatus, ServiceAgent};
use crate::executor::GroupRunner;
use crate::native::route::RouteDriver;
use crate::services::ServiceActivity;
use std::convert::Infallible;
use std::time::Duration;
use systole_protocol::bridge::LogLevel;

/// The default time between checks. The kernel sends no event for the IPv4 routes that it removes
/// with an interface or address.
const PERIOD: Duration = Duration::from_secs(2);

/// Keeps the entry in place without restarting the group, and shows it as degraded while it cannot
/// be added.
pub(super) async fn restore(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> Infallible {
    let Some(route) = agent.route() else {
        return std::future::pending().await;
    };
    let limit = agent.status_limit().await;
    loop {
        let problem = if runner.may_act() {
            repair(runner, agent, route, limit).await
        } else {
            let is_missing =
                route.status(limit, &runner.process_lock).await == AgentStatus::Stopped;
            is_missing.then(|| "it is missing, and is restored when maintenance ends".to_owned())
        };
        runner.report_state(at, agent, problem.map(ServiceActivity::Degraded));
        tokio::time::sleep(agent.configured_period().unwrap_or(PERIOD)).await;
    }
}

/// Adds the entry if it is missing. Returns the problem if that fails.
async fn repair(
    runner: &GroupRunner,
    agent: &ServiceAgent,
    route: &RouteDriver,
    limit: Duration,
) -> Option<String> {
    match route.add_if_missing(limit, &runner.process_lock).await {
        Ok(false) => None,
        Ok(true) => {
            let text = format!("{} was missing, and has been restored", agent.label);
            runner.log(LogLevel::Warn, text);
            None
        }
        Err(error) => Some(format!("it is missing, and cannot be added: {error}")),
    }
}
