//! Judges the results of `check=`, or of the default check of a web server.

use super::SHORT_PAUSE;
use std::time::Duration;
use systole_types::Moment;
use systole_types::readiness::evidence::{Evidence, Thresholds};

/// How long a server whose processes work may let its `check=` time out. A restart would cut the
/// requests that keep it busy, and most of those end within a minute.
const BUSY_MAX: Duration = Duration::from_secs(60);

/// What is known about a check that has failed.
#[derive(Debug, Clone, Copy)]
pub struct FailedCheck {
    /// The user has configured the check, or it has passed on these ports. Any other check may not
    /// suit the service.
    pub is_trusted: bool,
    /// The check has retried by itself, as [`super::PendingRequest`] makes it do.
    pub has_retried: bool,
    /// For how long the service has been running, if its kind knows. An administrator or systemd may
    /// have restarted it.
    pub uptime: Option<Duration>,
}

/// The meaning of a failed check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckVerdict {
    /// The result proves nothing. Only frozen processes fail such a service.
    Unsuitable { is_first: bool },
    /// The service is within the grace period after its start.
    Starting,
    /// The service has failed, unless the check is excused or passes when it is repeated at once.
    Suspected,
    /// The service has failed, unless the check is excused.
    Confirmed,
}

/// Decides when a health check shows that a service has failed.
///
/// The driver waits for [`take_pause`](Self::take_pause), runs the check, and calls
/// [`passed`](Self::passed) or [`crate::groups::Supervisor::check_failed`]. It drops the result of a
/// check that no longer applies, as after a port was closed.
#[derive(Debug, Clone)]
pub struct CheckMonitor {
    period: Duration,
    start_grace: Duration,
    began: Moment,
    /// Only passes are recorded, because a failure is either excused or ends the monitoring.
    evidence: Evidence,
    was_unsuitable: bool,
    is_due_soon: bool,
}

impl CheckMonitor {
    /// Begins to monitor a service that has `start_grace` to pass its first check.
    pub fn new(now: Moment, period: Duration, start_grace: Duration) -> CheckMonitor {
        CheckMonitor {
            period,
            start_grace,
            began: now,
            evidence: Evidence::default(),
            was_unsuitable: false,
            is_due_soon: true,
        }
    }

    /// Returns the pause before the next check.
    pub fn take_pause(&mut self) -> Duration {
        if std::mem::take(&mut self.is_due_soon) {
            self.period.min(SHORT_PAUSE)
        } else {
            self.period
        }
    }

    /// Returns whether the service has had its time to open its ports and to answer.
    pub fn is_grace_over(&self, now: Moment) -> bool {
        now >= self.began + self.start_grace
    }

    /// Returns whether any check has passed.
    pub fn has_passed(&self) -> bool {
        self.evidence.has_passed()
    }

    /// Records a check that has passed. Later failures get no grace, unless the service is restarted.
    pub fn passed(&mut self, now: Moment) {
        self.evidence
            .record_at(Ok(()), Thresholds::AT_ONCE, now.since(self.began));
    }

    /// Judges a check that has failed.
    pub fn failed(&mut self, now: Moment, check: FailedCheck) -> CheckVerdict {
        if !check.is_trusted {
            let is_first = !std::mem::replace(&mut self.was_unsuitable, true);
            return CheckVerdict::Unsuitable { is_first };
        }
        if self.is_starting(now, check.uptime) {
            self.is_due_soon = true;
            return CheckVerdict::Starting;
        }

        if check.has_retried {
            CheckVerdict::Confirmed
        } else {
            CheckVerdict::Suspected
        }
    }

    /// Judges a repeated check that has run into the default timeout. Returns true if the server counts
    /// as busy instead of failed. The arguments are the context switches of its listening processes around
    /// that check, or `None` while one of them is runnable.
    pub fn is_only_busy(&self, now: Moment, before: Option<u64>, after: Option<u64>) -> bool {
        let is_frozen = before.is_some() && before == after;
        let limit = self.period.saturating_add(BUSY_MAX);
        let age = self.evidence.age(now.since(self.began));
        !is_frozen && age.is_some_and(|age| age < limit)
    }

    /// Returns whether the service has yet to pass a check after its last start, and still has time.
    fn is_starting(&self, now: Moment, uptime: Option<Duration>) -> bool {
        if !self.evidence.has_passed() && !self.is_grace_over(now) {
            return true;
        }
        let Some(uptime) = uptime else {
            return false;
        };
        let age = self.evidence.age(now.since(self.began));
        uptime < self.start_grace && age.is_none_or(|age| age > uptime)
    }
}
