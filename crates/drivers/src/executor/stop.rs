//! Stops a group's members from right to left, continuing after failures. Each stop is retried
//! until its timeout, and then the service's processes are killed.

use super::error::{MemberStopError, StuckMember, stop_outcome};
use super::hand_over::DataHandOver;
use super::member::GroupMember;
use super::order::StopOrder;
use super::runner::{GroupPresence, GroupRunner};
use super::shared_services::{DiskMember, SharedServiceGuard};
use crate::agent::{AgentAction, AgentStatus, ServiceAgent};
use crate::native::mailto::{MailOccasion, MailTo};
use crate::services::ServiceActivity;
use crate::task::poll_until;
use rustix::process::Signal;
use std::time::Duration;
use systole_host::machine::processes::LeftoverGroup;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::{DecisionStage, StageKind};
use systole_sys::wait::monotonic_ns;
use systole_types::JobOutcome;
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

/// The members that a stop applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopScope {
    All,
    /// Members that run only on the active node.
    Moving,
    /// Members that run on every node.
    Warm,
    /// The addresses, and the `MailTo` that reports their removal.
    Addresses,
}

impl StopScope {
    fn has(self, member: &GroupMember) -> bool {
        match self {
            StopScope::All => true,
            StopScope::Moving => !member.is_warm(),
            StopScope::Warm => member.is_warm(),
            StopScope::Addresses => !matches!(member, GroupMember::Agent(_)),
        }
    }
}

/// Why a member is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopCause {
    /// The member has failed and will be restarted.
    Failed,
    /// All members from this index on are being stopped.
    From(usize),
}

impl GroupRunner {
    /// Stops the members in `part`, after any resources that were removed from the group.
    pub async fn stop(&self, part: StopScope, order: StopOrder) -> JobOutcome {
        let earlier = if part == StopScope::Warm {
            Ok(())
        } else {
            self.stop_removed_resources(order).await
        };
        let mut stuck = earlier.err().unwrap_or_default();
        stuck.extend(self.stop_members(part, order).await);
        self.conclude_stop(part, &stuck)
    }

    /// Stops the members in `part`, continuing after failures. Returns those that may still be
    /// running.
    pub async fn stop_members(&self, part: StopScope, order: StopOrder) -> Vec<StuckMember> {
        let mut stuck = Vec::new();
        let was_held = self.memory().presence == GroupPresence::Present;
        for (index, member) in order
            .of(&self.members)
            .into_iter()
            .filter(|(_, member)| part.has(member))
        {
            let begun_ns = monotonic_ns();
            stuck.extend(
                self.stop_member(index, member, was_held, StopCause::From(0))
                    .await
                    .err(),
            );
            if matches!(
                member,
                GroupMember::Addresses { .. } | GroupMember::Agent(_)
            ) {
                self.reached(DecisionStage::worked(
                    StageKind::Stopped,
                    member.short_name(),
                    begun_ns,
                ));
            }
        }
        stuck
    }

    /// Releases the group without stopping its services.
    pub async fn withdraw(&self) -> JobOutcome {
        // A health check may have failed only because the addresses were already gone. That must
        // not cause a restart.
        self.memory().failed = None;
        let stuck = self
            .stop_members(StopScope::Addresses, StopOrder::AddressesFirst)
            .await;
        self.conclude_stop(StopScope::Addresses, &stuck)
    }

    /// Records the result of a stop, and returns the job's outcome.
    pub fn conclude_stop(&self, part: StopScope, stuck: &[StuckMember]) -> JobOutcome {
        let mut memory = self.memory();
        if part != StopScope::Warm {
            memory.lingers = part == StopScope::Addresses;
            memory.presence = if stuck.is_empty() {
                GroupPresence::Absent
            } else {
                GroupPresence::Present
            };
        }
        if matches!(part, StopScope::All | StopScope::Warm) {
            memory.cold = stuck.is_empty();
        }
        stop_outcome(stuck)
    }

    /// Stops one member.
    ///
    /// # Errors
    /// Fails if the member may still be running.
    pub async fn stop_member(
        &self,
        index: usize,
        member: &GroupMember,
        was_held: bool,
        cause: StopCause,
    ) -> Result<(), StuckMember> {
        let result = match member {
            GroupMember::Broken { .. } => Ok(()),
            GroupMember::Mail(mail) => {
                if was_held {
                    self.send(mail, MailOccasion::Stopped);
                }
                Ok(())
            }
            GroupMember::Addresses { specs, .. } => {
                self.stop_announcing();
                self.shared
                    .network
                    .release(specs)
                    .map_err(MemberStopError::Network)
            }
            GroupMember::Agent(agent) => {
                let service_guard = self.lock_shared_service(index).await;
                self.memory().released.insert(index);
                let stopped = if self.leave_to_other_group(index, agent, cause) {
                    Ok(())
                } else {
                    self.stop_agent(index, agent).await
                };
                SharedServiceGuard::end(service_guard, false);
                stopped
            }
        };
        result.map_err(|error| StuckMember::new(member, error))
    }

