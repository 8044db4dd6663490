//! State that all groups share, and their channel to the main loop.

use super::common::Commons;
use super::lines;
use super::standby::StandbyFindings;
use crate::bridge::Level;
use crate::hands::network::Network;
use crate::hands::services::Services;
use crate::hands::work::Report;
use crate::protocol::decision::Stage;
use crate::text::clean;
use systole_core::{GroupId, Input, JobId, Outcome};
use tokio::sync::mpsc::UnboundedSender;

/// The context of every group's runner.
#[derive(Debug)]
pub struct Shared {
    pub network: Network,
    pub reports: UnboundedSender<Report>,
    pub services: Services,
    pub standby: StandbyFindings,
    pub commons: Commons,
    /// The persisted group definitions, or `None` without a run directory.
    pub(super) book: Option<lines::Book>,
}

impl Shared {
    /// Logs a line. It is dropped if the main loop has exited.
    pub fn note(&self, level: Level, text: String) {
        let _ = self.reports.send(Report::Note { level, text });
    }

    /// Reports a milestone in the timeline of a group's last decision.
    pub fn reached(&self, group: GroupId, stage: Stage) {
        let _ = self.reports.send(Report::Reached { group, stage });
    }

    /// Reports that a running service has failed.
    pub fn failed(&self, group: GroupId, why: String) {
        let _ = self.reports.send(Report::News(Input::ResourceFailed { group, why: clean(&why, 500) }));
    }

    /// Reports the outcome of a job.
    pub fn done(&self, id: JobId, group: GroupId, outcome: Outcome) {
        let _ = self.reports.send(Report::News(Input::JobDone { id, group, outcome }));
    }
}
