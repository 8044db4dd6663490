//! Plays the driver between two jobs: the monitors and the repairs.

use super::World;
use crate::groups::tests::daemon::{Task, Work};
use crate::groups::tests::machine::words_of;
use crate::groups::tests::repairs::fail_check;
use crate::groups::{
    ChangeReview, CheckResponse, Clients, Duty, Execution, FailureResponse, GroupHandle, MemberRef,
    MemberRepair,
};
use systole_types::GroupId;

impl World {
    pub(super) fn start_monitoring(&mut self, group: GroupHandle) {
        self.end_review(group);
        self.daemon.view(group).is_monitored = true;
        self.daemon.supervisor.begin_supervision(group);
        let review = Execution::new(ChangeReview::new(group));
        self.daemon
            .tasks
            .push(Task::new(group, Work::Review(review)));
    }

    pub(super) fn stop_monitoring(&mut self, group: GroupHandle) {
        self.daemon.supervisor.end_supervision(group);
        self.end_review(group);
    }

    pub(super) fn end_review(&mut self, group: GroupHandle) {
        self.daemon.view(group).is_monitored = false;
        self.cancel(|task| task.group == group && matches!(task.work, Work::Review(_)));
    }

    /// Runs exactly the repairs that the supervisor wants.
    pub(super) fn follow_duties(&mut self) {
        for group in self.daemon.supervisor.configured_groups() {
            let mut wanted = self.daemon.supervisor.duties(group);
            wanted.retain(|_, duty| *duty == Duty::Repair);
            let repaired = |task: &Task| match task.work {
                Work::Repair(index, _) if task.group == group => Some(index),
                _ => None,
            };

            self.cancel(|task| repaired(task).is_some_and(|index| !wanted.contains_key(&index)));
            for index in wanted.into_keys() {
                if !self
                    .daemon
                    .tasks
                    .iter()
                    .any(|task| repaired(task) == Some(index))
                {
                    let repair = Execution::new(MemberRepair::new(group.member(index)));
                    self.daemon
                        .tasks
                        .push(Task::new(group, Work::Repair(index, repair)));
                }
            }

            if !self.daemon.supervisor.is_held(group) {
                self.oracle
                    .forget_members(self.daemon.supervisor.definition(group));
            }
            let (oracle, scene) = self.scene();
            oracle.check_supervision(&scene, group);
        }
    }

    pub(super) fn monitor(&mut self) {
        for group in self.daemon.supervisor.configured_groups() {
            for (index, duty) in self.daemon.supervisor.duties(group) {
                if duty == Duty::Monitor && self.has_failed(group.member(index)) {
                    self.member_failed(group, index);
                    break;
                }
            }
        }
        self.follow_duties();
    }

    fn has_failed(&mut self, member: MemberRef) -> bool {
        let supervisor = &mut self.daemon.supervisor;
        let word = &words_of(supervisor, member)[0];
        if !self.machine.running.contains(word) {
            supervisor.excuse_check(member, "no process");
            return true;
        }

        supervisor.record_running(member);
        if word.starts_with("worker") && supervisor.asks_for_clients(member) {
            supervisor.record_clients(member, Clients::None);
            self.oracle.member(word).is_known_worker = true;
        }
        if word.starts_with("checked") && self.machine.has_broken_backend {
            let response = fail_check(supervisor, member, true);
            self.oracle.check_judged(word, response);
            return response == CheckResponse::Failed;
        }

        supervisor.check_passed(member);
        let record = self.oracle.member(word);
        record.has_failed = false;
        record.was_restarted_for_check = false;
        false
    }

    pub(super) fn member_failed(&mut self, group: GroupHandle, index: usize) {
        let supervisor = &mut self.daemon.supervisor;
        let member = group.member(index);
        let response = supervisor.member_failed(member, "it has exited", self.now);
        let word = words_of(supervisor, member).remove(0);
        let (oracle, scene) = self.scene();
        oracle.failure_judged(&scene, group, &word, response);
        let is_plain = oracle.is_plain(&scene, group);

        match response {
            FailureResponse::Repair => {}
            FailureResponse::Contained => self.start_monitoring(group),
            FailureResponse::TellCore => {
                let view = self.daemon.view(group);
                view.restarting = (is_plain && view.is_serving).then_some(word);
                self.await_restart(group);
            }
        }
    }

    pub(super) fn repair_given_up(&mut self, id: GroupId) {
        for group in self.daemon.supervisor.configured_groups() {
            if self.daemon.supervisor.definition(group).id == id {
                self.await_restart(group);
            }
        }
    }

    fn await_restart(&mut self, group: GroupHandle) {
        let view = self.daemon.view(group);
        view.is_serving = false;
        view.needs_restart = true;
        view.has_failed_during_job = true;
        self.end_review(group);
    }
}
