//! What all groups share: the supervisor, the network, and their channel to the main loop.

use super::adoption::UnmanagedServices;
use super::runner::GroupRunner;
use super::standby::StandbyFindings;
use super::{change_findings, reload};
use crate::network::ServiceNetwork;
use crate::network::forwarding::PortForwarder;
use crate::services::ServiceReporter;
use crate::task::Locked;
use crate::work::TaskReport;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use systole_host::machine::processes::LeftoverGroup;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::DecisionStage;
use systole_protocol::text::clean;
use systole_supervisor::groups::{Event, GroupHandle, Removal, ResourceId, Severity, Supervisor};
use systole_types::{GroupId, Input, JobId, JobOutcome};
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;

/// The context of every group's runner.
#[derive(Debug)]
pub struct ExecutorContext {
    pub network: ServiceNetwork,
    pub forwarder: PortForwarder,
    pub reports: UnboundedSender<TaskReport>,
    pub services: ServiceReporter,
    pub standby: StandbyFindings,
    pub(super) supervisor: Locked<Supervisor>,
    /// Wakes the jobs that wait for the supervisor.
    pub(super) unblocked: Notify,
    /// The queue of the procedures that wait for each service.
    pub(super) waiters: Locked<BTreeMap<ResourceId, Arc<Notify>>>,
    /// The runners of the definitions that the last edit has replaced or removed.
    pub(super) outdated: Locked<BTreeMap<GroupHandle, Weak<GroupRunner>>>,
    pub(super) unmanaged: Locked<BTreeMap<GroupHandle, UnmanagedServices>>,
    /// The process group that each service's start has left running.
    pub(super) leftovers: Locked<BTreeMap<ResourceId, LeftoverGroup>>,
    /// Without a run directory, nothing is saved for the next daemon.
    pub(super) run_dir: Option<PathBuf>,
}

impl ExecutorContext {
    /// Gives the supervisor an input, and handles the events that result.
    pub(super) fn supervise<T>(&self, input: impl FnOnce(&mut Supervisor) -> T) -> T {
        let mut supervisor = self.supervisor.lock();
        let result = input(&mut supervisor);
        while let Some(event) = supervisor.poll_event() {
            self.handle(event, &supervisor);
        }
        result
    }

    /// Waits for a turn at a locked service. All tasks run on one thread, so no event can come between
    /// the supervisor's answer and this call.
    pub(super) async fn wait_for(&self, resource: ResourceId) {
        let queue = Arc::clone(self.waiters.lock().entry(resource).or_default());
        queue.notified().await;
    }

    fn handle(&self, event: Event, supervisor: &Supervisor) {
        match event {
            Event::Log(severity, text) => self.log(log_level(severity), text),
            Event::ChangeProblem { key, problem } => {
                let _ = self.reports.send(change_findings::failed(key, problem));
            }
            Event::Save(part) => {
                if let Some(run_dir) = &self.run_dir {
                    // An unwritable directory was reported when the daemon started.
                    let _ = reload::save(run_dir, supervisor, part);
                }
            }
            Event::Remove(group) => {
                if let Some(runner) = self.outdated.lock().get(&group).and_then(Weak::upgrade) {
                    tokio::spawn(async move { runner.execute(Removal::new(group)).await });
                }
            }
            Event::TakeOver { group, label } => {
                if let Some(services) = self.unmanaged.lock().remove(&group) {
                    tokio::spawn(services.adopt(label, self.reports.clone()));
                }
            }
            Event::Unlocked(resource) => {
                if let Some(queue) = self.waiters.lock().get(&resource) {
                    queue.notify_one();
                }
            }
            Event::Unblocked => {
                self.unblocked.notify_waiters();
                self.waiters
                    .lock()
                    .values()
                    .for_each(|queue| queue.notify_waiters());
            }
        }
    }

    /// Logs a line. It is dropped if the main loop has exited.
    pub fn log(&self, level: LogLevel, text: String) {
        let _ = self.reports.send(TaskReport::Log { level, text });
    }

    /// Reports that a group has reached `stage`, for the timeline of the last decision to start or
    /// stop it.
    pub fn reached(&self, group: GroupId, stage: DecisionStage) {
        let _ = self.reports.send(TaskReport::Reached { group, stage });
    }

    /// Reports that a running service has failed.
    pub fn failed(&self, group: GroupId, why: String) {
        let _ = self.reports.send(TaskReport::Input(Input::ResourceFailed {
            group,
            why: clean(&why, 500),
        }));
    }

    /// Reports that an administrator or a package upgrade has stopped a running service.
    pub fn stopped(&self, group: GroupId, why: &str) {
        let why = clean(why, 500);
        let _ = self
            .reports
            .send(TaskReport::Input(Input::ResourceStopped { group, why }));
    }

    /// Reports the outcome of a job.
    pub fn done(&self, id: JobId, group: GroupId, outcome: JobOutcome) {
        let _ = self
            .reports
            .send(TaskReport::Input(Input::JobDone { id, group, outcome }));
    }
}

fn log_level(severity: Severity) -> LogLevel {
    match severity {
        Severity::Info => LogLevel::Info,
        Severity::Notice => LogLevel::Notice,
        Severity::Warning => LogLevel::Warn,
        Severity::Error => LogLevel::Error,
        Severity::Critical => LogLevel::Crit,
    }
}
