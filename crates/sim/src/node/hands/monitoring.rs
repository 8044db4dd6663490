//! Watches a group between its jobs, and reports what fails.

use super::plain::SERVICE_INDEX;
use super::tasks::Work;
use crate::clock::SECOND;
use crate::world::SimWorld;
use systole_supervisor::groups::{
    ChangeReview, EndCheck, Execution, FailureResponse, GroupHandle, MemberRef, Monitoring,
};
use systole_types::{GroupId, Input, JobKind, JobOutcome};

/// The interval for polling a group that could not be stopped.
const STUCK_POLL_NS: u64 = 5 * SECOND;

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

        match monitoring {
            Monitoring::Services => self.start_monitoring(index, group),
            Monitoring::End => self.await_end(index, group),
            Monitoring::Nothing => self.stop_monitoring(index, group),
            Monitoring::Unchanged => {}
        }
    }

    pub(super) fn start_monitoring(&mut self, index: usize, group: GroupHandle) {
        self.stop_monitoring(index, group);
        let delay = self.duration(1, 20);
        self.spawn(index, group, Work::Watch, delay);

        let review = Execution::new(ChangeReview::new(group));
        self.spawn(index, group, Work::Review(review), delay);
    }

    pub(super) fn stop_monitoring(&mut self, index: usize, group: GroupHandle) {
        self.cancel_tasks(index, |task| task.group == group && task.is_monitoring());
    }

    /// Asks the monitored services for their status, and reports the first that has exited.
    pub(super) fn check_services(&mut self, index: usize, group: GroupHandle) {
        for position in self.supervisor(index).monitored_members(group) {
            let member = group.member(position);
            let hands = &mut self.nodes[index].hands;
            if !hands.runs(member) {
                let why = format!("{}: the process exited", hands.word_of(member));
                return self.report_failure(index, member, why);
            }
            hands.supervisor.record_running(member);
        }
    }

    pub(super) fn report_failure(&mut self, index: usize, member: MemberRef, why: String) {
        let now = self.moment(index);
        let supervisor = self.supervisor(index);
        let group = supervisor.definition(member.group).id;
        match supervisor.member_failed(member, &why, now) {
            FailureResponse::Contained => self.start_monitoring(index, member.group),
            FailureResponse::TellCore => {
                self.stop_monitoring(index, member.group);
                self.report_to_core(index, Input::ResourceFailed { group, why });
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
