//! Chooses the members that are stopped before a failed one starts again. A needless restart interrupts
//! a healthy service, which may be unable to start again.

use crate::groups::action::AgentStatus;
use crate::groups::state::{Group, Member, Service, ServiceRole};
use systole_config::Coupling;

/// How far the restart of a member reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RestartReach {
    /// Like `Dependants`, but the failed unit is only started. systemd has cleaned up after its exit,
    /// and a stop would also end its socket and its healthy workers.
    ExitedUnit,
    /// The failed member, the first that needs it, and all after that.
    Dependants,
    AllLater,
}

impl RestartReach {
    /// Returns `None` if the reach depends on the status of the failed service.
    pub fn after_failure(group: &Group, failed: usize) -> Option<RestartReach> {
        match group.members.get(failed).and_then(Member::service) {
            Some(service) if service.coupling == Coupling::Server => {
                (service.role == ServiceRole::Database).then_some(RestartReach::Dependants)
            }
            _ => Some(RestartReach::AllLater),
        }
    }

    /// Judges the status of a failed server. If it has only failed a health check, the cause may be a
    /// backend that comes later.
    pub fn after_status(service: &Service, status: &AgentStatus) -> RestartReach {
        let has_check = service.role != ServiceRole::Other;
        // A start skips a warm service unless a stop has preceded it.
        let needs_stop = !service.is_unit || service.is_warm;
        match status {
            AgentStatus::Stopped if !needs_stop => RestartReach::ExitedUnit,
            AgentStatus::Degraded(_) if !needs_stop && !has_check => RestartReach::ExitedUnit,
            AgentStatus::Stopped | AgentStatus::Partial(_) => RestartReach::Dependants,
            _ if has_check => RestartReach::AllLater,
            _ => RestartReach::Dependants,
        }
    }

    /// Returns the indexes of the members to stop, from right to left.
    pub fn members(self, group: &Group, failed: usize) -> Vec<usize> {
        let mut is_spared = self != RestartReach::AllLater;
        let mut indexes = Vec::new();
        for (index, member) in group.members.iter().enumerate().skip(failed) {
            if let Some(service) = member.service() {
                is_spared &= !service.coupling.restarts_with(Coupling::Server);
            }
            let runs_here = if group.is_held() {
                !group.is_left_out(index)
            } else {
                member.is_warm()
            };
            let needs_own_stop = index == failed && self != RestartReach::ExitedUnit;
            if runs_here && (needs_own_stop || !is_spared) {
                indexes.push(index);
            }
        }
        indexes.reverse();
        indexes
    }
}
