//! The checks by which this node finds out whether it could run each group.

use super::Occasion;
use crate::Observer;
use crate::group::ObservedGroup;
use crate::rounds::HEALTHY_ROUNDS;
use crate::state::findings::{CheckOutcome, CheckResult, CheckedPart};
use crate::state::schedule::{
    CheckId, CheckRun, CheckState, CheckSubject, GroupRole, PreflightState,
};
use systole_protocol::{FindingKey, FindingKind};
use systole_types::readiness::SafeguardHealth;
use systole_types::{GroupId, Moment};

/// The parts of the preflight check that are due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PreflightPlan {
    pub role: GroupRole,
    /// The check of the addresses, and the scope of the other quick checks.
    pub quick: Option<StandbyScope>,
    /// The tests of the services' configuration.
    pub services: bool,
}

/// What to look for that must not be on a standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StandbyScope {
    Nothing,
    Listeners,
    ServicesAndListeners,
}

/// Returns the keys of the findings that only a standby of the group with this key can have.
pub fn standby_subjects(key: &str) -> [FindingKey; 2] {
    [
        FindingKind::StrayService.of(key),
        FindingKind::OccupiedPort.of(key),
    ]
}

impl Observer {
    pub(super) fn plan_preflight(
        &mut self,
        id: GroupId,
        state: &mut PreflightState,
        subject: &CheckSubject,
        occasion: Occasion,
    ) -> Option<PreflightPlan> {
        let role = subject.role?;
        if role == GroupRole::Excluded {
            self.mark_checked(CheckedPart::Group(id));
            return None;
        }

        let is_checked = self.has_checked(CheckedPart::Group(id));
        let group = &mut self.groups.get_mut(&id)?.state;
        state.is_outdated |= role == GroupRole::Standby && std::mem::take(&mut group.was_stopped);
        // The claim does not show the jobs that inspect and apply an edit. Before their end a check
        // knows nothing of the services, and would resolve findings that are still true.
        let is_changing = group.is_edited && !is_checked && group.job.is_some();
        if is_changing || occasion == Occasion::Early && state.services.is_some() {
            return None;
        }

        let group = self.groups.get(&id)?;
        let quick = self.quick_scope(group, state, role);
        let services = std::mem::take(&mut state.has_changed_file)
            || subject.activity.has_changed_project
            || self.are_services_due(group, state, role, is_checked);
        (quick.is_some() || services).then_some(PreflightPlan {
            role,
            quick,
            services,
        })
    }

    /// Returns `None` if the quick checks are not due.
    fn quick_scope(
        &self,
        group: &ObservedGroup,
        state: &PreflightState,
        role: GroupRole,
    ) -> Option<StandbyScope> {
        // Respect a long `monitor=` interval on the standby too: the service's `status` action
        // may be expensive.
        let period = group
            .traits
            .monitor_period
            .max(self.round_length() * HEALTHY_ROUNDS);
        if let Some(run) = state.quick
            && run.health == SafeguardHealth::Healthy
            && self.now.since(run.at) < period
        {
            return None;
        }

        let has_fault = self
            .findings
            .failing
            .contains_any(&standby_subjects(&group.key));
        Some(match role {
            GroupRole::Standby | GroupRole::Maintained if has_fault => {
                StandbyScope::ServicesAndListeners
            }
            // The inspection has just found the services stopped.
            GroupRole::Standby if state.services.is_none() => StandbyScope::Listeners,
            GroupRole::Standby => StandbyScope::ServicesAndListeners,
            GroupRole::Active | GroupRole::Maintained | GroupRole::Excluded => {
                StandbyScope::Nothing
            }
        })
    }

    fn are_services_due(
        &self,
        group: &ObservedGroup,
        state: &PreflightState,
        role: GroupRole,
        is_checked: bool,
    ) -> bool {
        let Some(run) = state.services else {
            return true;
        };

        let periods = &self.settings.periods;
        let is_suspected = self
            .findings
            .failing
            .contains_any(&group.traits.service_subjects);
        let period = match run.health {
            _ if state.is_outdated => periods.preflight_confirm,
            // The check before a switchover may have failed since.
            SafeguardHealth::Healthy if is_suspected => periods.preflight_retry,
            SafeguardHealth::Healthy => periods.preflight,
            // The message describes the previous role.
            SafeguardHealth::Failed if run.role != role => return true,
            SafeguardHealth::Unknown if !is_checked => periods.preflight_confirm,
            SafeguardHealth::Failed | SafeguardHealth::Unknown => periods.preflight_retry,
        };
        self.now.since(run.at) >= period
    }

    /// Records the quick checks that were made in this role.
    pub fn record_quick_checks(
        &mut self,
        id: CheckId,
        role: GroupRole,
        mut results: Vec<CheckResult>,
    ) {
        let (true, Some(group)) = (self.is_wanted(id), self.groups.get(&id.group)) else {
            return;
        };
        let of_standby = standby_subjects(&group.key);
        match role {
            GroupRole::Active => results.extend(of_standby.clone().map(CheckResult::passed)),
            // An operator may run the services here.
            GroupRole::Maintained => results
                .retain(|it| it.outcome == CheckOutcome::Passed || !of_standby.contains(&it.about)),
            GroupRole::Standby | GroupRole::Excluded => {}
        }

        let mut health = self.record_checks(Some(id.group), results);
        if health == SafeguardHealth::Healthy && self.findings.failing.contains_any(&of_standby) {
            health = SafeguardHealth::Failed;
        }
        if let Some(CheckState::Preflight(state)) = self.schedule.state(id) {
            state.quick = Some(CheckRun {
                at: self.now,
                role,
                health,
            });
        }
        self.conclude_preflight(id);
    }

    /// Records the tests of the services. `lacks_comparison` says that a Compose project had no active node to
    /// be compared with.
    pub fn record_service_checks(
        &mut self,
        id: CheckId,
        role: GroupRole,
        results: Vec<CheckResult>,
        lacks_comparison: bool,
    ) {
        if !self.is_wanted(id) {
            return;
        }

        let health = self.record_checks(Some(id.group), results);
        if let Some(CheckState::Preflight(state)) = self.schedule.state(id) {
            state.services = Some(CheckRun {
                at: self.now,
                role,
                health,
            });
            state.lacks_comparison = lacks_comparison && role == GroupRole::Standby;
            state.is_outdated &= health == SafeguardHealth::Unknown;
        }
        self.conclude_preflight(id);
    }

    fn conclude_preflight(&mut self, id: CheckId) {
        if let Some(CheckState::Preflight(state)) = self.schedule.state(id)
            && !state.lacks_comparison
            && is_confirmed(state.quick)
            && is_confirmed(state.services)
        {
            self.mark_checked(CheckedPart::Group(id.group));
        }
    }

    /// Returns the time of the oldest quick check, or `None` if this node is not a standby.
    pub(crate) fn standby_checked_at(&self) -> Option<Moment> {
        let mut times = Vec::new();
        for check in self.schedule.checks.values() {
            if let (CheckState::Preflight(state), Some(GroupRole::Standby)) =
                (&check.state, check.subject.role)
            {
                times.extend(state.quick.map(|run| run.at));
            }
        }
        times.into_iter().min()
    }
}

fn is_confirmed(run: Option<CheckRun>) -> bool {
    run.is_some_and(|run| run.health != SafeguardHealth::Unknown)
}
