//! What all groups share: the supervisor, the network, and their channel to the main loop.

use super::adoption::UnmanagedServices;
use super::group::GroupRunner;
use super::{change_findings, state_file};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;
use systole_drivers::network::ServiceNetwork;
use systole_drivers::network::forwarding::PortForwarder;
use systole_drivers::reports::TaskReport;
use systole_drivers::services::activity::ServiceReporter;
use systole_drivers::task::{Locked, Task};
use systole_host::machine::processes::LeftoverGroup;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::DecisionStage;
use systole_protocol::text::clean;
use systole_supervisor::groups::{
    Event, GroupHandle, ResourceId, SaveUrgency, Severity, Supervisor,
};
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
    pub(super) supervisor: Locked<Supervisor>,
    /// Wakes the jobs that wait for the supervisor.
    pub(super) unblocked: Notify,
    /// Wakes the commands that wait for the result of a change, after each input.
    pub(super) progressed: Notify,
    /// The queue of the procedures that wait for each service.
    pub(super) waiters: Locked<BTreeMap<ResourceId, Arc<Notify>>>,
    /// The runners of the definitions that the last edit has replaced or removed.
    pub(super) outdated: Locked<BTreeMap<GroupHandle, Weak<GroupRunner>>>,
    /// The procedures that stop those definitions.
    pub(super) removals: Locked<BTreeMap<GroupHandle, Task>>,
    pub(super) unmanaged: Locked<BTreeMap<GroupHandle, UnmanagedServices>>,
    /// The process group that each service's start has left running.
    pub(super) leftovers: Locked<BTreeMap<ResourceId, LeftoverGroup>>,
    /// Without a run directory, nothing is saved for the next daemon.
    pub(super) run_dir: Option<PathBuf>,
    pub(super) saving: Locked<Saving>,
}

/// The progress of saving the supervisor's state.
#[derive(Debug, Default)]
pub struct Saving {
    /// The task that saves the changes which are not urgent.
    scheduled: Option<Task>,
    /// The last attempt has failed, which was logged.
    has_failed: bool,
}

/// Changes within this time are saved together, because the file holds all groups.
const SAVE_DELAY: Duration = Duration::from_millis(50);

impl ExecutorContext {
    /// Gives the supervisor an input, and handles the events that result.
    pub(super) fn supervise<T>(self: &Arc<Self>, input: impl FnOnce(&mut Supervisor) -> T) -> T {
        let mut supervisor = self.supervisor.lock();
        let result = input(&mut supervisor);
        while let Some(event) = supervisor.poll_event() {
            self.handle(event, &supervisor);
        }
        self.progressed.notify_waiters();
        result
    }

    /// Waits for a turn at a locked service. All tasks run on one thread, so no event can come between
    /// the supervisor's answer and this call.
    pub(super) async fn wait_for(&self, resource: ResourceId) {
        let queue = Arc::clone(self.waiters.lock().entry(resource).or_default());
        queue.notified().await;
    }

    fn handle(self: &Arc<Self>, event: Event, supervisor: &Supervisor) {
        match event {
            Event::Log(severity, text) => self.log(log_level(severity), text),
            Event::ChangeProblem { key, problem } => {
                let _ = self.reports.send(change_findings::failed(key, problem));
            }
            Event::Save(SaveUrgency::Immediately) => self.save(supervisor),
            Event::Save(SaveUrgency::Soon) => self.save_soon(),
            Event::Remove(group) => {
                if let Some(runner) = self.outdated.lock().get(&group).and_then(Weak::upgrade) {
                    let task = Task::spawn(async move { runner.remove().await });
                    self.removals.lock().insert(group, task);
                }
            }
            Event::Removed(group) => {
                let _ = self
                    .reports
                    .send(TaskReport::Input(Input::GroupRemoved { group }));
            }
            Event::TellCore(input) => _ = self.reports.send(TaskReport::Input(*input)),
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

    /// Cancels the removal of a definition that a reload has retired, and forgets its runner.
    pub(super) fn forget(&self, handle: GroupHandle) {
        self.removals.lock().remove(&handle);
        self.outdated.lock().remove(&handle);
        self.unmanaged.lock().remove(&handle);
    }

    /// Cancels the removals, and saves the changes that are still waiting for that.
    pub(super) fn close(&self) {
        self.removals.lock().clear();
        let is_outdated = self.saving.lock().scheduled.is_some();
        if is_outdated {
            self.save(&self.supervisor.lock());
        }
    }

    fn save_soon(self: &Arc<Self>) {
        let mut saving = self.saving.lock();
        if saving.scheduled.is_some() || self.run_dir.is_none() {
            return;
        }

        let context = Arc::clone(self);
        saving.scheduled = Some(Task::spawn(async move {
            tokio::time::sleep(SAVE_DELAY).await;
            context.save(&context.supervisor.lock());
        }));
    }

    fn save(&self, supervisor: &Supervisor) {
        let Some(run_dir) = &self.run_dir else {
            return;
        };
        let result = state_file::write(run_dir, &supervisor.saved_state());

        let mut saving = self.saving.lock();
        saving.scheduled = None;
        let had_failed = std::mem::replace(&mut saving.has_failed, result.is_err());
        if let Err(error) = result
            && !had_failed
        {
            let text = format!(
                "cannot write to {}: {error}. Until that is fixed, the next daemon will not stop resources that \
                 are removed from haresources, and will restart the groups without a service address",
                run_dir.display()
            );
            self.log(LogLevel::Warn, text);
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
