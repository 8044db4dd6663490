//! Runs the supervisor's procedures side by side. Each of their actions takes time, and may fail or
//! hang.

use super::machine::ActionResult;
use super::monitors::MemberMonitors;
use crate::clock::{MS, SECOND};
use crate::run::nanos;
use crate::world::{ScheduledEvent, SimWorld};
use std::ops::ControlFlow::{Break, Continue};
use systole_supervisor::groups::{
    Action, ChangeReview, DiskMonitor, DueFailure, Duty, EndCheck, Execution, GroupHandle,
    JobProcedure, MemberRepair, Procedure, Progress, Removal, Reply, ResourceLock, Supervisor,
};
use systole_types::{Input, Job, JobKind, JobOutcome, Moment};

/// The limit at which a hung agent is killed.
pub(crate) const LIMIT_NS: u64 = 20 * SECOND;
/// The share of a faulty group's starts and stops that its fault affects, so that any member can be
/// the first to fail.
const AFFECTED_PER_MILLE: u64 = 600;

/// Identifies a task on one node, across all its hands processes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskId(u64);

#[derive(Debug, Clone)]
pub(super) enum Work {
    /// A job that has not begun.
    Queued(Job),
    Job(Execution<JobProcedure>, Job),
    Removal(Execution<Removal>),
    /// The monitoring of the member with this index.
    Watch(usize, Option<Box<MemberMonitors>>),
    DiskWatch(DiskMonitor),
    Repair(usize, Execution<MemberRepair>),
    Review(Execution<ChangeReview>),
    EndCheck(Execution<EndCheck>),
}

/// Why a task does not continue with another action.
enum Conclusion {
    Job(Job, JobOutcome),
    Review(Option<DueFailure>),
    EndCheck { has_ended: bool },
    Removal,
    MayNotBegin,
    Watch,
    Repair,
}

#[derive(Debug, Clone)]
pub(super) struct Task {
    pub group: GroupHandle,
    pub work: Work,
    /// The action under way, and how it will end.
    action: Option<(Action, ActionResult)>,
    /// No event is scheduled for the task, so it must be woken.
    is_waiting: bool,
}

impl Task {
    fn new(group: GroupHandle, work: Work) -> Task {
        Task {
            group,
            work,
            action: None,
            is_waiting: false,
        }
    }

    pub(super) fn is_job(&self) -> bool {
        matches!(self.work, Work::Queued(_) | Work::Job(..))
    }

    /// Returns whether the task watches the group as a whole.
    pub(super) fn is_review(&self) -> bool {
        matches!(self.work, Work::Review(_) | Work::EndCheck(_))
    }

    /// Returns the index and the duty of the member for which the task runs.
    pub(super) fn duty(&self) -> Option<(usize, Duty)> {
        match self.work {
            Work::Watch(member, _) => Some((member, Duty::Monitor)),
            Work::Repair(member, _) => Some((member, Duty::Repair)),
            _ => None,
        }
    }

    fn advance(
        &mut self,
        supervisor: &mut Supervisor,
        reply: Option<Reply>,
        now: Moment,
    ) -> Progress<Conclusion> {
        Continue(match &mut self.work {
            Work::Queued(_) if !supervisor.may_begin_job(self.group) => Conclusion::MayNotBegin,
            Work::Queued(job) => {
                let procedure = JobProcedure::new(supervisor, self.group, job, now);
                self.work = Work::Job(Execution::new(procedure), job.clone());
                return self.advance(supervisor, reply, now);
            }
            Work::Job(execution, job) => {
                let outcome = execution.advance(supervisor, reply, now)?;
                Conclusion::Job(job.clone(), outcome)
            }
            Work::Removal(execution) => {
                execution.advance(supervisor, reply, now)?;
                Conclusion::Removal
            }
            Work::Watch(..) | Work::DiskWatch(_) => Conclusion::Watch,
            Work::Repair(_, execution) => {
                execution.advance(supervisor, reply, now)?;
                Conclusion::Repair
            }
            Work::Review(execution) => {
                Conclusion::Review(execution.advance(supervisor, reply, now)?)
            }
            Work::EndCheck(execution) => Conclusion::EndCheck {
                has_ended: execution.advance(supervisor, reply, now)?,
            },
        })
    }

    fn take_lock(&mut self) -> Option<ResourceLock> {
        match &mut self.work {
            Work::Job(execution, _) => execution.take_lock(),
            Work::Removal(execution) => execution.take_lock(),
            Work::Review(execution) => execution.take_lock(),
            Work::Repair(_, execution) => execution.take_lock(),
            Work::Queued(_) | Work::Watch(..) | Work::DiskWatch(_) | Work::EndCheck(_) => None,
        }
    }
}

