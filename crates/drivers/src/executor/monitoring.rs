//! Runs the monitoring of a group between its jobs, and tells the supervisor what that sees.

use super::change_findings::UnverifiedChange;
use super::runner::GroupRunner;
use crate::agent::ServiceAgent;
use crate::monitor::{self, ServiceOutage};
use crate::services::{ActivityGuard, ServiceActivity};
use crate::task::{Task, now};
use crate::work::TaskReport;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use systole_supervisor::groups::{
    ChangeReview, EndCheck, FailureResponse, Monitoring, StatusEvidence,
};
use systole_types::{Input, JobKind, JobOutcome};
use tokio::time::sleep;

/// The interval for polling a group that could not be stopped.
const STUCK_POLL: Duration = Duration::from_secs(5);
/// A change that works sooner is not worth a finding.
const QUICK_CHANGE: Duration = Duration::from_secs(1);
const CHANGE_POLL: Duration = Duration::from_millis(100);

impl GroupRunner {
    /// Records the outcome of a job, and begins the monitoring that follows it.
    pub(super) fn conclude(self: &Arc<Self>, kind: JobKind, outcome: &JobOutcome) {
        let monitoring = self
            .shared
            .supervise(|supervisor| supervisor.conclude_job(self.handle, kind, outcome));
        match monitoring {
            Monitoring::Services => self.start_monitoring(),
            Monitoring::End => self.await_end(),
            Monitoring::Nothing => self.stop_monitoring(),
            Monitoring::Unchanged => {}
        }
    }

    /// Monitors the running services until one fails or [`GroupRunner::stop_monitoring`] is called.
    pub(super) fn start_monitoring(self: &Arc<Self>) {
        let runner = Arc::clone(self);
        let task = Task::spawn(async move { runner.report_next_failure().await });
        self.memory().monitoring = Some(task);
    }

    /// Cancels monitoring and any running standby check.
    pub fn stop_monitoring(&self) {
        self.memory().monitoring = None;
        self.memory().standby_check = None;
    }

    /// Whether the services are monitored: no job is changing them, and none has failed.
    pub fn is_monitoring(&self) -> bool {
        self.memory()
            .monitoring
            .as_ref()
            .is_some_and(Task::is_running)
    }

    /// Returns the indexes of the services that should be running, and are monitored.
    pub fn monitored_members(&self) -> Vec<usize> {
        self.supervisor().monitored_members(self.handle)
    }

    /// Returns whether the service at this index has reported running.
    pub fn status_evidence(&self, index: usize) -> StatusEvidence {
        self.supervisor().status_evidence(self.handle.member(index))
    }

    /// Records that a service has reported running, which makes a later "stopped" a failure.
    pub fn record_running(&self, index: usize) {
        let member = self.handle.member(index);
        self.shared
            .supervise(|supervisor| supervisor.record_running(member));
    }

    /// Records a failure of the service's `check=`. Returns false if the check has passed before,
    /// so that the service has failed.
    pub fn excuse_check(
        &self,
        index: usize,
        agent: &ServiceAgent,
        why: &dyn std::fmt::Display,
    ) -> bool {
        let member = self.handle.member(index);
        let why = format!("{}: {why}", agent.public_name());
        self.shared
            .supervise(|supervisor| supervisor.excuse_check(member, &why))
    }

    /// Lets the later failures of the service's `check=` count.
    pub fn trust_check(&self, index: usize) {
        let member = self.handle.member(index);
        self.shared
            .supervise(|supervisor| supervisor.trust_check(member));
    }

    /// Makes the next start stop the service at this index and the members after it first.
    pub(super) fn restart_from(&self, index: usize) {
        let member = self.handle.member(index);
        self.shared
            .supervise(|supervisor| supervisor.member_stopped(member, now()));
    }

    /// Waits for a failure that the core must handle, and reports it.
    async fn report_next_failure(self: &Arc<Self>) {
        loop {
            let _shown = self.show_postponed_failure();
            let (index, outage) = tokio::select! {
                failure = monitor::group(self) => failure,
                Some(exited) = self.execute(ChangeReview::new(self.handle)) => {
                    (exited.index, ServiceOutage::Failed(exited.why))
                }
                never = self.report_unverified_change() => match never {},
            };

            let why = match outage {
                ServiceOutage::Failed(why) => why,
                ServiceOutage::Stopped(why) => {
                    self.restart_from(index);
                    return self.shared.stopped(self.id, &why);
                }
            };
            let member = self.handle.member(index);
            let response = self
                .shared
                .supervise(|supervisor| supervisor.member_failed(member, &why, now()));
            if response == FailureResponse::TellCore {
                return self.shared.failed(self.id, why);
            }
        }
    }

    /// Degrades the status for as long as the group serves without a failed service.
    fn show_postponed_failure(&self) -> Option<ActivityGuard<'_>> {
        let failure = self.supervisor().postponed_failure(self.handle).cloned()?;
        let agent = self.agent(failure.index)?;
        Some(self.under_way(failure.index, agent, ServiceActivity::Failed(failure.why)))
    }

    /// Degrades the status until the new resources have started and the checks have a result.
    async fn report_unverified_change(&self) -> Infallible {
        let is_unverified = || self.supervisor().is_change_unverified(self.handle);
        if is_unverified() {
            sleep(QUICK_CHANGE).await;
        }

        let finding = is_unverified().then(|| UnverifiedChange::report(self));
        while is_unverified() {
            sleep(CHANGE_POLL).await;
        }
        drop(finding);
        std::future::pending().await
    }

    /// Polls a group that failed to stop, and reports if it stops after all.
    /// [`GroupRunner::stop_monitoring`] cancels this.
    fn await_end(self: &Arc<Self>) {
        let runner = Arc::clone(self);
        let task = Task::spawn(async move {
            sleep(STUCK_POLL).await;
            while !runner.execute(EndCheck::new(runner.handle)).await {
                sleep(STUCK_POLL).await;
            }
            runner.report(TaskReport::Input(Input::EndedAfterAll { group: runner.id }));
        });
        self.memory().monitoring = Some(task);
    }
}
