//! Remembers which groups have run here during the current maintenance, so that they start again after
//! a reboot. Without the list, they start when the maintenance ends.

use super::writer::StateFileWriter;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_host::state::{self, DiskDirectory, StateStore, WriterProcess, grants};
use systole_io::files;
use systole_protocol::bridge::StartupMessage;
use systole_types::{GroupId, MaintenanceRecord};
use tokio::sync::mpsc::UnboundedSender;

/// The list in the state directory, and a marker in the run directory, which a boot removes.
const FILE: &str = "maintained";

/// The state file `maintained`.
#[derive(Debug)]
pub struct MaintainedGroups {
    state_dir: PathBuf,
    run_dir: PathBuf,
    groups: BTreeSet<GroupId>,
    is_marked: bool,
    /// Started on demand, because most daemons never see a maintenance.
    writer: Option<StateFileWriter>,
    reports: UnboundedSender<TaskReport>,
}

impl MaintainedGroups {
    /// Creates an empty list, and leaves the file as it is.
    pub fn new(startup: &StartupMessage, reports: UnboundedSender<TaskReport>) -> Self {
        MaintainedGroups {
            state_dir: startup.state_dir.clone(),
            run_dir: startup.run_dir.clone(),
            groups: BTreeSet::new(),
            is_marked: false,
            writer: None,
            reports,
        }
    }

    /// Reads the list, and returns it if a reboot has ended its groups. What has stopped without a
    /// reboot is the administrator's business.
    pub fn load(&mut self, maintenance: Option<&MaintenanceRecord>) -> Option<Vec<GroupId>> {
        self.groups = state::load_record(&self.state_dir, FILE).ok()??;
        self.restrict_to(maintenance);

        let has_booted = !files::exists(self.run_dir.join(FILE)).ok()?;
        (has_booted && !self.groups.is_empty()).then(|| self.groups.iter().copied().collect())
    }

    /// Adds groups that run here under maintenance.
    pub fn add(&mut self, groups: &[GroupId]) {
        // Without the marker, a restart of the daemon would look like a boot.
        self.is_marked = self.is_marked || state::save_runtime(&self.run_dir, FILE, &()).is_ok();
        if self.is_marked && groups.iter().any(|group| !self.groups.contains(group)) {
            self.groups.extend(groups);
            self.save();
        }
    }

    /// Forgets the groups whose maintenance is over.
    pub fn restrict_to(&mut self, maintenance: Option<&MaintenanceRecord>) {
        let before = self.groups.len();
        self.groups
            .retain(|group| maintenance.is_some_and(|record| record.covers(*group)));
        if self.groups.len() != before {
            self.save();
        }
    }

    /// Waits up to `within` for pending writes.
    pub fn close(&mut self, within: Duration) {
        if let Some(writer) = &mut self.writer {
            writer.close(within);
        }
    }

    fn save(&mut self) {
        let text = grants::text(&self.groups);
        let writer = self.writer.get_or_insert_with(|| {
            let store = StateStore::new(DiskDirectory::new(&self.state_dir), WriterProcess::Hands);
            let lost = "cannot save which groups run here, so they would not start after a reboot during maintenance";
            StateFileWriter::start(store, FILE, lost, self.reports.clone())
        });
        writer.save(|| text);
    }
}