impl SimWorld {
    /// Adds a task that begins after `delay` nanoseconds.
    pub(super) fn spawn(&mut self, index: usize, group: GroupHandle, work: Work, delay: u64) {
        let id = self.next_task_id(index);
        self.suspend(index, id, Task::new(group, work), Some(delay));
    }

    /// Begins a job on a plain group, whose first action takes the whole `span`.
    pub(super) fn spawn_plain_job(
        &mut self,
        index: usize,
        group: GroupHandle,
        job: Job,
        span: u64,
    ) {
        let id = self.next_task_id(index);
        let mut task = Task::new(group, Work::Queued(job));
        let now = self.moment(index);
        match task.advance(self.supervisor(index), None, now) {
            Break(action) => {
                task.action = Some((action, ActionResult::Works));
                self.suspend(index, id, task, Some(span));
            }
            Continue(conclusion) => self.conclude_task(index, id, task, conclusion),
        }
    }

    fn next_task_id(&mut self, index: usize) -> TaskId {
        let last = &mut self.nodes[index].hands.last_task;
        last.0 += 1;
        *last
    }

    /// Lets a task continue after `span` nanoseconds, or else when it is woken.
    pub(super) fn suspend(&mut self, node: usize, id: TaskId, mut task: Task, span: Option<u64>) {
        task.is_waiting = span.is_none();
        self.nodes[node].hands.tasks.insert(id, task);
        if let Some(span) = span {
            self.push(self.now + span, ScheduledEvent::Task { node, id });
        }
    }

    /// Wakes every task that waits. One that must wait on says so again.
    pub(super) fn wake_waiting_tasks(&mut self, node: usize) {
        for (id, task) in &mut self.nodes[node].hands.tasks {
            if std::mem::take(&mut task.is_waiting) {
                let event = ScheduledEvent::Task { node, id: *id };
                self.queue.push(self.now, event);
            }
        }
    }

    /// Cancels tasks. A start or stop that is under way may or may not have had its effect.
    pub(super) fn cancel_tasks(&mut self, index: usize, is_cancelled: impl Fn(&Task) -> bool) {
        let tasks = std::mem::take(&mut self.nodes[index].hands.tasks);
        let (cancelled, kept) = tasks.into_iter().partition(|(_, task)| is_cancelled(task));
        self.nodes[index].hands.tasks = kept;

        for mut task in cancelled.into_values() {
            if let Some((action @ (Action::StartService { .. } | Action::StopService(_)), result)) =
                &task.action
                && self.has_haresources()
                && self.random.steady_chance(500)
            {
                self.perform(index, action, *result);
            }
            if let Some(lock) = task.take_lock() {
                self.supervisor(index).unlock(lock);
                self.wake_waiting_tasks(index);
            }
        }
    }

    /// Ends the action of a task, and begins its next one.
    pub(crate) fn continue_task(&mut self, index: usize, id: TaskId) {
        let Some(mut task) = self.nodes[index].hands.tasks.remove(&id) else {
            return;
        };
        if !self.has_haresources() {
            return self.finish_plain_job(index, id, task);
        }

        let group = task.group;
        let ended = task.action.take();
        let reply = ended.map(|(action, result)| self.perform(index, &action, result));

        let now = self.moment(index);
        match task.advance(self.supervisor(index), reply, now) {
            Break(action) => {
                let is_removal = matches!(task.work, Work::Removal(_));
                self.check_action(index, &action, is_removal);
                let (span, result) = self.draw_course(index, &action);
                task.action = Some((action, result));
                self.suspend(index, id, task, span);
            }
            Continue(conclusion) => self.conclude_task(index, id, task, conclusion),
        }
        self.follow_duties(index, group);
        self.handle_supervisor_events(index);
    }

    /// Carries out all actions of a job on a plain group, whose time is up.
    fn finish_plain_job(&mut self, index: usize, id: TaskId, mut task: Task) {
        let Work::Job(_, job) = &task.work else {
            return;
        };
        let slot = self.slot_of(index, task.group);
        if job.kind == JobKind::Start && self.keeps_primary(index, slot) {
            return self.suspend(index, id, task, Some(50 * MS));
        }
        if self.nodes[index].resources[slot].faults.dies > 0 && self.random.chance(500) {
            self.report_outcome(index, slot, job, JobOutcome::Cancelled);
            if let Some(lock) = task.take_lock() {
                self.supervisor(index).unlock(lock);
            }
            return;
        }

        let now = self.moment(index);
        while let Some((action, result)) = task.action.take() {
            let reply = self.perform_plain(index, task.group, &action);
            match task.advance(self.supervisor(index), Some(reply), now) {
                Break(action) => task.action = Some((action, result)),
                Continue(conclusion) => {
                    self.conclude_task(index, id, task, conclusion);
                    break;
                }
            }
        }
        self.handle_supervisor_events(index);
    }

