//! Decides who responds to the failure of a member (decision 19).
//!
//! The core restarts what clients need, and moves the group if that does not help. The supervisor restarts
//! a member by itself if a move would be needless or impossible, or while the core is busy with another.

use super::action::{Event, SaveUrgency, Severity};
use super::lifecycle::MemberFailure;
use super::probation::ProbationStage;
use super::state::{Group, GroupHandle, LastResort, MemberRef, Supervision};
use super::supervisor::Supervisor;
use std::time::Duration;
use systole_types::util::text::clean;
use systole_types::{Input, Moment};

/// For this long after a start that no other node could have made, a failure belongs to that start.
const LAST_RESORT_SPAN: Duration = Duration::from_secs(20);
/// The time that `systole apply` gets to undo a failed change, before the whole group is given up.
const ROLLBACK_WAIT: Duration = Duration::from_secs(10);
/// Further restarts in a row are only logged, or they would fill the history.
const REPORTED_RESTARTS_MAX: u32 = 3;
pub(super) const REASON_MAX: usize = 500;

/// What the failure of a service means for its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureResponse {
    /// The core decides how to recover. The next start restarts the service and its dependants. The
    /// driver ends the review of the group.
    TellCore,
    /// Only the last change has failed. The driver restarts the monitoring and review of the group.
    Contained,
    /// The member's duty is its repair.
    Repair,
}

impl Supervisor {
    /// Records that a monitored service has failed.
    pub fn member_failed(&mut self, member: MemberRef, why: &str, now: Moment) -> FailureResponse {
        if self.repairs_beside_others(member, why, now) {
            return FailureResponse::Repair;
        }
        // A stop by another group says nothing about this group's change.
        if let Some(service) = self.service(member)
            && self.resource(service.resource).is_interrupted
        {
            return self.leave_to_core(member, now);
        }

        let group = self.group(member.group);
        if group.is_held() && group.is_addition(member.index) {
            self.reject_change(member.group, why);
            return FailureResponse::Contained;
        }
        if self.may_act(member.group, now) && self.repairs_as_last_resort(member, why, now) {
            return FailureResponse::Repair;
        }
        if self.is_held(member.group) {
            self.blame_change(member.group, why);
        }
        self.leave_to_core(member, now)
    }

    /// Records that somebody has stopped a monitored service.
    pub fn member_stopped(&mut self, member: MemberRef, why: &str, now: Moment) -> FailureResponse {
        if self.repairs_beside_others(member, why, now) {
            return FailureResponse::Repair;
        }
        if self.is_held(member.group) {
            let why = self.describe(member, "it did not keep running after the change");
            self.blame_change(member.group, &why);
        }
        self.leave_to_core(member, now)
    }

    /// Begins the member's repair if the core is busy, or has nothing better to offer.
    fn repairs_beside_others(&mut self, member: MemberRef, why: &str, now: Moment) -> bool {
        let group = self.group(member.group);
        let Some(service) = self.service(member) else {
            return false;
        };
        let is_dispensable = group.is_background(member.index)
            || service.is_unstable(now) && group.serves_without(member.index);
        let is_established = group.is_held() && !group.probation.is_new(&service.word);

        let repairs = group.is_restarting_member() && group.is_repairable(member.index)
            || is_dispensable && is_established && self.may_act(member.group, now);
        if repairs {
            self.begin_repair(member, why, now);
        }
        repairs
    }

    /// Keeps the rest of the group running if it could run nowhere else. Returns false if the core must
    /// respond to the failure.
    pub(super) fn repairs_as_last_resort(
        &mut self,
        member: MemberRef,
        why: &str,
        now: Moment,
    ) -> bool {
        let group = self.group(member.group);
        let Some(LastResort { ended, is_edit }) = group.last_resort else {
            return false;
        };
        if !group.is_held() || ended.is_some_and(|at| now.since(at) >= LAST_RESORT_SPAN) {
            return false;
        }

        if is_change_decided(group) && group.serves_without(member.index) {
            self.begin_repair(member, why, now);
            return true;
        }

        let awaits_rollback = is_edit
            && group.probation.is_undecided()
            && !group.is_under_repair(member.index)
            && group.is_repairable(member.index)
            && group.has_independent_service(member.index);
        if awaits_rollback {
            self.blame_change(member.group, why);
            self.log(Severity::Error, why.to_owned());
            self.mark_failed(member, why, ROLLBACK_WAIT, now);
        }
        awaits_rollback
    }

    /// Records a failure after which the supervisor restarts the member.
    pub(super) fn begin_repair(&mut self, member: MemberRef, why: &str, now: Moment) {
        self.mark_failed(member, why, Duration::ZERO, now);

        let group = self.definition(member.group).id;
        let why = format!(
            "{}; the other services keep running",
            clean(why, REASON_MAX)
        );
        let service = self.service(member);
        if service.is_some_and(|it| it.history.failures <= REPORTED_RESTARTS_MAX) {
            self.tell_core(Input::MemberRestarting { group, why });
        } else {
            self.log(Severity::Error, why);
        }
    }

    fn mark_failed(&mut self, member: MemberRef, why: &str, pause: Duration, now: Moment) {
        let group = self.group_mut(member.group);
        group.mark_failed(member.index, &clean(why, REASON_MAX), pause, now);
        self.save(SaveUrgency::Soon);
    }

    /// Lets the next start restart the member. The others stay supervised, unless that start may do more.
    pub(super) fn leave_to_core(&mut self, member: MemberRef, now: Moment) -> FailureResponse {
        self.begin_recovery(member, now);

        let may_act = self.may_act(member.group, now);
        let group = self.group_mut(member.group);
        let is_requested = false;
        group.set_failure(
            member.index,
            MemberFailure {
                at: now,
                is_requested,
            },
        );
        group.end_essential_repairs();

        let is_only_restart = may_act
            && group.supervision == Supervision::On
            && group.is_held()
            && !group.probation.is_undecided();
        group.supervision = if is_only_restart {
            Supervision::AroundRestart(member.index)
        } else {
            Supervision::Off
        };
        FailureResponse::TellCore
    }

    /// Records, also for the next daemon, that the active group needs a job because of this member.
    fn begin_recovery(&mut self, member: MemberRef, now: Moment) {
        self.end_recovery(member.group);
        if self.is_held(member.group)
            && let Some(service) = self.service_mut(member)
        {
            service.history.unrecovered_since = Some(now);
            self.save(SaveUrgency::Soon);
        }
    }

    /// Records that the group runs again, or has left this node.
    pub(super) fn end_recovery(&mut self, group: GroupHandle) {
        if let Some((index, _)) = self.group(group).unrecovered_member()
            && let Some(service) = self.service_mut(group.member(index))
        {
            service.history.unrecovered_since = None;
            self.save(SaveUrgency::Soon);
        }
    }

    /// Has the core move the group if a peer can take it, and otherwise leave it running.
    pub(super) fn suggest_move(&mut self, group: GroupHandle, why: &str) {
        let group = self.definition(group).id;
        let why = clean(why, REASON_MAX);
        self.tell_core(Input::StillFailing { group, why });
    }

    pub(super) fn tell_core(&mut self, input: Input) {
        self.events.push_back(Event::TellCore(Box::new(input)));
    }
}

/// The first failure of a change is for the command that waits for it.
fn is_change_decided(group: &Group) -> bool {
    group.probation.stage == ProbationStage::Passed
        || !group.probation.is_contained && group.change_failure.is_some()
}
