//! What of a group runs here; changes nothing but the memory of it.
//! Not here: acting on it.

use super::member::Member;
use super::runner::{Knowledge, Runner};
use crate::bridge::Level;
use crate::hands::agent::State;
use crate::hands::network::kernel;
use crate::hands::watching;
use systole_core::Condition;

impl Runner {
    /// Asks every member. What does not answer counts for nothing, as with Heartbeat; only an agent that a standard binds
    /// to answer may run when it does not.
    pub async fn look(&self) -> Condition {
        let (mut running, mut stopped, mut unknown) = (0, 0, 0);
        // What is warm runs on every node: it says nothing of who holds the group.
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
                    self.note(Level::Warn, format!("{}: {why}; whether it runs is not known", member.words()));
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
            // Forgets the earlier line where its addresses are not here either: what it had may belong to another one.
            self.runs_by_earlier_line();
        }
        let condition = match condition {
            Condition::Running if self.runs_by_earlier_line() || self.lacks_more().await => Condition::Partial,
            condition => condition,
        };
        // The kernel takes its addresses away by themselves: they are there by a right that somebody had just now.
        let there = if condition == Condition::Stopped { None } else { kernel::present(&self.specs()).ok() };
        let there = there.unwrap_or_default();
        let condition = match condition {
            // One has expired while a slow service was asked, or is missing.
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

    /// What the state of its moving members does not show: a warm one has ended, or what failed still gives no good answer.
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

    /// Every member says that it does not run, or says nothing. What runs for another group is none of this one.
    pub async fn has_ended(&self) -> bool {
        for (at, member) in self.members.iter().enumerate() {
            if !self.is_idle(at, member).await {
                return false;
            }
        }
        true
    }

    pub async fn is_idle(&self, at: usize, member: &Member) -> bool {
        self.other_user(at).is_some()
            || matches!(self.state(member).await, None | Some(State::Stopped | State::Mute | State::Absent(_)))
    }

    /// `None` for what has no state.
    pub async fn state(&self, member: &Member) -> Option<State> {
        match member {
            Member::Mail(_) | Member::Broken { .. } => None,
            Member::Agent(agent) => Some(agent.status(&self.turn).await),
            // One address of several: not yet, or no longer, all of it; a start adds the rest, a stop removes it.
            Member::Addresses { specs, .. } => Some(match kernel::present(specs) {
                Err(why) => State::Halfway(why),
                Ok(there) if there.len() == specs.len() => State::Running,
                Ok(there) if !there.is_empty() => State::Halfway("not all of them are there".to_owned()),
                Ok(_) => State::Stopped,
            }),
        }
    }
}
