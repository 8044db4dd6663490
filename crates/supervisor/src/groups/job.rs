//! Chooses the procedure for each of the core's jobs, and decides what follows it.

use super::action::{Action, SaveUrgency};
use super::execution::{Procedure, Progress, Turn};
use super::inspect::Inspection;
use super::lifecycle::MemberFailure;
use super::resume::PrimaryResume;
use super::start::{GroupStart, StartScope};
use super::state::{GroupHandle, LastResort, Presence, WarmServices};
use super::stop::{GroupStop, StopOrder, StopScope};
use super::supervisor::Supervisor;
use std::ops::ControlFlow::Continue;
use systole_types::{GroupCondition, Job, JobKind, JobOutcome, Moment};

#[derive(Debug, Clone)]
enum Work {
    Start(GroupStart),
    Stop(GroupStop),
    HandBack(GroupStop),
    /// An inspection follows.
    Resume(PrimaryResume),
    Inspect(Inspection),
    Nothing,
}

/// Carries out one job on one group.
#[derive(Debug, Clone)]
pub struct JobProcedure {
    group: GroupHandle,
    work: Work,
    begins_monitoring: bool,
}

impl JobProcedure {
    /// Prepares a job of the core.
    pub fn new(supervisor: &mut Supervisor, group: GroupHandle, job: &Job, now: Moment) -> Self {
        supervisor.make_way_for(group, job);
        if job.kind == JobKind::Start {
            supervisor.prepare_start(group, job, now);
        }

        let order = if job.addresses_first {
            StopOrder::AddressesFirst
        } else {
            StopOrder::Reverse
        };
        let stop = |scope, order| Work::Stop(GroupStop::new(group, scope, order));
        let work = match job.kind {
            JobKind::Start => Work::Start(GroupStart::new(group, StartScope::All)),
            JobKind::Warm => Work::Start(GroupStart::new(group, StartScope::Warm)),
            JobKind::Stop => stop(StopScope::All, order),
            JobKind::Yield => stop(StopScope::Moving, order),
            JobKind::Cool => stop(StopScope::Warm, order),
            JobKind::Withdraw => stop(StopScope::Addresses, StopOrder::AddressesFirst),
            JobKind::Inspect if job.may_promote => {
                Work::Resume(PrimaryResume::new(supervisor, group))
            }
            JobKind::Inspect => Work::Inspect(Inspection::new(group)),
            // The driver announces addresses by itself, beside any running job.
            JobKind::Announce => Work::Nothing,
        };

        let mut procedure = JobProcedure::of(group, work);
        if job.kind == JobKind::Start {
            // The group counts as running while a new service takes its time to start.
            let state = supervisor.group(group);
            procedure.begins_monitoring = state.is_held()
                && state.probation.is_pending()
                && state.failure().is_none()
                && !job.restart;
            supervisor.prepare_probation(group, job, now);
        }
        procedure
    }

    /// Prepares the first inspection of a group.
    pub fn inspection(group: GroupHandle) -> Self {
        JobProcedure::of(group, Work::Inspect(Inspection::new(group)))
    }

    /// Prepares the stop of a group after the heart process has exited.
    pub fn release(group: GroupHandle) -> Self {
        let stop = GroupStop::new(group, StopScope::All, StopOrder::Reverse);
        JobProcedure::of(group, Work::Stop(stop))
    }

    /// Returns what replaces a job of this kind while `systole leave` wants the services. It removes
    /// only the addresses, because a running service may be unable to start again.
    pub fn hand_back(group: GroupHandle, kind: JobKind) -> Option<Self> {
        if !matches!(kind, JobKind::Stop | JobKind::Yield | JobKind::Cool) {
            return None;
        }
        let stop = GroupStop::new(group, StopScope::Addresses, StopOrder::AddressesFirst);
        Some(JobProcedure::of(group, Work::HandBack(stop)))
    }

    fn of(group: GroupHandle, work: Work) -> Self {
        JobProcedure {
            group,
            work,
            begins_monitoring: false,
        }
    }
}

impl Procedure for JobProcedure {
    type Output = JobOutcome;

