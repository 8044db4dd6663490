//! Observes running services by exit events, health checks and periodic `status` calls. Each service
//! has one task, which ends at its failure. [`systole_supervisor::monitoring`] decides what
//! counts as one.

mod checks;
pub(crate) mod clients;
pub(crate) mod disk;
pub(crate) mod packages;
mod selection;
mod status;

use super::GroupRunner;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::web;
use systole_host::machine::listening;
use systole_observer::incidents::InterruptionKind;
use systole_observer::unanswered::MonitorReport;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::monitoring::{OutageCause, OutsideJob};
use tokio::time::Instant;

/// The reason why a service no longer works, with its description.
#[derive(Debug)]
pub enum ServiceOutage {
    Failed(String),
    /// An administrator or a package upgrade has stopped the service.
    Stopped(String),
}

/// Waits until the member fails, and returns the reason.
pub async fn member(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> ServiceOutage {
    loop {
        let why = first_failure(runner, at, agent).await;
        let failed_at = Instant::now();
        let job = await_outside_job(runner, at, agent).await;
        if job.is_some() {
            runner.report_interruption(at, agent, InterruptionKind::Stop, failed_at.elapsed());
        }

        // The restart that would end a state such as "stopping" may come late, or not at all.
        runner.report_state(at, agent, None);

        let is_upgrading = job.is_none() && packages::is_upgrading().await;
        match OutageCause::of(job, is_upgrading) {
            OutageCause::Restarted => {
                runner.log(
                    LogLevel::Info,
                    format!("{} was restarted outside Systole", agent.label),
                );
            }
            OutageCause::StoppedByUser => {
                return ServiceOutage::Stopped(format!(
                    "{} was stopped outside Systole",
                    agent.label
                ));
            }
            OutageCause::StoppedByUpgrade => {
                // The end of a long reason is cut off.
                return ServiceOutage::Stopped(format!("during a package upgrade, {why}"));
            }
            OutageCause::Failure => {
                if runner.affects_clients(at) {
                    runner.report_monitoring(MonitorReport::Failed { member: at });
                }
                return ServiceOutage::Failed(why);
            }
        }
    }
}

/// Waits for the result if somebody else has stopped the service.
async fn await_outside_job(
    runner: &GroupRunner,
    at: usize,
    agent: &ServiceAgent,
) -> Option<OutsideJob> {
    let begun = Instant::now();
    let ports = agent.web.as_ref().map(web::WebServer::known_ports);
    let ports = ports.unwrap_or_default();
    loop {
        let job = agent.await_outside_job(&runner.owner_of(at, agent)).await?;
        if !job.needs_more_time(begun.elapsed(), has_other_listener(&ports)) {
            return Some(job);
        }

        let text = format!(
            "{} is not started again yet, because another program listens on its port",
            agent.label
        );
        runner.log(LogLevel::Info, text);
    }
}

/// Returns whether another program than the server listens on one of its ports. A trial bind would be
/// quicker, but could make the administrator's own start fail.
fn has_other_listener(ports: &web::ServerPorts) -> bool {
    let addresses = ports.sockets.iter().copied();
    let sockets: Vec<_> = addresses.flat_map(listening::sockets).collect();
    let mut own = ports.processes.iter();
    !sockets.is_empty() && !own.any(|pid| listening::has(*pid, &sockets))
}

async fn first_failure(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> String {
    let owner = runner.owner_of(at, agent);
    let why = tokio::select! {
        why = agent.watch(&owner) => why,
        why = status::poll(runner, at, agent) => why,
        why = checks::poll(runner, at, agent) => why,
        never = clients::watch(runner, at, agent) => match never {},
        never = checks::record_first_response(runner, at, agent) => match never {},
    };
    format!("{}: {why}", agent.label)
}

/// Logs a fault that the next check did not confirm.
fn log_transient(runner: &GroupRunner, agent: &ServiceAgent, why: &dyn std::fmt::Display) {
    let text = format!(
        "{}: {why}. A second check passed, so no action is needed unless this recurs",
        agent.label
    );
    runner.log(LogLevel::Warn, text);
}
