//! Watches a group between its jobs, and reports what fails.

use super::monitors::WatchStep;
use super::plain::SERVICE_INDEX;
use super::tasks::{Task, TaskId, Work};
use crate::clock::{MS, SECOND};
use crate::run::nanos;
use crate::world::SimWorld;
use systole_supervisor::groups::{
    BlockedThread, ChangeReview, DiskMonitor, Duty, EndCheck, Execution, FailureResponse,
    GroupHandle, MemberRef, MemberRepair, Monitoring,
};
use systole_supervisor::monitoring::OutageCause;
use systole_types::{GroupId, Input, Job, JobKind, JobOutcome};

/// The interval for polling a group that could not be stopped.
const STUCK_POLL_NS: u64 = 5 * SECOND;
const DUTY_DELAY_NS: u64 = 10 * MS;

fn is_disk_watch(task: &Task, group: GroupHandle) -> bool {
    task.group == group && matches!(task.work, Work::DiskWatch(_))
}

impl SimWorld {
    /// Records the outcome of a job, and begins the monitoring that follows it.
    pub(super) fn conclude_job(
        &mut self,
        index: usize,
        group: GroupHandle,
        kind: JobKind,
        outcome: &JobOutcome,
    ) {
        let monitoring = self.supervisor(index).conclude_job(group, kind, outcome);
        if !self.has_haresources() {
            // The failures of plain groups are detected in services.rs.
            return self.conclude_plain(index, self.slot_of(index, group), kind, outcome);
        }

        self.watch_disk(index, group);
        match monitoring {
            Monitoring::Services => self.start_monitoring(index, group),
            Monitoring::End => self.await_end(index, group),
            Monitoring::Nothing => self.stop_monitoring(index, group),
            Monitoring::Unchanged => {}
        }
    }

    pub(super) fn start_monitoring(&mut self, index: usize, group: GroupHandle) {
        self.end_review(index, group);
        let delay = self.duration(1, 20);
        let review = Execution::new(ChangeReview::new(group));
        self.spawn(index, group, Work::Review(review), delay);

        self.supervisor(index).begin_supervision(group);
        self.follow_duties(index, group);
    }

    pub(super) fn stop_monitoring(&mut self, index: usize, group: GroupHandle) {
        self.supervisor(index).end_supervision(group);
        self.follow_duties(index, group);
        self.end_review(index, group);
    }

    /// Cancels whatever would interfere with the job.
    pub(super) fn make_way_for(&mut self, index: usize, group: GroupHandle, job: &Job) {
        self.supervisor(index).make_way_for(group, job);
        self.follow_duties(index, group);
        if job.kind != JobKind::Inspect {
            self.end_review(index, group);
        }
    }

    fn end_review(&mut self, index: usize, group: GroupHandle) {
        self.cancel_tasks(index, |task| task.group == group && task.is_review());
    }

    /// Gives each member of the group the task that its duty needs, and no other.
    pub(super) fn follow_duties(&mut self, index: usize, group: GroupHandle) {
        let wanted = Vec::from_iter(self.supervisor(index).duties(group));
        let tasks = self.nodes[index].hands.tasks.values();
        let own = tasks.filter(|task| task.group == group);
        let running: Vec<_> = own.filter_map(Task::duty).collect();

        for ended in running.iter().filter(|it| !wanted.contains(it)) {
            self.cancel_tasks(index, |task| {
                task.group == group && task.duty() == Some(*ended)
            });
        }
        for (member, duty) in wanted.into_iter().filter(|it| !running.contains(it)) {
            let work = match duty {
                Duty::Monitor => Work::Watch(member, None),
                Duty::Repair => Work::Repair(
                    member,
                    Execution::new(MemberRepair::new(group.member(member))),
                ),
            };
            self.spawn(index, group, work, DUTY_DELAY_NS);
        }
    }

    /// Begins or ends the search for a hung disk, as the supervisor asks.
    pub(super) fn watch_disk(&mut self, index: usize, group: GroupHandle) {
        let hands = &self.nodes[index].hands;
        let Some(monitor) = hands.supervisor.disk_monitor(group, self.moment(index)) else {
            return self.cancel_tasks(index, |task| is_disk_watch(task, group));
        };
        if !hands.tasks.values().any(|task| is_disk_watch(task, group)) {
            self.spawn(
                index,
                group,
                Work::DiskWatch(monitor),
                nanos(DiskMonitor::PERIOD),
            );
        }
    }

    /// Lets a task look at its member or disk, and reports what has failed.
    pub(super) fn continue_watch(&mut self, index: usize, id: TaskId, mut task: Task) {
        match &mut task.work {
            Work::Watch(member, monitors) => {
                let member = task.group.member(*member);
                match self.watch_member(index, member, monitors) {
                    WatchStep::Wait(span) => self.suspend(index, id, task, span),
                    WatchStep::Report(cause) => {
                        self.suspend(index, id, task, None);
                        let hands = &self.nodes[index].hands;
                        let fault = if hands.runs(member) {
                            "it does not answer"
                        } else {
                            "the process exited"
                        };
                        let why = format!("{}: {fault}", hands.word_of(member));
                        self.report_outage(index, member, cause, why);
                    }
                }
            }
            Work::DiskWatch(monitor) => {
                let is_hung = self.has_hung_disk(index);
                let blocked = is_hung.then(|| BlockedThread {
                    id: 1,
                    context_switches: 0,
                    program: "a service".to_owned(),
                });
                if let Some(input) = monitor.observe(self.moment(index), Vec::from_iter(blocked)) {
                    self.report_to_core(index, input);
                }
                self.suspend(
                    index,
                    id,
                    task,
                    is_hung.then_some(nanos(DiskMonitor::PERIOD)),
                );
            }
            _ => {}
        }
    }

    pub(super) fn report_failure(&mut self, index: usize, member: MemberRef, why: String) {
        self.report_outage(index, member, OutageCause::Failure, why);
    }

    fn report_outage(&mut self, index: usize, member: MemberRef, cause: OutageCause, why: String) {
        let now = self.moment(index);
        let supervisor = self.supervisor(index);
        let group = supervisor.definition(member.group).id;
        let (response, input) = if cause == OutageCause::Failure {
            (
                supervisor.member_failed(member, &why, now),
                Input::ResourceFailed { group, why },
            )
        } else {
            (
                supervisor.member_stopped(member, &why, now),
                Input::ResourceStopped { group, why },
            )
        };
        match response {
            FailureResponse::Contained => self.start_monitoring(index, member.group),
            FailureResponse::Repair => {}
            FailureResponse::TellCore => {
                self.end_review(index, member.group);
                self.report_to_core(index, input);
            }
        }
    }

    /// Reports the failure of a plain group's service.
    pub(crate) fn report_plain_failure(&mut self, index: usize, id: GroupId) {
        if let Some(group) = self.nodes[index].hands.handle_of(id) {
            let why = "apache2: the process exited".to_owned();
            self.report_failure(index, group.member(SERVICE_INDEX), why);
        }
    }

    fn await_end(&mut self, index: usize, group: GroupHandle) {
        self.stop_monitoring(index, group);
        let check = Execution::new(EndCheck::new(group));
        self.spawn(index, group, Work::EndCheck(check), STUCK_POLL_NS);
    }

    pub(super) fn conclude_end_check(&mut self, index: usize, group: GroupHandle, has_ended: bool) {
        if !has_ended {
            return self.await_end(index, group);
        }
        let group = self.supervisor(index).definition(group).id;
        self.report_to_core(index, Input::EndedAfterAll { group });
    }
}
