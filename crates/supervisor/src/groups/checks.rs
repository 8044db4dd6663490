//! Decides whether a failed health check counts as a failure of its service.

use super::action::SaveUrgency;
use super::state::MemberRef;
use super::supervisor::Supervisor;
use crate::monitoring::{CheckMonitor, CheckVerdict, FailedCheck};
use systole_types::Moment;

/// All that the driver has seen of a failed check.
#[derive(Debug, Clone, Copy)]
pub struct CheckReport<'a> {
    pub check: FailedCheck,
    /// The fault, after the service's name.
    pub why: &'a str,
    /// The answer of [`crate::containers::ProjectSupervisor::excuses_check`].
    pub is_user_at_work: bool,
    /// For a repeated check that has run into the default timeout: the context switches of the server's
    /// processes before and after it.
    pub context_switches: Option<(Option<u64>, Option<u64>)>,
    /// The service is known to run. The driver need find that out only if
    /// [`Supervisor::reason_against_restart`] has one.
    pub is_running: bool,
}

/// Why a failed check restarts nothing. The service is shown as unhealthy meanwhile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckExcuse {
    /// The service is within the grace period of its restart.
    Restarted,
    UserAtWork,
    Busy,
    /// It may need the other member.
    OtherMemberIsDown,
    RestartDidNotHelp,
}

/// What the driver does after a failed check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckResponse {
    /// The result proves nothing. Only frozen processes fail such a service.
    Unsuitable {
        is_first: bool,
    },
    /// The service is starting, or the check is new.
    Wait,
    Excused(CheckExcuse),
    /// Run the check again at once, and report that result as a retry.
    Repeat,
    /// Call [`Supervisor::member_failed`].
    Failed,
}

impl Supervisor {
    /// Judges a failed check of the member, whose earlier results `monitor` has.
    pub fn check_failed(
        &mut self,
        member: MemberRef,
        monitor: &mut CheckMonitor,
        report: CheckReport<'_>,
        now: Moment,
    ) -> CheckResponse {
        let verdict = monitor.failed(now, report.check);
        match verdict {
            CheckVerdict::Unsuitable { is_first } => return CheckResponse::Unsuitable { is_first },
            CheckVerdict::Starting if self.was_restarted_for_check(member) => {
                return CheckResponse::Excused(CheckExcuse::Restarted);
            }
            CheckVerdict::Starting => return CheckResponse::Wait,
            CheckVerdict::Suspected | CheckVerdict::Confirmed => {}
        }

        if self.excuse_check(member, report.why) {
            return CheckResponse::Wait;
        }
        if report.is_user_at_work {
            return CheckResponse::Excused(CheckExcuse::UserAtWork);
        }
        if verdict == CheckVerdict::Suspected {
            return CheckResponse::Repeat;
        }
        if let Some((before, after)) = report.context_switches
            && monitor.is_only_busy(now, before, after)
        {
            return CheckResponse::Excused(CheckExcuse::Busy);
        }

        if report.is_running
            && let Some(excuse) = self.reason_against_restart(member)
        {
            if excuse == CheckExcuse::RestartDidNotHelp {
                let why = format!("{}; a restart has not helped", report.why);
                self.suggest_move(member.group, &why);
            }
            return CheckResponse::Excused(excuse);
        }

        self.set_restarted_for_check(member, true);
        CheckResponse::Failed
    }

    /// Records that the member's health check has passed, which lets its next failure restart it.
    pub fn check_passed(&mut self, member: MemberRef) {
        self.trust_check(member);
        self.set_restarted_for_check(member, false);
    }

    /// Returns why a failed check would not restart the member while that runs. A standby has no such
    /// reason, because only a failure tells its peer not to rely on it.
    pub fn reason_against_restart(&self, member: MemberRef) -> Option<CheckExcuse> {
        let group = self.group(member.group);
        if !group.is_held() {
            return None;
        }

        let lacks_server = group
            .services()
            .any(|(index, _)| group.is_under_repair(index) && !group.is_background(index));
        if lacks_server || group.is_restarting_member() {
            return Some(CheckExcuse::OtherMemberIsDown);
        }
        self.was_restarted_for_check(member)
            .then_some(CheckExcuse::RestartDidNotHelp)
    }

    fn was_restarted_for_check(&self, member: MemberRef) -> bool {
        self.service(member)
            .is_some_and(|service| service.history.was_restarted_for_check)
    }

    fn set_restarted_for_check(&mut self, member: MemberRef, value: bool) {
        if let Some(service) = self.service_mut(member)
            && std::mem::replace(&mut service.history.was_restarted_for_check, value) != value
        {
            self.save(SaveUrgency::Soon);
        }
    }
}
