//! Starts a group's members from left to right, skipping those that already run. The first failure
//! rolls back the whole group.

use super::error::{MemberStartError, StuckMember, UnverifiedStart, stop_outcome};
use super::member::GroupMember;
use super::order::StopOrder;
use super::preflight::address_problem;
use super::runner::{GroupPresence, GroupRunner};
use super::shared_services::SharedServiceGuard;
use super::stop::{StopCause, StopScope};
use crate::agent::{ActionFailure, ActionOutput, AgentAction, AgentStatus, ServiceAgent};
use crate::native::mailto::MailOccasion;
use crate::services::ServiceActivity;
use crate::task::poll_until;
use std::time::Duration;
use systole_host::machine::processes::ticks_now;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::{DecisionStage, StageKind};
use systole_sys::wait::monotonic_ns;
use systole_types::JobOutcome;

/// How many times a start is retried after being killed from outside.
const KILLED_MAX: usize = 2;
/// After a failed group start, how long the local primary database stays up for the peer's replica
/// to catch up. Then the start is retried on this node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
const CATCH_UP_POLL: Duration = Duration::from_millis(50);

impl GroupRunner {
    /// Starts only the group's warm services, which run on standby nodes too.
    pub async fn warm(&self) -> JobOutcome {
        self.memory().cold = false;
        if let Err(stuck) = self.stop_failed().await {
            return stop_outcome(&[stuck]);
        }
        let mut failed = None;
        for (index, member) in self
            .members
            .iter()
            .enumerate()
            .filter(|(_, member)| member.is_warm())
        {
            if let Err(why) = self.start_member(index, member, false).await {
                failed = Some(format!("{}: {why}", member.name()));
                break;
            }
        }
        let failed = match failed {
            None => self.verify().await.err().map(|error| error.to_string()),
            failed => failed,
        };
        let Some(why) = failed else {
            self.memory().ready = true;
            return JobOutcome::Done;
        };
        let why = match self.nonlocal_bind_advice(&why) {
            Some(advice) => format!("{why}; {advice}"),
            None => why,
        };
        self.log(
            LogLevel::Error,
            format!(
                "{why}. The services of {} should run on every node (`warm=yes`), but are being stopped on this one. \
             Fix the cause, then run `systole cleanup`",
                self.key
            ),
        );
        match self.stop(StopScope::Warm, StopOrder::Reverse).await {
            JobOutcome::Stuck { why: left } => JobOutcome::Stuck {
                why: format!("{why}; stopping the started resources also failed: {left}"),
            },
            _ => JobOutcome::Failed { why },
        }
    }

    /// Starts the whole group, or restarts it from its failed member on.
    pub async fn start(&self) -> JobOutcome {
        let was_held = std::mem::replace(&mut self.memory().presence, GroupPresence::Present)
            == GroupPresence::Present;
        let restarted = match self.stop_failed().await {
            Ok(restarted) => restarted,
            Err(stuck) => return stop_outcome(&[stuck]),
        };
        if !self.has_failed_change()
            && let Err(stuck) = self.stop_removed_resources(StopOrder::Reverse).await
        {
            match stop_outcome(&stuck) {
                JobOutcome::Stuck { why } if self.has_pending_change() => self.reject_change(&why),
                outcome => return outcome,
            }
        }

        let mut changed = !was_held;
        for (index, member) in self.members.iter().enumerate() {
            if self.has_failed_change() && self.is_addition(index) {
                continue;
            }
            match self
                .start_member(index, member, changed && !restarted)
                .await
            {
                Ok(started) => changed |= started,
                Err(why) if self.serves_without(index) => {
                    self.reject_change(&format!("{}: {why}", member.name()));
                }
                Err(why) => {
                    return self
                        .roll_back(index, format!("{}: {why}", member.name()))
                        .await;
                }
            }
        }
        if let Err(error) = self.verify().await {
            if !self.serves_without(error.at) {
                return self.roll_back(error.at, error.to_string()).await;
            }
            self.reject_change(&error.to_string());
        }

        self.record_change_applied();
        self.memory().ready = self.is_warm();
        self.memory().cold = false;
        self.note_routes();
        self.start_announcing();
        JobOutcome::Done
    }

    /// Stops the failed member and those after it, for a restart. Earlier members, such as the
    /// address, stay up. Returns whether a member had failed.
    async fn stop_failed(&self) -> Result<bool, StuckMember> {
        let Some(failed) = self.memory().failed else {
            return Ok(false);
        };
        // On a standby, only the warm services (those that run on all nodes) are running and need a
        // stop.
        let held = self.is_held();
        for (index, member) in self.members.iter().enumerate().skip(failed).rev() {
            if held && self.is_left_out(index) {
                continue;
            }
            if !matches!(member, GroupMember::Mail(_)) && (held || member.is_warm()) {
                let cause = if index == failed {
                    StopCause::Failed
                } else {
                    StopCause::From(failed)
                };
                self.stop_member(index, member, true, cause).await?;
            }
        }
        Ok(true)
    }

