//! State transitions of warm services (`warm=yes`), which also run on the standby nodes (decision 21).

use super::{Group, State, Step};
use crate::job::{JobKind, Outcome, Warmth};
use crate::output::GroupChange;
use crate::time::Moment;

impl Group {
    /// Returns the job that releases the group. `Yield` leaves the warm services running.
    pub(crate) fn stop_kind(&self) -> JobKind {
        if self.settings.warm { JobKind::Yield } else { JobKind::Stop }
    }

    /// Returns whether this node cannot take the group because its warm services are not running.
    pub(crate) fn lacks_warmth(&self) -> bool {
        self.settings.warm && !matches!(self.state, State::Held(_) | State::Found(_)) && self.warm.state != Warmth::Warm
    }

    /// Starts the warm services.
    pub(crate) fn warm_up(&mut self) -> Step {
        self.warm.state = Warmth::Warming;
        Step::job(JobKind::Warm)
    }

    /// Stops the warm services.
    pub(crate) fn cool_down(&mut self) -> Step {
        self.warm.state = Warmth::Cooling;
        Step::job(JobKind::Cool)
    }

    /// Records that a warm service failed while the group was stopping. It is restarted after the stop.
    pub(crate) fn lose_warmth(&mut self, now: Moment) {
        if self.warm.state == Warmth::Warm {
            self.failures.note(&self.settings.retries, self.warm.since.unwrap_or(now), now);
            self.warm.state = Warmth::Unknown;
        }
    }

    /// Handles a failure on a standby: a warm service has failed, or a stray resource keeps reappearing.
    pub(crate) fn fail_aside(&mut self, why: &str, now: Moment) -> Step {
        let retries = self.settings.retries;
        let within = super::steps::span(retries.within);
        if matches!(self.state, State::Want { .. }) {
            self.withdraw(now);
        }
        let mut often = String::new();
        if self.settings.warm {
            let (count, again) = self.failures.note(&retries, self.warm.since.unwrap_or(now), now);
            if again {
                let why = format!("{why}; restart {count} of {} within {within}", retries.count);
                self.note_aside(&why, now);
                let mut step = self.warm_up();
                step.change = Some((GroupChange::Restarting, why));
                return step;
            }
            if count > 1 {
                often = format!(" ({count} failures on this node within {within})");
            }
            // The ban may be lifted immediately, and the failed service must not count as ready then.
            self.warm.forget();
        }
        self.give_up_aside(format!("{why}{often}"), now)
    }

    fn give_up_aside(&mut self, why: String, now: Moment) -> Step {
        self.failures.give_up(&self.settings.retries, &why, now);
        self.note_aside(&why, now);
        Step::told(GroupChange::Unfit, why)
    }

    /// Sets the explanation that `status` shows for an idle group.
    fn note_aside(&mut self, why: &str, now: Moment) {
        if matches!(self.state, State::Idle(_)) {
            (self.account.why, self.account.since, self.account.refusal) = (why.to_owned(), now, None);
        }
    }

    /// Updates the state of the warm services after any job. Returns a step only for `Warm` and `Cool` jobs.
    pub(crate) fn warm_job_done(&mut self, kind: JobKind, outcome: &Outcome, now: Moment) -> Option<Step> {
        if kind == JobKind::Warm {
            self.warm.alone = if let Outcome::Failed { why } = outcome { Some(why.clone()) } else { None };
        }
        self.warm.state = match (kind, outcome) {
            (JobKind::Warm | JobKind::Start, Outcome::Done) => {
                self.warm.since = Some(now);
                Warmth::Warm
            }
            // A failed start stops everything that it has started.
            (JobKind::Warm | JobKind::Start, Outcome::Failed { .. }) => Warmth::Cold,
            (JobKind::Cool | JobKind::Stop, Outcome::Done) => Warmth::Cold,
            (JobKind::Warm | JobKind::Cool, Outcome::Stuck { .. }) => Warmth::Stuck,
            (JobKind::Cool, Outcome::Failed { .. }) => Warmth::Stuck,
            (JobKind::Yield | JobKind::Inspect | JobKind::Announce, _) => self.warm.state,
            _ => Warmth::Unknown,
        };
        match (kind, outcome) {
            (JobKind::Warm, Outcome::Done) => {
                let why = "its warm services are running on this node".to_owned();
                self.note_aside(&why, now);
                Some(Step::told(GroupChange::Ready, why))
            }
            (JobKind::Warm, Outcome::Failed { why }) => {
                self.failures.note(&self.settings.retries, now, now);
                Some(self.give_up_aside(format!("its warm services failed to start on this node: {why}"), now))
            }
            (JobKind::Warm | JobKind::Cool, Outcome::Stuck { why } | Outcome::Failed { why }) => {
                // Count the failure, or else it would be retried without delay for as long as no node runs the group.
                self.failures.note(&self.settings.retries, now, now);
                Some(self.give_up_aside(format!("its warm services failed to stop on this node: {why}"), now))
            }
            (JobKind::Warm | JobKind::Cool, _) => Some(Step::default()),
            _ => None,
        }
    }
}