    fn resume(&mut self, turn: &mut Turn<'_>) -> Progress<JobOutcome> {
        if self.begins_monitoring {
            turn.perform(Action::Monitor(self.group))?;
            self.begins_monitoring = false;
        }

        match &mut self.work {
            Work::Start(start) => {
                let outcome = start.resume(turn)?;
                if let Some(last_resort) = &mut turn.supervisor.group_mut(self.group).last_resort {
                    last_resort.ended.get_or_insert(turn.now);
                }
                Continue(outcome)
            }
            Work::Stop(stop) => stop.resume(turn),
            Work::HandBack(stop) => {
                let outcome = stop.resume(turn)?;
                turn.supervisor.disown_services(self.group);
                Continue(outcome)
            }
            Work::Resume(resume) => {
                resume.resume(turn)?;
                self.work = Work::Inspect(Inspection::new(self.group));
                self.resume(turn)
            }
            Work::Inspect(inspection) => Continue(JobOutcome::Found(inspection.resume(turn)?)),
            Work::Nothing => Continue(JobOutcome::Done),
        }
    }
}

/// What the driver must watch after a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Monitoring {
    /// Monitor the services, and review the last change.
    Services,
    /// Run an [`EndCheck`](super::EndCheck) from time to time.
    End,
    Nothing,
    Unchanged,
}

impl Supervisor {
    /// Hands those members to a start job that it must start.
    fn prepare_start(&mut self, handle: GroupHandle, job: &Job, now: Moment) {
        if job.restart {
            self.end_recovery(handle);
        }

        let group = self.group_mut(handle);
        group.last_resort = job.last_resort.then_some(LastResort {
            ended: None,
            is_edit: group.probation.is_interrupting && group.presence == Presence::Present,
        });

        if job.restart {
            group.reset_health();
            let first_service = group.services().next().map(|(index, _)| index);
            if let Some(index) = first_service {
                let is_requested = true;
                group.set_failure(
                    index,
                    MemberFailure {
                        at: now,
                        is_requested,
                    },
                );
            }
        } else if !group.is_restarting_member() {
            group.end_essential_repairs();
        }
    }

    /// Records the outcome of a job or of a first inspection.
    pub fn conclude_job(
        &mut self,
        group: GroupHandle,
        kind: JobKind,
        outcome: &JobOutcome,
    ) -> Monitoring {
        let is_done = *outcome == JobOutcome::Done;
        if is_done && matches!(kind, JobKind::Start | JobKind::Stop | JobKind::Yield) {
            self.take_over_services(group);
        }
        if kind == JobKind::Start
            && let JobOutcome::Failed { why } | JobOutcome::Stuck { why } = outcome
        {
            self.blame_change(group, why);
        }
        self.save_warm_state(group);

        if let JobOutcome::Found(
            GroupCondition::Running | GroupCondition::Lasts { .. } | GroupCondition::Changed { .. },
        ) = outcome
        {
            // An operator may have restarted the failed service.
            self.end_recovery(group);
            let group = self.group_mut(group);
            group.forget_failure();
            group.last_resort = None;
            return Monitoring::Services;
        }
        if kind == JobKind::Start && matches!(outcome, JobOutcome::Done | JobOutcome::Failed { .. })
        {
            self.end_recovery(group);
        }

        let are_warm_running = self.group(group).warm == WarmServices::Running;
        match kind {
            JobKind::Start | JobKind::Warm if is_done => Monitoring::Services,
            JobKind::Yield | JobKind::Withdraw if are_warm_running => Monitoring::Services,
            _ if matches!(outcome, JobOutcome::Stuck { .. }) => Monitoring::End,
            JobKind::Start => Monitoring::Nothing,
            _ => Monitoring::Unchanged,
        }
    }

    /// Treats the running services as stopped, because they belong to the service manager again.
    fn disown_services(&mut self, handle: GroupHandle) {
        let group = self.group_mut(handle);
        group.warm = WarmServices::Stopped;
        if group.presence == Presence::Withdrawn {
            self.set_presence(handle, Presence::Absent);
        }
        self.save_warm_state(handle);
    }

    /// Tells the next daemon whether the warm services run.
    pub(super) fn save_warm_state(&mut self, handle: GroupHandle) {
        let group = self.group(handle);
        let id = group.definition.id;
        let has_changed = if group.has_warm_services() && group.warm == WarmServices::Stopped {
            self.cooled.insert(id)
        } else {
            self.cooled.remove(&id)
        };
        if has_changed {
            self.save(SaveUrgency::Soon);
        }
    }
}