    /// Runs a procedure whose duration the caller has let pass. No other may hold a lock.
    pub(super) fn run_at_once<P: Procedure>(
        &mut self,
        index: usize,
        group: GroupHandle,
        procedure: P,
    ) -> P::Output {
        let now = self.moment(index);
        let mut execution = Execution::new(procedure);
        let mut reply = None;
        loop {
            match execution.advance(self.supervisor(index), reply, now) {
                Break(action) if !self.has_haresources() => {
                    reply = Some(self.perform_plain(index, group, &action));
                }
                Break(action) => {
                    self.check_action(index, &action, false);
                    let (_, result) = self.draw_course(index, &action);
                    reply = Some(self.perform(index, &action, result));
                }
                Continue(output) => return output,
            }
        }
    }

    /// Draws the duration and the result of an action. `Wait` has no duration.
    fn draw_course(&mut self, index: usize, action: &Action) -> (Option<u64>, ActionResult) {
        let member = match action {
            Action::StartService { member, .. } => *member,
            Action::StopService(stop) => stop.member,
            Action::Wait(_) => return (None, ActionResult::Works),
            Action::Sleep(time) => return (Some(nanos(*time)), ActionResult::Works),
            Action::Query(_) | Action::QueryBeforeStart(_) | Action::VerifyStart(_) => {
                return (Some(self.duration(1, 30)), ActionResult::Works);
            }
            _ => return (Some(0), ActionResult::Works),
        };

        let slot = self.slot_of(index, member.group);
        let faults = self.nodes[index].resources[slot].faults;
        let failures = match action {
            Action::StartService { .. } => faults.start_fails,
            _ => faults.stop_fails,
        };
        let is_affected = self.random.steady_chance(AFFECTED_PER_MILLE);
        if is_affected && faults.hangs > 0 || self.has_hung_disk(index) {
            return (Some(LIMIT_NS), ActionResult::Fails);
        }

        let span = if is_affected && faults.slow > 0 {
            self.duration(3000, 15_000)
        } else {
            self.duration(5, 400)
        };
        if is_affected && failures > 0 {
            return (Some(span), ActionResult::Fails);
        }
        (Some(span), ActionResult::Works)
    }

    fn conclude_task(&mut self, index: usize, id: TaskId, task: Task, conclusion: Conclusion) {
        let group = task.group;
        match conclusion {
            Conclusion::Job(job, outcome) => self.report_job(index, group, &job, outcome),
            Conclusion::Review(Some(exited)) => {
                self.report_failure(index, group.member(exited.index), exited.why);
            }
            Conclusion::Review(None) | Conclusion::Removal | Conclusion::Repair => {}
            Conclusion::EndCheck { has_ended } => self.conclude_end_check(index, group, has_ended),
            Conclusion::MayNotBegin => self.suspend(index, id, task, None),
            Conclusion::Watch => self.continue_watch(index, id, task),
        }
    }

    fn report_job(&mut self, index: usize, group: GroupHandle, job: &Job, outcome: JobOutcome) {
        let slot = self.slot_of(index, group);
        if job.kind == JobKind::Withdraw {
            self.let_services_linger(index, group);
        }
        self.conclude_job(index, group, job.kind, &outcome);

        let outcome = self.nodes[index].resources[slot].moves.job_outcome(outcome);
        if !self.has_haresources() {
            self.watch_plain_service(index, slot, job.id, &outcome);
        }
        self.report_outcome(index, slot, job, outcome);
    }

    fn report_outcome(&mut self, index: usize, slot: usize, job: &Job, outcome: JobOutcome) {
        self.nodes[index].resources[slot].job = None;
        self.wake_observers();
        self.trace(|w| {
            let name = &w.nodes[index].name;
            format!("{name}: {:?} of group {slot} ends: {outcome:?}", job.kind)
        });
        let done = Input::JobDone {
            id: job.id,
            group: job.group,
            outcome,
        };
        self.report_to_core(index, done);
    }
}
