//! Finds out which members of a group are running on this node, without starting or stopping any.

use super::member::GroupMember;
use super::runner::{GroupPresence, GroupRunner};
use crate::agent::AgentStatus;
use crate::monitor;
use crate::network::kernel;
use systole_protocol::bridge::LogLevel;
use systole_types::GroupCondition;

impl GroupRunner {
    /// Queries every member. As in Heartbeat, a script whose status fails is ignored. An OCF agent
    /// whose monitor fails is treated as possibly running.
    pub async fn inspect(&self) -> GroupCondition {
        if self.is_unmanaged().await {
            self.runs_previous_definition();
            self.memory().presence = GroupPresence::Absent;
            return GroupCondition::Unmanaged;
        }
        self.finish_adoption();

        let condition = self.query_members().await;
        if condition == GroupCondition::Stopped {
            // Forget the group's definition from before a configuration change if its old addresses
            // are absent too, because its old services may now belong to another group.
            self.runs_previous_definition();
            self.memory().presence = GroupPresence::Absent;
            return condition;
        }

        let needs_restart =
            || self.runs_previous_definition() && !self.memory().probation.is_contained;
        let is_healthy = condition == GroupCondition::Running
            && !needs_restart()
            && !self.has_unhealthy_service().await;
        // An address may have expired during a slow status call.
        let present = kernel::present(&self.specs()).unwrap_or_else(|error| {
            self.log(LogLevel::Warn, error.to_string());
            Vec::new()
        });
        let required = self.required_addresses(&self.specs());
        let is_complete = is_healthy && required.iter().all(|spec| present.contains(spec));

        // An expiring address that is still present shows that this node held its lease until
        // recently.
        let lasting = present
            .first()
            .and_then(|_| kernel::snapshot().ok()?.lasting_s(&present))
            .or_else(|| self.shared.adoption_deadline.lock().seconds_left(self.id));

        if is_complete || lasting.is_some() {
            self.shared.network.addresses.lock().adopt(&present);
            self.note_routes();
            let announces = self.announces();
            self.memory().adopted = !announces;
        }
        if is_complete {
            self.agents().for_each(|(_, agent)| agent.assume_primary());
        }
        self.memory().presence = GroupPresence::Present;
        self.save_probation();

        match lasting {
            for_s if is_complete && self.has_pending_change() => GroupCondition::Changed { for_s },
            Some(for_s) if is_complete => GroupCondition::Lasts { for_s },
            Some(for_s) => GroupCondition::LastsInPart { for_s },
            None if is_complete => GroupCondition::Running,
            None => GroupCondition::Partial,
        }
    }

    /// Returns `Running`, `Stopped` or `Partial`, by the status of the members alone.
    async fn query_members(&self) -> GroupCondition {
        let mut running = 0;
        let mut stopped = 0;
        let mut unknown = 0;

        // Warm services run on every node, so they do not show which node is active.
        for (index, member) in self
            .members
            .iter()
            .enumerate()
            .filter(|(_, member)| !member.is_warm())
        {
            match self.state(member).await {
                // The group is whole without a new service, unless that may be all that runs.
                Some(AgentStatus::Stopped) if self.is_left_out(index) => {}
                Some(AgentStatus::Unknown(_) | AgentStatus::Partial(_))
                    if self.is_left_out(index) && running > 0 => {}
                // Only new addresses are missing, so the earlier ones tell where the group runs.
                Some(AgentStatus::Stopped | AgentStatus::Partial(_))
                    if self.agent(index).is_none() && self.serves_without(index) =>
                {
                    running += usize::from(self.was_left_here(&self.specs()));
                }
                None | Some(AgentStatus::Absent(_) | AgentStatus::Inconclusive) => {}
                Some(AgentStatus::Running | AgentStatus::Degraded(_))
                    if self.runs_for_other_group(index) => {}
                Some(AgentStatus::Running | AgentStatus::Degraded(_)) => {
                    running += 1;
                    self.memory().record_running(index);
                }
                Some(AgentStatus::Stopped) => stopped += 1,
                Some(AgentStatus::Unknown(why)) if !member.is_exact() => {
                    self.log(
                        LogLevel::Warn,
                        format!(
                            "{}: {why}. Systole cannot tell whether it is running; check the service on this node",
                            member.name()
                        ),
                    );
                }
                Some(AgentStatus::Unknown(why) | AgentStatus::Partial(why)) => {
                    self.log(LogLevel::Warn, format!("{}: {why}", member.name()));
                    unknown += 1;
                }
            }
        }

        match (running, stopped, unknown) {
            (0, 0, 0) if self.memory().presence == GroupPresence::Present => {
                GroupCondition::Running
            }
            (0, _, 0) => GroupCondition::Stopped,
            (_, 0, 0) => GroupCondition::Running,
            _ => GroupCondition::Partial,
        }
    }

    /// Whether a warm service (one that runs on all nodes) has stopped, or a service that failed
    /// earlier still fails its health check.
    async fn has_unhealthy_service(&self) -> bool {
        for (index, member) in self.members.iter().enumerate() {
            if member.is_warm()
                && !self.is_left_out(index)
                && matches!(self.state(member).await, Some(AgentStatus::Stopped))
            {
                return true;
            }
        }
        let failed = self.memory().failed;
        let Some((index, agent)) = failed.and_then(|index| Some((index, self.agent(index)?)))
        else {
            return false;
        };
        let Some((check, counts)) = self.health_check(index, agent).await else {
            return false;
        };
        counts
            && monitor::run_check(&check, agent.check_timing().deadline, &self.process_lock)
                .await
                .is_some()
    }

    /// Whether no member reports running, apart from services that another group uses.
    pub async fn has_ended(&self) -> bool {
        for (index, member) in self.members.iter().enumerate() {
            if !self.is_idle(index, member).await {
                return false;
            }
        }
        true
    }

    /// Whether a member does not report running, or runs for another group.
    pub async fn is_idle(&self, index: usize, member: &GroupMember) -> bool {
        self.other_user(index).is_some()
            || matches!(
                self.state(member).await,
                None | Some(
                    AgentStatus::Stopped | AgentStatus::Inconclusive | AgentStatus::Absent(_)
                )
            )
    }

    /// Returns a member's state, or `None` if it is stateless.
    pub async fn state(&self, member: &GroupMember) -> Option<AgentStatus> {
        match member {
            GroupMember::Mail(_) | GroupMember::Broken { .. } => None,
            GroupMember::Agent(agent) => Some(agent.status(&self.process_lock).await),
            // If only some addresses are present, a start adds the rest and a stop removes them.
            GroupMember::Addresses { specs, .. } => Some(match kernel::present(specs) {
                Err(error) => AgentStatus::Partial(error.to_string()),
                Ok(present) if present.len() == specs.len() => AgentStatus::Running,
                Ok(present) if !present.is_empty() => {
                    AgentStatus::Partial("only some of the addresses are present".to_owned())
                }
                Ok(_) => AgentStatus::Stopped,
            }),
        }
    }
}
