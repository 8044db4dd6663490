//! Starts one member of a group, when the supervisor asks for it.

use super::error::MemberStartError;
use super::group::GroupRunner;
use super::member::name_of_addresses;
use super::monitor::packages;
use super::preflight::address_problem;
use std::time::Duration;
use systole_config::AddressSpec;
use systole_drivers::services::agent::{ActionOutput, AgentAction, AgentStatus, ServiceAgent};
use systole_drivers::task::poll_until;
use systole_host::machine::processes::ticks_now;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::{DecisionStage, StageKind};
use systole_supervisor::attempts::{NextAttempt, StartAttempts, StartFault};
use systole_supervisor::groups::ResourceId;

const CATCH_UP_POLL: Duration = Duration::from_millis(50);

impl GroupRunner {
    /// Adds and announces addresses. Returns false if all were present.
    pub(super) async fn add_addresses(
        &self,
        specs: &[AddressSpec],
    ) -> Result<bool, MemberStartError> {
        let taken = match self.shared.network.take(specs).await {
            Ok(taken) => taken,
            Err(error) => {
                return Err(match address_problem(specs) {
                    Some(cause) => MemberStartError::Ipv6(cause),
                    None => MemberStartError::Network(error),
                });
            }
        };

        if let Some(why) = taken.unannounced {
            self.log(LogLevel::Warn, why.to_string());
        }
        for (mark, at_ns) in [
            (StageKind::AddressUp, taken.up_ns),
            (StageKind::Announced, taken.announced_ns),
        ] {
            self.reached(DecisionStage {
                mark,
                of: Some(name_of_addresses(specs)),
                at_ns,
                took_ns: None,
            });
        }
        Ok(!taken.already_present)
    }

    /// Starts a service. The timeline counts from `begun_ns`, when its status was first asked for.
    pub(super) async fn start_service(
        &self,
        index: usize,
        agent: &ServiceAgent,
        resource: ResourceId,
        begun_ns: u64,
    ) -> Result<(), MemberStartError> {
        self.log(
            LogLevel::Info,
            format!("Running {}", agent.command(AgentAction::Start)),
        );
        let first_tick = ticks_now();
        let started = self.start_with_retries(agent).await;
        if let Err(error) = &started {
            self.report_upgrade(agent, error).await;
        }
        let started = started?;

        self.reached(DecisionStage::worked(
            StageKind::Started,
            agent.label.clone(),
            begun_ns,
        ));
        self.log_output(agent, AgentAction::Start, &started.output);
        self.history
            .lock()
            .start_ticks
            .insert(index, first_tick..=ticks_now());
        if let Some(left) = started.leftover {
            self.shared.leftovers.lock().insert(resource, left);
        }
        Ok(())
    }

    /// Tells the core if a replica's start has failed during a package upgrade, so that it does not
    /// ban this node. A database driver refuses to start then, and the package's scripts stop its server.
    async fn report_upgrade(&self, agent: &ServiceAgent, error: &MemberStartError) {
        if agent.replica.is_some() && packages::is_upgrading().await {
            let why = format!("during a package upgrade, {}: {error}", agent.label);
            self.shared.stopped(self.id, &why);
        }
    }

    /// Runs the start action until it works, or [`StartAttempts`] gives up.
    async fn start_with_retries(
        &self,
        agent: &ServiceAgent,
    ) -> Result<ActionOutput, MemberStartError> {
        let lock = &self.process_lock(agent);
        let warn = |text| self.log(LogLevel::Warn, format!("{}: {text}", agent.label));
        let mut attempts = StartAttempts::default();
        loop {
            let (fault, error) = match agent.start(lock).await {
                Ok(_) if agent.exited_after_start(lock).await => {
                    (StartFault::Exited, MemberStartError::Exited)
                }
                Ok(started) => return Ok(started),
                Err(failure) if failure.killed => (StartFault::Killed, failure.into()),
                Err(failure) => (StartFault::Refused, failure.into()),
            };

            match attempts.failed(fault) {
                NextAttempt::Start => warn(format!(
                    "{error}. The start was killed by another process, so Systole is trying again"
                )),
                NextAttempt::StopAndStart => {
                    warn(format!("{error}. Starting it once more"));
                    // The next start reports what a failed stop has left wrong.
                    let _ = agent.stop(agent.stop_limit().await, lock).await;
                }
                NextAttempt::GiveUp => {
                    // The start may have failed because something else started the service meanwhile.
                    if fault == StartFault::Exited || !self.is_confirmed_running(agent).await {
                        return Err(error);
                    }
                    warn(format!(
                        "{error}. The service is running nevertheless, so the error is ignored"
                    ));
                    return Ok(ActionOutput::default());
                }
            }
        }
    }

    async fn is_confirmed_running(&self, agent: &ServiceAgent) -> bool {
        match agent.status(&self.process_lock(agent)).await {
            AgentStatus::Running => true,
            // A degraded replica is only assumed to run, because its driver does not answer.
            AgentStatus::Degraded(_) => agent.replica.is_none(),
            _ => false,
        }
    }

    /// Returns the status of a started service, or `None` if asking for it would show nothing.
    pub(super) async fn verify_start(&self, agent: &ServiceAgent) -> Option<AgentStatus> {
        if !agent.has_usable_status() || agent.proves_its_start() {
            return None;
        }

        let status = agent.status(&self.process_lock(agent)).await;
        // If `status` is the only health check, this is its first success.
        if matches!(status, AgentStatus::Running | AgentStatus::Degraded(_))
            && agent.interval().await.is_some()
        {
            self.reached(DecisionStage::answered(agent.label.clone()));
        }
        Some(status)
    }

    /// Waits until the peer's replicas no longer need the primaries before the member `failed`.
    pub(super) async fn let_peer_catch_up(&self, failed: usize, why: &str, limit: Duration) {
        let is_needed = || {
            (0..failed)
                .filter_map(|index| self.agent(index)?.replica.as_ref())
                .any(|replica| replica.is_needed_by_peer())
        };
        if !is_needed() {
            return;
        }

        let text = format!(
            "{why}. Before stopping {} on this node, Systole waits up to {} s for the peer's replica \
             to catch up",
            self.key,
            limit.as_secs()
        );
        self.log(LogLevel::Warn, text);
        poll_until(limit, CATCH_UP_POLL, || !is_needed()).await;
    }
}
