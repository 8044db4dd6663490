//! Stops one service, when the supervisor asks for it. The stop is retried until its timeout, and then
//! the service's processes are killed.

use super::error::MemberStopError;
use super::group::GroupRunner;
use super::hand_over::DataHandOver;
use rustix::process::Signal;
use std::time::Duration;
use systole_drivers::services::activity::ServiceActivity;
use systole_drivers::services::agent::{AgentAction, AgentStatus, ServiceAgent};
use systole_drivers::services::replica::GroupReplicas;
use systole_drivers::task::poll_until;
use systole_host::machine::processes::LeftoverGroup;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::groups::{ResourceId, ServiceStop};
use tokio::time::Instant;

/// The delays between stop attempts. The last is Heartbeat's; the first are shorter because many
/// faults are brief.
const RETRY: [Duration; 3] = [
    Duration::from_millis(100),
    Duration::from_millis(400),
    Duration::from_secs(1),
];
/// How long a failed stop is retried. No new attempt starts after this time.
const RETRY_WINDOW: Duration = Duration::from_secs(60);
/// How long to wait for a service's processes to exit after SIGTERM, and again after SIGKILL.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The polling interval while waiting for a service's processes to exit after a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl GroupRunner {
    /// Stops a service.
    ///
    /// # Errors
    /// It may still be running.
    pub(super) async fn stop_service(
        &self,
        stop: ServiceStop,
        agent: &ServiceAgent,
    ) -> Result<(), MemberStopError> {
        let index = stop.member.index;
        let _activity = self.under_way(index, agent, ServiceActivity::Stopping);
        self.report_state(index, agent, None);

        // A restart in place leaves a backup alone, and a volume's own stop thaws it.
        let may_be_frozen = stop.is_release && agent.replica.is_none();
        let _thawing = self
            .replicas()
            .filter(|_| may_be_frozen)
            .and_then(GroupReplicas::keep_thawed);
        if let Err(why) = self.try_to_stop(stop, agent).await {
            self.force(stop.resource, agent, why).await?;
        }
        self.shared.leftovers.lock().remove(&stop.resource);
        Ok(())
    }

    /// Retries the stop until its timeout. Each result, good or bad, is verified by the service's
    /// status.
    async fn try_to_stop(
        &self,
        stop: ServiceStop,
        agent: &ServiceAgent,
    ) -> Result<(), MemberStopError> {
        let limit = match agent.stop_timeout_after_failure() {
            Some(short) if stop.has_failed => short,
            _ => agent.stop_limit().await,
        };

        let begun = Instant::now();
        // One attempt may use the whole timeout, but quick failures are not retried for that long.
        let end = begun + limit;
        let last = begun + limit.min(RETRY_WINDOW);
        let mut pauses = pauses();
        let mut before = None;

        self.log(
            LogLevel::Info,
            format!("Running {}", agent.command(AgentAction::Stop)),
        );
        loop {
            let remaining = end.saturating_duration_since(Instant::now());
            let Err(why) = self.stop_and_verify(stop, agent, remaining).await else {
                return Ok(());
            };

            // If the timeout cut this attempt short, the previous error is more informative.
            let why = if Instant::now() >= end {
                before.take().unwrap_or(why)
            } else {
                why
            };
            let pause = pauses.next().unwrap_or_default();
            if Instant::now() + pause >= last {
                return Err(why);
            }
            self.log(
                LogLevel::Warn,
                format!("{}: {why}; trying again to stop it", agent.label),
            );
            before = Some(why);
            tokio::time::sleep(pause).await;
        }
    }

    /// Makes one attempt to stop a service, and judges it by the status that follows.
    async fn stop_and_verify(
        &self,
        stop: ServiceStop,
        agent: &ServiceAgent,
        limit: Duration,
    ) -> Result<(), MemberStopError> {
        let result = self.stop_once(agent, limit).await;
        let status = agent.status(&self.process_lock(agent)).await;

        let warning = match (result, status) {
            (Ok(stopped), AgentStatus::Stopped | AgentStatus::Inconclusive) => {
                self.log_output(agent, AgentAction::Stop, &stopped.output);
                return Ok(());
            }
            (Ok(_), AgentStatus::Unknown(why)) => format!(
                "stop succeeded but cannot be verified ({why}). Systole assumes that the service \
                 has stopped; check that it has"
            ),
            // The job's outcome reports the cause.
            (Err(_), AgentStatus::Stopped)
                if matches!(self.memory().hand_over, DataHandOver::Missed(_)) =>
            {
                return Ok(());
            }
            (Err(failure), AgentStatus::Inconclusive)
                if self.live_leftovers(stop.resource).is_some() =>
            {
                return Err(MemberStopError::Action(failure));
            }
            (Err(failure), AgentStatus::Stopped | AgentStatus::Inconclusive) => {
                format!("{failure}. The service is not running, so the error is ignored")
            }
            (_, AgentStatus::Absent(why)) if !stop.has_run => {
                format!("nothing to stop, because it cannot run on this node ({why})")
            }
            (Ok(_), AgentStatus::Running | AgentStatus::Degraded(_)) => {
                return Err(MemberStopError::StillRunning);
            }
            (Ok(_), AgentStatus::Partial(status) | AgentStatus::Absent(status)) => {
                return Err(MemberStopError::Unconfirmed { status });
            }
            (Err(failure), _) => return Err(MemberStopError::Action(failure)),
        };

        self.log(LogLevel::Warn, format!("{}: {warning}", agent.label));
        Ok(())
    }

    /// Returns the processes from the service's start, if any is still alive.
    fn live_leftovers(&self, resource: ResourceId) -> Option<LeftoverGroup> {
        let left = self.shared.leftovers.lock().get(&resource).cloned();
        left.filter(LeftoverGroup::is_alive)
    }

    /// Sends SIGTERM and then SIGKILL to the processes from the service's start, and checks its
    /// status again.
    async fn force(
        &self,
        resource: ResourceId,
        agent: &ServiceAgent,
        why: MemberStopError,
    ) -> Result<(), MemberStopError> {
        let Some(left) = self.live_leftovers(resource) else {
            return Err(why);
        };
        self.log(
            LogLevel::Error,
            format!(
                "{}: {why}. The service did not stop, so Systole is killing its processes",
                agent.label
            ),
        );
        let gone = || poll_until(SIGNAL_TIMEOUT, POLL_INTERVAL, || !left.is_alive());
        left.signal(Signal::TERM);
        if !gone().await {
            left.signal(Signal::KILL);
            gone().await;
        }
        // Zombies may look alive until init has reaped them.
        let end = Instant::now() + SIGNAL_TIMEOUT;
        for pause in pauses() {
            if matches!(
                agent.status(&self.process_lock(agent)).await,
                AgentStatus::Stopped | AgentStatus::Inconclusive
            ) {
                return Ok(());
            }
            if Instant::now() + pause > end {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        Err(why)
    }

    /// Writes an agent's output to the debug log.
    pub fn log_output(&self, agent: &ServiceAgent, action: AgentAction, output: &str) {
        if !output.is_empty() {
            // A mirror starts and stops even if files are missed, and prints only such problems.
            let is_mirror = agent
                .replica
                .as_ref()
                .is_some_and(|replica| replica.is_mirror());
            let level = if is_mirror {
                LogLevel::Warn
            } else {
                LogLevel::Debug
            };
            self.log(
                level,
                format!("{} {} output: {output}", agent.label, action.as_str()),
            );
        }
    }
}

fn pauses() -> impl Iterator<Item = Duration> {
    let [first, second, rest] = RETRY;
    [first, second].into_iter().chain(std::iter::repeat(rest))
}
