//! Watches the services that an edit has added, and stops them again if the change has failed.

use super::action::{Action, Severity};
use super::execution::{Procedure, Progress, Turn};
use super::probation::ProbationStage;
use super::state::{GroupHandle, MemberRef, StatusEvidence};
use super::stop::{StopPurpose, StopSequence};
use super::supervisor::Supervisor;
use std::ops::ControlFlow::Continue;
use std::time::Duration;

/// How long a new service must stay up.
const PROBATION: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A new service that did not stay up. The driver reports it like any other failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueFailure {
    pub index: usize,
    pub why: String,
}

#[derive(Debug, Clone)]
enum Phase {
    Begin,
    StopRejected(StopSequence),
    Sleep(Duration),
    CheckExit(MemberRef),
    Done(Option<DueFailure>),
}

/// Runs beside the monitoring of a group, and ends at once if the group has no unproven change.
#[derive(Debug, Clone)]
pub struct ChangeReview {
    group: GroupHandle,
    phase: Phase,
}

impl Procedure for ChangeReview {
    type Output = Option<DueFailure>;

    fn resume(&mut self, turn: &mut Turn<'_>) -> Progress<Self::Output> {
        loop {
            self.phase = match &mut self.phase {
                Phase::Begin => self.begin(turn.supervisor),
                Phase::StopRejected(stops) => {
                    for stuck in stops.resume(turn)?.0 {
                        turn.supervisor.log(Severity::Error, stuck);
                    }
                    Phase::Done(None)
                }
                Phase::Sleep(time) => {
                    turn.perform(Action::Sleep(*time))?;
                    self.await_checks(turn.supervisor)
                }
                Phase::CheckExit(member) => {
                    let member = *member;
                    let question = Action::CheckExit {
                        member,
                        trusts_status: trusts_status(turn.supervisor, member),
                    };
                    if turn.answer(question)? {
                        let why = "it exited soon after its start";
                        Phase::Done(Some(DueFailure {
                            index: member.index,
                            why: turn.supervisor.describe(member, why),
                        }))
                    } else {
                        self.check_from(turn.supervisor, member.index + 1)
                    }
                }
                Phase::Done(exited) => return Continue(exited.take()),
            };
        }
    }
}

impl ChangeReview {
    /// Prepares the review of the group's last change.
    pub fn new(group: GroupHandle) -> ChangeReview {
        ChangeReview {
            group,
            phase: Phase::Begin,
        }
    }

    fn begin(&self, supervisor: &mut Supervisor) -> Phase {
        let group = supervisor.group(self.group);
        if !group.is_held() {
            return Phase::Done(None);
        }

        match group.probation.stage {
            ProbationStage::Failed(_) => self.stop_rejected(supervisor),
            ProbationStage::Watching if self.next_new_service(supervisor, 0).is_some() => {
                Phase::Sleep(PROBATION)
            }
            ProbationStage::Watching => self.await_checks(supervisor),
            ProbationStage::Pending | ProbationStage::Passed => Phase::Done(None),
        }
    }

    /// Stops the new services that this daemon has started.
    fn stop_rejected(&self, supervisor: &Supervisor) -> Phase {
        let group = supervisor.group(self.group);
        let mut indexes = Vec::new();
        for (index, _) in group.services().rev() {
            if group.is_addition(index) && supervisor.has_started(self.group.member(index)) {
                indexes.push(index);
            }
        }
        let purpose = StopPurpose::Rejection;
        Phase::StopRejected(StopSequence::new(self.group, purpose, indexes))
    }

    fn await_checks(&self, supervisor: &mut Supervisor) -> Phase {
        if supervisor.group(self.group).probation.awaits_check() {
            return Phase::Sleep(POLL_INTERVAL);
        }
        self.check_from(supervisor, 0)
    }

    fn check_from(&self, supervisor: &mut Supervisor, first: usize) -> Phase {
        if let Some(member) = self.next_new_service(supervisor, first) {
            return Phase::CheckExit(member);
        }
        supervisor.accept_change(self.group);
        Phase::Done(None)
    }

    fn next_new_service(&self, supervisor: &Supervisor, first: usize) -> Option<MemberRef> {
        let group = supervisor.group(self.group);
        for (index, service) in group.services() {
            if index >= first && group.probation.is_new(&service.word) {
                return Some(self.group.member(index));
            }
        }
        None
    }
}

/// Returns whether the service is worth asking for its status, whose next regular poll may be far off.
fn trusts_status(supervisor: &Supervisor, member: MemberRef) -> bool {
    supervisor.service(member).is_some_and(|service| {
        service.evidence == StatusEvidence::CurrentRun
            && service.is_monitored
            && !service.is_replicated
    })
}
