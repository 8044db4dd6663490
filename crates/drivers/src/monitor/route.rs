//! Restores a route or rule that has disappeared, as routes do when their interface goes down.

use crate::agent::ServiceAgent;
use crate::executor::GroupRunner;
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
        let result = route.add_if_missing(limit, &runner.process_lock).await;
        if matches!(result, Ok(true)) {
            runner.log(
                LogLevel::Warn,
                format!("{} was missing, and has been restored", agent.label),
            );
        }
        let problem = result
            .err()
            .map(|error| format!("it is missing, and cannot be added: {error}"));
        runner.report_state(at, agent, problem.map(ServiceActivity::Degraded));
        tokio::time::sleep(agent.configured_period().unwrap_or(PERIOD)).await;
    }
}