    /// Leaves a shared service running if another group needs it, and returns whether it did. An
    /// exclusive disk always stops, because another node is about to use it. So does a service that
    /// depends on a stopping disk.
    fn leave_to_other_group(&self, index: usize, agent: &ServiceAgent, cause: StopCause) -> bool {
        let Some(other) = self.other_user(index) else {
            return false;
        };
        let (stays, why) = match cause {
            StopCause::Failed => (
                self.was_restarted_by_other_group(index),
                "was already restarted for group",
            ),
            StopCause::From(first) => {
                let goes = |disk: &DiskMember| {
                    disk.exclusive || disk.at < index && self.other_user(disk.at).is_none()
                };
                let below = self
                    .disks
                    .iter()
                    .filter(|disk| (first..=index).contains(&disk.at));
                (!below.into_iter().any(goes), "keeps running for group")
            }
        };
        if stays {
            self.log(
                LogLevel::Info,
                format!("{} {why} {}", agent.label, other.key),
            );
            let mut memory = self.memory();
            memory.ready &= !agent.is_warm();
            memory.failed.take_if(|failed| *failed == index);
            memory.forget(index);
        }
        stays
    }

    async fn stop_agent(&self, index: usize, agent: &ServiceAgent) -> Result<(), MemberStopError> {
        let _activity = self.under_way(index, agent, ServiceActivity::Stopping);
        self.report_state(index, agent, None);
        let result = match self.try_to_stop(index, agent).await {
            Err(why) => self.force(index, agent, why).await,
            stopped => stopped,
        };
        let result = match result {
            Err(why) if agent.ignores_failed_stops() => {
                let text = format!(
                    "{}: {why}. The service may still be running, but is treated as stopped (stop-fail ignore). \
                     Check it now, and stop it by hand if necessary",
                    agent.label
                );
                self.log(LogLevel::Crit, text);
                Ok(())
            }
            result => result,
        };
        let mut memory = self.memory();
        memory.ready &= !agent.is_warm();
        memory.failed.take_if(|failed| *failed == index);
        if result.is_ok() {
            memory.forget(index);
        }
        drop(memory);
        result
    }

    /// Retries the stop until its timeout. Each result, good or bad, is verified by the service's
    /// status.
    async fn try_to_stop(&self, index: usize, agent: &ServiceAgent) -> Result<(), MemberStopError> {
        let has_failed = self.memory().failed == Some(index);
        let limit = match agent.stop_timeout_after_failure() {
            Some(short) if has_failed => short,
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
            let Err(why) = self.stop_and_verify(index, agent, remaining).await else {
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
        index: usize,
        agent: &ServiceAgent,
        limit: Duration,
    ) -> Result<(), MemberStopError> {
        let result = self.stop_once(agent, limit).await;
        let status = agent.status(&self.process_lock).await;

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
            (Err(failure), AgentStatus::Inconclusive) if self.has_live_leftovers(index) => {
                return Err(MemberStopError::Action(failure));
            }
            (Err(failure), AgentStatus::Stopped | AgentStatus::Inconclusive) => {
                format!("{failure}. The service is not running, so the error is ignored")
            }
            (_, AgentStatus::Absent(why)) if !self.memory().has_run(index) => {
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

    /// Returns whether processes from the member's start are still alive.
    fn has_live_leftovers(&self, index: usize) -> bool {
        self.memory()
            .leftovers
            .get(&index)
            .is_some_and(LeftoverGroup::is_alive)
    }

    /// Sends SIGTERM and then SIGKILL to the processes from the service's start, and checks its
    /// status again.
    async fn force(
        &self,
        index: usize,
        agent: &ServiceAgent,
        why: MemberStopError,
    ) -> Result<(), MemberStopError> {
        let left = self.memory().leftovers.get(&index).cloned();
        let Some(left) = left.filter(LeftoverGroup::is_alive) else {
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
                agent.status(&self.process_lock).await,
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

    /// Sends a `MailTo` notification in the background.
    pub fn send(&self, mail: &MailTo, occasion: MailOccasion) {
        let shared = std::sync::Arc::clone(&self.shared);
        mail.send(occasion, move |level, text| shared.log(level, text));
    }
}

fn pauses() -> impl Iterator<Item = Duration> {
    let [first, second, rest] = RETRY;
    [first, second].into_iter().chain(std::iter::repeat(rest))
}
