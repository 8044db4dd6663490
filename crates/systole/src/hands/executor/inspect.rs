//! Finds out which members of a group are running on this node, without starting or stopping any.

use super::member::Member;
use super::runner::{Knowledge, Runner};
use crate::bridge::Level;
use crate::hands::agent::State;
use crate::hands::network::kernel;
use crate::hands::watching;
use systole_core::Condition;

impl Runner {
    /// Queries every member. As in Heartbeat, a script whose status fails is ignored. An OCF agent whose monitor fails
    /// is treated as possibly running.
    pub async fn look(&self) -> Condition {
        let (mut running, mut stopped, mut unknown) = (0, 0, 0);
        // Warm services run on every node, so they do not show which node is active.
        for (at, member) in self.members.iter().enumerate().filter(|(_, member)| !member.is_warm()) {
            match self.state(member).await {
                None | Some(State::Absent(_) | State::Mute) => {}
                Some(State::Running | State::Degraded(_)) if self.is_explained(at) => {}
                Some(State::Running | State::Degraded(_)) => {
                    running += 1;
                    self.memory().says(at);
                }
                Some(State::Stopped) => stopped += 1,
                Some(State::Unknown(why)) if !member.is_exact() => {
                    self.note(Level::Warn, format!("{}: {why}; cannot tell whether it is running", member.words()));
                }
                Some(State::Unknown(why) | State::Halfway(why)) => {
                    self.note(Level::Warn, format!("{}: {why}", member.words()));
                    unknown += 1;
                }
            }
        }
        let condition = match (running, stopped, unknown) {
            (0, 0, 0) if self.memory().knowledge == Knowledge::Something => Condition::Running,
            (0, _, 0) => Condition::Stopped,
            (_, 0, 0) => Condition::Running,
            _ => Condition::Partial,
        };
        if condition == Condition::Stopped {
            // Forget the previous definition if its addresses are absent too: its services may belong to another group.
            self.runs_by_earlier_line();
        }
        let condition = match condition {
            Condition::Running if self.runs_by_earlier_line() || self.lacks_more().await => Condition::Partial,
            condition => condition,
        };
        // An expiring address that is still present shows that this node held its lease until recently.
        let there = if condition == Condition::Stopped { None } else { kernel::present(&self.specs()).ok() };
        let there = there.unwrap_or_default();
        let condition = match condition {
            // An address is missing, or expired during a slow status call.
            Condition::Running if there.len() < self.specs().len() => Condition::Partial,
            condition => condition,
        };
        let lasting = there.first().and_then(|_| kernel::snapshot().ok()?.lasting_s(&there));
        let condition = match (condition, lasting) {
            (Condition::Running, Some(for_s)) => Condition::Lasts { for_s },
            (Condition::Partial, Some(for_s)) => Condition::LastsInPart { for_s },
            (condition, _) => condition,
        };
        if !matches!(condition, Condition::Stopped | Condition::Partial) {
            self.shared.network.addresses.lock().adopt(&there);
            self.note_routes();
            let announces = self.announces();
            self.memory().adopted = !announces;
        }
        let nothing = condition == Condition::Stopped;
        self.memory().knowledge = if nothing { Knowledge::Nothing } else { Knowledge::Something };
        condition
    }

    /// Whether a warm service has stopped, or the failed service still fails its health check.
    async fn lacks_more(&self) -> bool {
        for member in self.members.iter().filter(|member| member.is_warm()) {
            if matches!(self.state(member).await, Some(State::Stopped)) {
                return true;
            }
        }
        let failed = self.memory().failed;
        let Some((at, agent)) = failed.and_then(|at| Some((at, self.agent(at)?))) else { return false };
        let Some((question, counts)) = self.question(agent).await else { return false };
        let known = counts || self.memory().answered.contains(&at);
        known && watching::ask(&question, agent.patience().deadline, &self.turn).await.is_some()
    }

    /// Whether no member reports running, apart from services that another group uses.
    pub async fn has_ended(&self) -> bool {
        for (at, member) in self.members.iter().enumerate() {
            if !self.is_idle(at, member).await {
                return false;
            }
        }
        true
    }

    /// Whether a member does not report running, or runs for another group.
    pub async fn is_idle(&self, at: usize, member: &Member) -> bool {
        self.other_user(at).is_some()
            || matches!(self.state(member).await, None | Some(State::Stopped | State::Mute | State::Absent(_)))
    }

    /// Returns a member's state, or `None` if it is stateless.
    pub async fn state(&self, member: &Member) -> Option<State> {
        match member {
            Member::Mail(_) | Member::Broken { .. } => None,
            Member::Agent(agent) => Some(agent.status(&self.turn).await),
            // If only some addresses are present, a start adds the rest and a stop removes them.
            Member::Addresses { specs, .. } => Some(match kernel::present(specs) {
                Err(error) => State::Halfway(error.to_string()),
                Ok(there) if there.len() == specs.len() => State::Running,
                Ok(there) if !there.is_empty() => State::Halfway("only some of the addresses are present".to_owned()),
                Ok(_) => State::Stopped,
            }),
        }
    }
}