    /// Starts one member. Returns false if it was already running.
    async fn start_member(
        &self,
        index: usize,
        member: &GroupMember,
        changed: bool,
    ) -> Result<bool, MemberStartError> {
        match member {
            GroupMember::Broken { why, .. } => Err(why.clone().into()),
            GroupMember::Addresses { specs, .. } => {
                let taken =
                    self.shared.network.take(specs).await.map_err(
                        |error| match address_problem(specs) {
                            Some(cause) => MemberStartError::Ipv6(cause),
                            None => MemberStartError::Network(error),
                        },
                    )?;
                if let Some(why) = taken.unannounced {
                    self.log(LogLevel::Warn, why.to_string());
                }
                for (mark, at_ns) in [
                    (StageKind::AddressUp, taken.up_ns),
                    (StageKind::Announced, taken.announced_ns),
                ] {
                    self.reached(DecisionStage {
                        mark,
                        of: Some(member.short_name()),
                        at_ns,
                        took_ns: None,
                    });
                }
                Ok(!taken.already_present)
            }
            GroupMember::Mail(mail) => {
                if changed {
                    self.send(mail, MailOccasion::Started);
                }
                Ok(false)
            }
            // This service already runs on the standby (warm) and was monitored until this job
            // began, so skip its start. If it has died since, monitoring will notice.
            GroupMember::Agent(agent) if agent.is_warm() && self.memory().ready => Ok(false),
            GroupMember::Agent(agent) => {
                let service_guard = self.lock_shared_service(index).await;
                self.memory().released.remove(&index);
                self.learn_of_others(index);
                let started = self.start_agent(index, agent).await;
                SharedServiceGuard::end(service_guard, matches!(started, Ok(true)));
                started
            }
        }
    }

    async fn start_agent(
        &self,
        index: usize,
        agent: &ServiceAgent,
    ) -> Result<bool, MemberStartError> {
        let begun_ns = monotonic_ns();
        let _activity = self.under_way(index, agent, ServiceActivity::Starting);
        match agent.status(&self.process_lock).await {
            AgentStatus::Running | AgentStatus::Degraded(_) => {
                self.adopt_containers(agent).await;
                return Ok(false);
            }
            AgentStatus::Absent(status) => return Err(MemberStartError::AgentAbsent { status }),
            // The status is unclear, so start the service anyway: a start is idempotent, and
            // reports the cause of a real fault.
            AgentStatus::Unknown(why) | AgentStatus::Partial(why) => {
                self.log(LogLevel::Warn, format!("{}: {why}", agent.label))
            }
            // Do not start a service twice just because its status is inconclusive.
            AgentStatus::Inconclusive if self.memory().up.contains(&index) => return Ok(false),
            AgentStatus::Stopped | AgentStatus::Inconclusive => {}
        }
        self.log(
            LogLevel::Info,
            format!("Running {}", agent.command(AgentAction::Start)),
        );
        self.memory().started.insert(index);
        self.memory().up.remove(&index);
        self.memory().reported_running.remove(&index);
        let first_tick = ticks_now();
        let mut started = self.start_with_retries(agent).await?;
        if agent.exited_after_start(&self.process_lock).await {
            self.log(
                LogLevel::Warn,
                format!(
                    "{}: {}. Starting it once more",
                    agent.label,
                    MemberStartError::Exited
                ),
            );
            // Stop first: if systemd runs the script, the unit is still active and a start would do
            // nothing.
            let _ = agent
                .stop(agent.stop_limit().await, &self.process_lock)
                .await;
            started = self.start_with_retries(agent).await?;
            if agent.exited_after_start(&self.process_lock).await {
                return Err(MemberStartError::Exited);
            }
        }
        self.reached(DecisionStage::worked(
            StageKind::Started,
            agent.label.clone(),
            begun_ns,
        ));
        self.log_output(agent, AgentAction::Start, &started.output);
        self.memory().up.insert(index);
        self.memory()
            .start_ticks
            .insert(index, first_tick..=ticks_now());
        if let Some(left) = started.leftover {
            self.memory().leftovers.insert(index, left);
        }
        Ok(true)
    }

