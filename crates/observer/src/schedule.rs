//! Decides which periodic checks apply to each group and when they are due, and limits how many run at once.
//! Each submodule judges the results of one check.

mod comparison;
mod names;
pub mod preflight;
pub mod requests;
pub mod waiting;

pub use crate::state::schedule::{CheckId, CheckPeriods, GroupActivity, GroupRole};

use crate::Observer;
use crate::rounds::{is_maintained, steady_service};
use crate::state::findings::{CheckResult, CheckedPart};
use crate::state::schedule::{
    CheckKind, CheckState, CheckSubject, ComparisonState, PreflightState, RequestState,
    ScheduledCheck, WaitingState,
};
use preflight::PreflightPlan;
use std::time::Duration;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::Evidence;
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, GroupId, NodeName};

/// The most checks of one kind that begin in one round.
const STARTING_MAX: usize = 8;

/// What a run of a check is to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CheckWork {
    /// Finds out whether this node could start the group.
    Preflight(PreflightPlan),
    /// Checks the boot, the disk space and the default routes.
    Machine,
    /// Makes requests to the group's web servers, or compares this standby with their answers.
    Requests,
    /// Compares this standby with the inventory of the active node.
    Inventory { active: NodeName },
    /// Looks on this active node for the mounts that the group has used on a peer.
    Mounts,
    /// Proves that a switchover could forward clients.
    Forwarding,
    /// Resolves the names of the route, which should lead to `active`.
    Names { active: NodeName, uptime: Duration },
    /// Lists the connections that no service has accepted.
    Waiting,
}

/// An occasion to start checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    Round,
    /// Lies between two rounds, and is only for checks that have never run.
    Early,
}

impl Observer {
    /// Returns the checks to start, the most overdue of each kind first. Each must be ended with
    /// [`Self::end_check`], even if it is cancelled.
    pub fn take_checks(
        &mut self,
        status: &ClusterStatus,
        occasion: Occasion,
        activity_of: impl Fn(GroupId) -> GroupActivity,
    ) -> Vec<(CheckId, CheckWork)> {
        let mut kinds = CheckKind::FIRST.to_vec();
        if occasion == Occasion::Round {
            kinds.extend(CheckKind::LATER);
        }
        let mut groups = Vec::new();
        for group in &status.groups {
            self.set_active(group.group, group.active_nodes.contains(&status.node));
            groups.push((group, subject_of(group, status, activity_of(group.group))));
        }

        let mut due = Vec::new();
        for kind in kinds {
            let checked = self.follow_subjects(kind, status, &groups);
            due.extend(self.start_due(kind, &checked, occasion));
        }
        due
    }

    /// Returns false for a run that should be cancelled, because its group has moved or changed.
    pub fn is_wanted(&mut self, id: CheckId) -> bool {
        self.schedule.running(id).is_some()
    }

    /// Records the end of a run, with or without a result.
    pub fn end_check(&mut self, id: CheckId) {
        if id.kind == CheckKind::Forwarding {
            self.postpone(id, self.settings.periods.forwarding);
        }
        if let Some(check) = self.schedule.running(id) {
            check.running = None;
            check.due = check.due.max(self.now);
        }
    }

    /// Records the checks of the machine itself.
    pub fn record_machine(&mut self, id: CheckId, results: Vec<CheckResult>) {
        if self.is_wanted(id) && self.record_checks(None, results) != SafeguardHealth::Unknown {
            self.mark_checked(CheckedPart::Node);
        }
    }

    fn postpone(&mut self, id: CheckId, pause: Duration) {
        if let Some(check) = self.schedule.running(id) {
            check.due = self.now + pause;
        }
    }

    /// Keeps a check of this kind for exactly the groups to which it applies, and returns them by urgency.
    fn follow_subjects(
        &mut self,
        kind: CheckKind,
        status: &ClusterStatus,
        groups: &[(&GroupStatus, CheckSubject)],
    ) -> Vec<GroupId> {
        let mut kept = Vec::new();
        for (group, subject) in groups {
            let Some(subject) = self.subject_for(kind, group, status, subject) else {
                continue;
            };
            let key = (kind, group.group);
            let check = match self.schedule.checks.remove(&key) {
                Some(check) if check.subject.active == subject.active => {
                    ScheduledCheck { subject, ..check }
                }
                _ => self.new_check(kind, group.group, subject),
            };
            kept.push((key, check));
        }

        kept.sort_by_key(|(_, check)| check.due);
        let ids = kept.iter().map(|((_, group), _)| *group).collect();
        self.schedule.checks.retain(|(other, _), _| *other != kind);
        self.schedule.checks.extend(kept);
        ids
    }

