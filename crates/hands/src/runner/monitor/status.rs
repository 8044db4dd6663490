//! Polls the `status` action of a service, and carries out what its [`StatusMonitor`] decides.

use super::log_transient;
use crate::runner::GroupRunner;
use systole_drivers::process::KILL_TIMEOUT;
use systole_drivers::services::activity::ServiceActivity;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::task::Stopwatch;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::monitoring::{
    StatusDisplay, StatusMonitor, StatusPolicy, StatusReading, StatusStep, StatusWarning,
};
use tokio::time::{sleep, timeout};

/// Polls the agent's status until it fails. Its lock prevents overlapping calls.
pub(super) async fn poll(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> String {
    let Some(period) = agent.interval().await else {
        return std::future::pending().await;
    };
    let policy = StatusPolicy {
        period,
        start_timeout: agent.start_limit().await,
        kill_timeout: KILL_TIMEOUT,
        is_exact: agent.status_is_exact(),
        is_replica: agent.replica.is_some(),
    };
    let clock = Stopwatch::start();
    let mut monitor = StatusMonitor::new(clock.now(), policy, runner.status_evidence(at));

    loop {
        match (monitor.pause(), &agent.replica) {
            (Some(pause), Some(replica)) => _ = timeout(pause, replica.verb_failed()).await,
            (Some(pause), None) => sleep(pause).await,
            (None, _) => {}
        }

        let reading = read(runner, agent, clock).await;
        let decision = monitor.observe(clock.now(), reading);
        if let Some(display) = decision.display {
            runner.report_state(at, agent, activity_of(display));
        }
        if let Some(warning) = decision.warning {
            log_warning(runner, agent, warning);
        }

        match decision.step {
            StatusStep::RecordRunning => runner.record_running(at),
            StatusStep::Continue => {}
            StatusStep::FailIfExited(fault) => {
                if agent.exited_after_start(&runner.process_lock(agent)).await {
                    return fault.to_string();
                }
            }
            StatusStep::Disable => {
                agent.disable_status();
                return std::future::pending().await;
            }
            StatusStep::Fail(fault) => {
                if let Some(length) = agent.stalled_for() {
                    runner.report_unanswered(at, length);
                }
                return fault.to_string();
            }
        }
    }
}

async fn read(runner: &GroupRunner, agent: &ServiceAgent, clock: Stopwatch) -> StatusReading {
    let began = clock.now();
    let timeout = agent.status_limit().await;
    let status = agent.status(&runner.process_lock(agent)).await;
    StatusReading {
        status,
        began,
        timeout,
        is_usable: agent.has_usable_status(),
    }
}

fn activity_of(display: StatusDisplay) -> Option<ServiceActivity> {
    match display {
        StatusDisplay::Normal => None,
        StatusDisplay::Degraded(why) => Some(ServiceActivity::Degraded(why)),
        StatusDisplay::InTransition(state) => Some(ServiceActivity::InTransition(state)),
        StatusDisplay::NotMonitored => Some(ServiceActivity::NotWatched),
    }
}

fn log_warning(runner: &GroupRunner, agent: &ServiceAgent, warning: StatusWarning) {
    match warning {
        StatusWarning::Transient(why) => log_transient(runner, agent, &why),
        StatusWarning::NotMonitored(why) => {
            let text = format!(
                "{}: {why}. The service is not monitored until its status reports running. Check the `status` \
                 action of its script",
                agent.label
            );
            runner.log(LogLevel::Warn, text);
        }
    }
}