    /// Runs the start action, and retries if it is killed from outside.
    async fn start_with_retries(
        &self,
        agent: &ServiceAgent,
    ) -> Result<ActionOutput, MemberStartError> {
        let mut started = agent.start(&self.process_lock).await;
        for _ in 0..KILLED_MAX {
            let Err(failure @ ActionFailure { killed: true, .. }) = &started else {
                break;
            };
            self.log(
                LogLevel::Warn,
                format!(
                    "{}: {failure}. The start was killed by another process, so Systole is trying again",
                    agent.label
                ),
            );
            started = agent.start(&self.process_lock).await;
        }
        match started {
            Ok(started) => Ok(started),
            // The start may have failed because something else started the service meanwhile.
            Err(failure) if self.is_confirmed_running(agent).await => {
                self.log(
                    LogLevel::Warn,
                    format!(
                        "{}: {failure}. The service is running nevertheless, so the error is ignored",
                        agent.label
                    ),
                );
                Ok(ActionOutput::default())
            }
            Err(failure) => Err(failure.into()),
        }
    }

    async fn is_confirmed_running(&self, agent: &ServiceAgent) -> bool {
        match agent.status(&self.process_lock).await {
            AgentStatus::Running => true,
            // A degraded replica is only assumed to run, because its driver does not answer.
            AgentStatus::Degraded(_) => agent.replica.is_none(),
            _ => false,
        }
    }

    /// Verifies each started service by its status. A mismatch is a failure only for OCF agents,
    /// because scripts may be slow to write a pid file or may lack `status`.
    async fn verify(&self) -> Result<(), UnverifiedStart> {
        let started = self.memory().started.clone();
        for (index, member) in self.members.iter().enumerate() {
            let GroupMember::Agent(agent) = member else {
                continue;
            };
            if !started.contains(&index)
                || !agent.has_usable_status()
                || agent.proves_its_start()
                || agent.is_warm() && self.memory().ready
            {
                continue;
            }
            let error = match agent.status(&self.process_lock).await {
                AgentStatus::Running | AgentStatus::Degraded(_) => {
                    // If `status` is the only health check, this is its first success.
                    if agent.interval().await.is_some() {
                        self.reached(DecisionStage::answered(agent.label.clone()));
                    }
                    continue;
                }
                AgentStatus::Stopped | AgentStatus::Inconclusive => MemberStartError::NotRunning,
                AgentStatus::Absent(status)
                | AgentStatus::Unknown(status)
                | AgentStatus::Partial(status) => MemberStartError::Unconfirmed { status },
            };
            let unverified = UnverifiedStart {
                at: index,
                member: agent.label.clone(),
                error,
            };
            if agent.status_is_exact() {
                return Err(unverified);
            }
            self.log(LogLevel::Warn, unverified.to_string());
        }
        Ok(())
    }

    /// Waits for the peer's replica to catch up before a failed start is rolled back. If the local
    /// primary stopped with writes that the replica lacks, the group could not move back to the
    /// peer.
    async fn let_peer_catch_up(&self, failed: usize, why: &str) {
        let is_needed = || {
            (0..failed)
                .filter_map(|index| self.agent(index)?.replica.as_ref())
                .any(|replica| replica.is_needed_by_peer())
        };
        if is_needed() {
            self.log(
                LogLevel::Warn,
                format!(
                    "{why}. Before stopping {} on this node, Systole waits up to 60 s for \
                 the peer's replica to catch up",
                    self.key
                ),
            );
            poll_until(CATCH_UP_TIMEOUT, CATCH_UP_POLL, || !is_needed()).await;
        }
    }

    /// Rolls back a failed start. Stops the started members, the failed one, which may be partly
    /// up, and any later member that is running.
    async fn roll_back(&self, failed: usize, why: String) -> JobOutcome {
        self.let_peer_catch_up(failed, &why).await;
        self.log(
            LogLevel::Error,
            format!(
                "{why}. The group {} cannot start on this node, so its resources are being stopped again. Fix the \
             cause, then run `systole cleanup`",
                self.key
            ),
        );
        let mut stuck = Vec::new();
        for (index, member) in self.members.iter().enumerate().rev() {
            // A service that ran before the setup has visitors at the node's own address.
            let is_unmanaged = self.memory().unmanaged.is_some();
            if is_unmanaged
                && self.agent(index).is_some()
                && !self.memory().started.contains(&index)
            {
                continue;
            }
            // A member that we started may be running even if its status does not show it.
            if index > failed
                && !self.memory().started.contains(&index)
                && self.is_idle(index, member).await
            {
                continue;
            }
            stuck.extend(
                self.stop_member(index, member, true, StopCause::From(0))
                    .await
                    .err(),
            );
        }
        match self.conclude_stop(StopScope::All, &stuck) {
            JobOutcome::Stuck { why: left } => JobOutcome::Stuck {
                why: format!("{why}; stopping the started resources also failed: {left}"),
            },
            _ => JobOutcome::Failed { why },
        }
    }
}