    /// Returns `None` if the check does not apply to the group.
    fn subject_for(
        &self,
        kind: CheckKind,
        group: &GroupStatus,
        status: &ClusterStatus,
        subject: &CheckSubject,
    ) -> Option<CheckSubject> {
        let traits = &self.groups.get(&group.group)?.traits;
        let steady = steady_service(group, status).map(|(active, _)| active);
        let is_supervised = !is_maintained(group, status);
        let (applies, active) = match kind {
            CheckKind::Preflight => (true, None),
            // Any one group stands for the machine.
            CheckKind::Machine => (status.groups.first()?.group == group.group, None),
            _ if subject.role == Some(GroupRole::Excluded) => (false, None),
            CheckKind::Requests => (traits.has_profile && is_supervised, None),
            CheckKind::Comparison => (!traits.inventory_subjects.is_empty(), Some(steady?)),
            CheckKind::Forwarding => (traits.forwards && is_supervised, steady),
            CheckKind::Names => (
                traits.route_subject.is_some(),
                group.period.as_ref()?.on.as_ref(),
            ),
            CheckKind::Waiting => (traits.watches_queues, steady),
        };
        applies.then(|| CheckSubject {
            active: active.cloned(),
            ..subject.clone()
        })
    }

    fn new_check(&self, kind: CheckKind, group: GroupId, subject: CheckSubject) -> ScheduledCheck {
        let periods = &self.settings.periods;
        let is_edited = self.groups.get(&group).is_some_and(|it| it.state.is_edited);
        let first_pause = match kind {
            // An added service is younger than its group.
            CheckKind::Comparison if is_edited => periods.inventory_soon,
            CheckKind::Comparison => periods.inventory_soon.saturating_sub(subject.uptime),
            CheckKind::Names => periods.names,
            _ => Duration::ZERO,
        };
        let state = match kind {
            CheckKind::Preflight => CheckState::Preflight(PreflightState::default()),
            CheckKind::Machine => CheckState::Machine,
            CheckKind::Requests => CheckState::Requests(RequestState::default()),
            CheckKind::Comparison => CheckState::Comparison(ComparisonState::default()),
            CheckKind::Forwarding => CheckState::Forwarding,
            CheckKind::Names => CheckState::Names(Evidence::default()),
            CheckKind::Waiting => CheckState::Waiting(WaitingState::default()),
        };
        ScheduledCheck {
            subject,
            state,
            due: self.now + first_pause,
            running: None,
            has_run: false,
        }
    }

    fn start_due(
        &mut self,
        kind: CheckKind,
        groups: &[GroupId],
        occasion: Occasion,
    ) -> Vec<(CheckId, CheckWork)> {
        let checks = self.schedule.checks.iter();
        let running = checks.filter(|((other, _), it)| *other == kind && it.running.is_some());
        let mut free = kind
            .running_max()
            .saturating_sub(running.count())
            .min(STARTING_MAX);

        let mut started = Vec::new();
        for &group in groups {
            let Some(mut check) = self.schedule.checks.remove(&(kind, group)) else {
                continue;
            };
            let cost = self.cost(kind, group);
            if check.running.is_none()
                && check.due <= self.now
                && cost <= free
                && let Some(work) = self.work_of(group, &mut check, occasion)
            {
                free -= cost;
                self.schedule.last_number += 1;
                let number = self.schedule.last_number;
                check.running = Some(number);
                check.has_run = true;
                started.push((
                    CheckId {
                        kind,
                        group,
                        number,
                    },
                    work,
                ));
            }
            self.schedule.checks.insert((kind, group), check);
        }
        started
    }

    /// The preflight check of mere addresses starts no program.
    fn cost(&self, kind: CheckKind, group: GroupId) -> usize {
        let traits = self.groups.get(&group).map(|it| &it.traits);
        usize::from(kind != CheckKind::Preflight || traits.is_some_and(|it| it.service_count > 0))
    }

    /// Returns `None` if there is nothing to do for a check whose pause is over.
    fn work_of(
        &mut self,
        group: GroupId,
        check: &mut ScheduledCheck,
        occasion: Occasion,
    ) -> Option<CheckWork> {
        let subject = &check.subject;
        match &mut check.state {
            CheckState::Preflight(state) => self
                .plan_preflight(group, state, subject, occasion)
                .map(CheckWork::Preflight),
            CheckState::Machine => {
                (occasion == Occasion::Round || !check.has_run).then_some(CheckWork::Machine)
            }
            CheckState::Requests(_) => Some(CheckWork::Requests),
            CheckState::Comparison(_) => self.plan_comparison(group, subject.active.as_ref()?),
            CheckState::Forwarding => Some(CheckWork::Forwarding),
            CheckState::Names(_) => self.plan_lookup(group, subject),
            CheckState::Waiting(_) => self.plan_waiting(group, subject),
        }
    }
}

fn subject_of(
    group: &GroupStatus,
    status: &ClusterStatus,
    activity: GroupActivity,
) -> CheckSubject {
    let may_run_here = group.only_on.is_empty() || group.only_on.contains(&status.node);
    let role = match group.here {
        _ if !may_run_here => Some(GroupRole::Excluded),
        ClaimState::Running | ClaimState::Blocked => Some(GroupRole::Active),
        ClaimState::Starting | ClaimState::Stopping => None,
        _ if is_maintained(group, status) => Some(GroupRole::Maintained),
        _ if activity.is_held => None,
        _ => Some(GroupRole::Standby),
    };
    let running = group.period.as_ref().filter(|it| it.on.is_some());
    CheckSubject {
        active: None,
        uptime: Duration::from_millis(running.map_or(0, |it| it.for_ms)),
        role,
        activity,
    }
}
