//! Restarts one member while the rest of its group keeps running.

use super::action::{Action, AgentStatus, SaveUrgency};
use super::execution::{Procedure, Progress, Turn};
use super::lifecycle::MemberState;
use super::start::member::{MemberOutcome, MemberStart};
use super::state::MemberRef;
use super::stop::{StopPurpose, StopSequence};
use super::supervisor::Supervisor;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use systole_types::{Input, Moment};

/// After this many failures in a row, a move is more likely to help than another restart.
const FAILURES_BEFORE_MOVE: u32 = 3;
/// How often maintenance looks whether somebody has started the service.
const MAINTENANCE_POLL: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
enum Phase {
    Query,
    Sleep(Duration),
    CheckSite { why: String, status: AgentStatus },
    Stop(StopSequence),
    Start(MemberStart),
    Done,
}

/// Restarts a member with growing pauses. It ends when the member runs, or the core has taken it over.
#[derive(Debug, Clone)]
pub struct MemberRepair {
    member: MemberRef,
    phase: Phase,
    /// The service was seen stopped since its failure. If it runs, somebody else has started it.
    was_stopped: bool,
}

impl Procedure for MemberRepair {
    type Output = ();

    fn resume(&mut self, turn: &mut Turn<'_>) -> Progress<()> {
        let progress = self.advance(turn);
        let acts = matches!(
            progress,
            Break(Action::StartService { .. } | Action::StopService(_))
        );
        if !acts || turn.supervisor.may_act(self.member.group, turn.now) {
            return progress;
        }

        // Maintenance has begun in the middle of an attempt.
        turn.unlock();
        self.phase = Phase::Sleep(MAINTENANCE_POLL);
        self.advance(turn)
    }
}

impl MemberRepair {
    /// Prepares the repair of a member whose duty that is.
    pub fn new(member: MemberRef) -> MemberRepair {
        MemberRepair {
            member,
            phase: Phase::Query,
            was_stopped: false,
        }
    }

    fn advance(&mut self, turn: &mut Turn<'_>) -> Progress<()> {
        let member = self.member;
        loop {
            self.phase = match &mut self.phase {
                Phase::Query => {
                    let status = turn.status(Action::Query(member))?;
                    self.plan_attempt(turn.supervisor, status, turn.now)
                }
                Phase::Sleep(time) => {
                    turn.perform(Action::Sleep(*time))?;
                    Phase::Query
                }
                Phase::CheckSite { why, status } => {
                    if turn.answer(Action::CheckSite(member.group))? {
                        turn.supervisor.suggest_move(member.group, why);
                    }
                    stop(turn.supervisor, member, status)
                }
                Phase::Stop(stops) => match stops.resume(turn)?.reason() {
                    Some(why) => self.fail(turn.supervisor, &why, turn.now),
                    None => {
                        let mut start = MemberStart::new(turn.supervisor, member, false);
                        start.repairs_degraded = true;
                        Phase::Start(start)
                    }
                },
                Phase::Start(start) => match start.resume(turn)? {
                    MemberOutcome::Failed { why, .. } => {
                        let why = turn.supervisor.describe(member, &why);
                        self.fail(turn.supervisor, &why, turn.now)
                    }
                    MemberOutcome::Started | MemberOutcome::Unchanged => {
                        self.succeed(turn.supervisor, turn.now)
                    }
                },
                Phase::Done => return Continue(()),
            };
        }
    }

    fn plan_attempt(
        &mut self,
        supervisor: &mut Supervisor,
        status: AgentStatus,
        now: Moment,
    ) -> Phase {
        let member = self.member;
        let Some(service) = supervisor.service(member) else {
            return Phase::Done;
        };
        let start = Phase::Start(MemberStart::new(supervisor, member, false));
        if self.was_stopped && status == AgentStatus::Running {
            return start;
        }
        self.was_stopped |= status == AgentStatus::Stopped;
        if !supervisor.may_act(member.group, now) {
            return Phase::Sleep(MAINTENANCE_POLL);
        }

        let MemberState::UnderRepair { why, retry_at, .. } = service.state.clone() else {
            return start;
        };
        if now < retry_at {
            return Phase::Sleep(retry_at.since(now));
        }

        let group = supervisor.group(member.group);
        if !group.is_restarting_member() && !group.serves_without(member.index) {
            let group = group.definition.id;
            supervisor.leave_to_core(member, now);
            supervisor.tell_core(Input::ResourceFailed { group, why });
            return Phase::Done;
        }

        if service.history.failures >= FAILURES_BEFORE_MOVE {
            if group.is_background(member.index) {
                return Phase::CheckSite { why, status };
            }
            supervisor.suggest_move(member.group, &why);
        }
        stop(supervisor, member, &status)
    }

    fn fail(&mut self, supervisor: &mut Supervisor, why: &str, now: Moment) -> Phase {
        self.was_stopped = false;
        supervisor.begin_repair(self.member, why, now);
        Phase::Query
    }

    fn succeed(&self, supervisor: &mut Supervisor, now: Moment) -> Phase {
        if let Some(service) = supervisor.service_mut(self.member) {
            service.repaired(now);
        }
        supervisor.save(SaveUrgency::Soon);
        Phase::Done
    }
}

/// Stops the dependants that may still run, and what is left of the failed member.
fn stop(supervisor: &Supervisor, failed: MemberRef, status: &AgentStatus) -> Phase {
    let group = supervisor.group(failed.group);
    let affected = group.with_dependants(failed.index);

    let mut indexes = Vec::new();
    for (index, service) in group.services().rev() {
        let is_down = if index == failed.index {
            service.needs_only_start(status)
        } else {
            service.state.is_stopped() || group.is_left_out(index)
        };
        if affected.contains(&index) && !is_down {
            indexes.push(index);
        }
    }

    let purpose = StopPurpose::Restart {
        failed: failed.index,
    };
    Phase::Stop(StopSequence::new(failed.group, purpose, indexes))
}

impl Supervisor {
    /// Returns the last failure of a member whose duty is its repair.
    pub fn failure_of(&self, member: MemberRef) -> Option<&str> {
        match &self.service(member)?.state {
            MemberState::UnderRepair { why, .. } => Some(why),
            _ => None,
        }
    }
}
