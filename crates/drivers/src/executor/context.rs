//! State that all groups share, and their channel to the main loop.

use super::deadlines::AdoptionDeadline;
use super::reload;
use super::shared_services::SharedServices;
use super::standby::StandbyFindings;
use crate::network::ServiceNetwork;
use crate::network::forwarding::PortForwarder;
use crate::services::ServiceReporter;
use crate::task::Locked;
use crate::work::TaskReport;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::DecisionStage;
use systole_protocol::text::clean;
use systole_supervisor::maintenance::Maintenance;
use systole_types::{GroupId, Input, JobId, JobOutcome};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

/// The context of every group's runner.
#[derive(Debug)]
pub struct ExecutorContext {
    pub network: ServiceNetwork,
    pub forwarder: PortForwarder,
    pub reports: UnboundedSender<TaskReport>,
    pub services: ServiceReporter,
    pub standby: StandbyFindings,
    pub shared_services: SharedServices,
    /// The persisted group definitions, or `None` without a run directory.
    pub(super) groups_file: Option<reload::GroupsFile>,
    pub(super) started: Instant,
    pub(super) maintenance: Locked<Maintenance>,
    pub(super) adoption_deadline: Locked<AdoptionDeadline>,
}

impl ExecutorContext {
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
