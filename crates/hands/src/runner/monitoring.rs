//! Runs the monitoring of a group between its jobs, and tells the supervisor what that sees.

use super::change_findings::UnverifiedChange;
use super::group::GroupRunner;
use super::monitor;
use super::monitor::ServiceOutage;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_drivers::services::activity::ServiceActivity;
use systole_drivers::task::{Task, now};
use systole_observer::unanswered::MonitorReport;
use systole_supervisor::groups::{
    ChangeReview, CheckReport, CheckResponse, Clients, Duty, EndCheck, FailureResponse,
    MemberRepair, Monitoring, StatusEvidence, Supervisor,
};
use systole_supervisor::monitoring::CheckMonitor;
use systole_types::{Input, Job, JobKind, JobOutcome, Moment};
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
        self.watch_disk();
        match monitoring {
            Monitoring::Services => self.start_monitoring(),
            Monitoring::End => self.await_end(),
            Monitoring::Nothing => self.stop_monitoring(),
            Monitoring::Unchanged => {}
        }
    }

    /// Gives the supervisor an input about this group, and lets the members' tasks follow their duties.
    pub(super) fn supervise<T>(self: &Arc<Self>, input: impl FnOnce(&mut Supervisor) -> T) -> T {
        let result = self.shared.supervise(input);
        let duties = self.supervisor().duties(self.handle);

        let tasks = &mut self.memory().duties;
        tasks.retain(|index, (duty, _)| duties.get(index) == Some(duty));
        for (index, duty) in duties {
            tasks
                .entry(index)
                .or_insert_with(|| (duty, self.spawn_duty(index, duty)));
        }
        result
    }

    fn spawn_duty(self: &Arc<Self>, index: usize, duty: Duty) -> Task {
        let runner = Arc::clone(self);
        match duty {
            Duty::Monitor => Task::spawn(async move { runner.monitor_member(index).await }),
            Duty::Repair => Task::spawn(async move { runner.repair_member(index).await }),
        }
    }

    /// Supervises the services until [`GroupRunner::stop_monitoring`] is called. Their monitors start
    /// afresh, so that each has its grace period after a job.
    pub(super) fn start_monitoring(self: &Arc<Self>) {
        let runner = Arc::clone(self);
        let review = Task::spawn(async move { runner.review_change().await });

        let mut memory = self.memory();
        memory.monitoring = Some(review);
        memory.duties.retain(|_, (duty, _)| *duty == Duty::Repair);
        drop(memory);
        self.report_monitoring(MonitorReport::Began);
        self.supervise(|supervisor| supervisor.begin_supervision(self.handle));
    }

    /// Cancels monitoring, repairs and any running standby check.
    pub fn stop_monitoring(&self) {
        self.shared
            .supervise(|supervisor| supervisor.end_supervision(self.handle));
        self.memory().duties.clear();
        self.cancel_group_tasks();
    }

    /// Cancels whatever would interfere with the job.
    pub(super) fn make_way_for(self: &Arc<Self>, job: &Job) {
        self.supervise(|supervisor| supervisor.make_way_for(self.handle, job));
        if job.kind != JobKind::Inspect {
            self.cancel_group_tasks();
        }
    }

    /// Begins or ends the search for a hung disk, as the supervisor asks.
    pub(super) fn watch_disk(&self) {
        let disk_monitor = self.supervisor().disk_monitor(self.handle, now());
        let Some(disk_monitor) = disk_monitor else {
            self.memory().disk_watch = None;
            return;
        };
        let prefixes = monitor::disk::unit_prefixes(self);
        let watch = monitor::disk::watch(prefixes, disk_monitor, self.shared.reports.clone());
        self.memory()
            .disk_watch
            .get_or_insert_with(|| Task::spawn(watch));
    }

    fn cancel_group_tasks(&self) {
        let mut memory = self.memory();
        memory.monitoring = None;
        memory.standby_check = None;
    }

    /// Whether the services are monitored: no job is changing them, and none waits for one.
    pub fn is_monitoring(&self) -> bool {
        self.supervisor().is_supervised(self.handle)
    }

    /// Returns whether the service at this index has failed, and has not been restarted yet.
    pub fn has_failed(&self, index: usize) -> bool {
        self.supervisor()
            .failure_of(self.handle.member(index))
            .is_some()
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

    /// Returns whether it matters if the service at this index listens for clients.
    pub fn asks_for_clients(&self, index: usize) -> bool {
        self.supervisor()
            .asks_for_clients(self.handle.member(index))
    }

    /// Records whether the service at this index listens for clients.
    pub fn record_clients(&self, index: usize, clients: Clients) {
        let member = self.handle.member(index);
        self.shared
            .supervise(|supervisor| supervisor.record_clients(member, clients));
    }

    /// Returns whether a failed check would spare the service if that runs.
    pub fn has_reason_against_restart(&self, index: usize) -> bool {
        let member = self.handle.member(index);
        self.supervisor().reason_against_restart(member).is_some()
    }

    /// Has the supervisor judge a failed check. `at` is on the clock of `monitor`.
    pub fn check_failed(
        &self,
        index: usize,
        monitor: &mut CheckMonitor,
        report: CheckReport<'_>,
        at: Moment,
    ) -> CheckResponse {
        let member = self.handle.member(index);
        self.shared
            .supervise(|supervisor| supervisor.check_failed(member, monitor, report, at))
    }

    /// Lets the later failures of the service's check count.
    pub fn check_passed(&self, index: usize) {
        let member = self.handle.member(index);
        self.shared
            .supervise(|supervisor| supervisor.check_passed(member));
    }

    /// Makes the next start restart the service at this index.
    #[cfg(test)]
    pub(super) fn restart_from(self: &Arc<Self>, index: usize) {
        let member = self.handle.member(index);
        self.supervise(|supervisor| supervisor.member_stopped(member, "it was stopped", now()));
    }

    async fn monitor_member(self: &Arc<Self>, index: usize) {
        if let Some(agent) = self.agent(index) {
            let outage = monitor::member(self, index, agent).await;
            self.report_outage(index, outage);
        }
    }

    /// Restarts a member, and degrades the status for as long as the group serves without it.
    async fn repair_member(self: &Arc<Self>, index: usize) {
        let member = self.handle.member(index);
        let failure = self.supervisor().failure_of(member).map(str::to_owned);
        let why = failure.unwrap_or_else(|| "a service that it needs was restarted".to_owned());
        let _shown = self
            .agent(index)
            .map(|agent| self.under_way(index, agent, ServiceActivity::Failed(why)));

        self.execute(MemberRepair::new(member)).await;
    }

    async fn review_change(self: &Arc<Self>) {
        tokio::select! {
            Some(exited) = self.execute(ChangeReview::new(self.handle)) => {
                self.report_outage(exited.index, ServiceOutage::Failed(exited.why));
            }
            never = self.report_unverified_change() => match never {},
        }
    }

    fn report_outage(self: &Arc<Self>, index: usize, outage: ServiceOutage) {
        let member = self.handle.member(index);
        let response = self.supervise(|supervisor| match &outage {
            ServiceOutage::Failed(why) => supervisor.member_failed(member, why, now()),
            ServiceOutage::Stopped(why) => supervisor.member_stopped(member, why, now()),
        });

        match response {
            FailureResponse::Repair => {}
            FailureResponse::Contained => self.start_monitoring(),
            FailureResponse::TellCore => {
                self.memory().monitoring = None;
                match outage {
                    ServiceOutage::Failed(why) => self.shared.failed(self.id, why),
                    ServiceOutage::Stopped(why) => self.shared.stopped(self.id, &why),
                }
            }
        }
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
        self.stop_monitoring();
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
