//! Persists the quorum mode and the write grants (permissions to commit without the replica). The
//! core acts on them only once they are on disk.

use super::writer::StateFileWriter;
use systole_drivers::reports::TaskReport;
use systole_host::state::{DiskDirectory, StateStore, WriterProcess, grants, rule};
use systole_protocol::bridge::StartupMessage;
use systole_types::grant::GrantRecord;
use systole_types::{GroupId, Input, QuorumRecord};
use tokio::sync::mpsc::UnboundedSender;

/// The writers of the state files for the quorum mode (`rule`) and for the replicas' write grants
/// (`rights`).
#[derive(Debug)]
pub struct QuorumFiles {
    /// The writer of the quorum mode, or `None` if the cluster has no witness or third node.
    rule: Option<StateFileWriter>,
    /// The writer of the write grants, or `None` if no group has replicated data.
    grants: Option<StateFileWriter>,
}

impl QuorumFiles {
    /// Starts the writers that the configuration needs.
    pub fn new(startup: &StartupMessage, reports: &UnboundedSender<TaskReport>) -> QuorumFiles {
        let store =
            || StateStore::new(DiskDirectory::new(&startup.state_dir), WriterProcess::Hands);
        let start_writer =
            |file, lost| StateFileWriter::start(store(), file, lost, reports.clone());
        let core = &startup.configuration.core;
        let has_replicas = core.groups.iter().any(|group| group.replica.is_some());
        QuorumFiles {
            rule: (core.quorum.is_some()).then(|| {
                start_writer(rule::RULE, "cannot save the quorum state, so quorum cannot be enabled or disabled")
            }),
            grants: has_replicas.then(|| {
                start_writer(
                    grants::GRANTS_FILE,
                    "cannot save which node has the current data, so this node cannot run without its replica",
                )
            }),
        }
    }

    /// Persists the quorum rule, then confirms that to the core.
    pub fn save_rule(&self, agreed: QuorumRecord) {
        let Some(file) = &self.rule else { return };
        file.save_then(
            move || rule::text(agreed),
            Some(TaskReport::Input(Input::RuleWritten { agreed })),
        );
    }

    /// Persists the write grants, then confirms that to the core.
    pub fn save_grants(&self, records: Vec<(GroupId, GrantRecord)>) {
        let Some(file) = &self.grants else { return };
        let text = grants::text(&records);
        file.save_then(
            move || text,
            Some(TaskReport::Input(Input::GrantsWritten { records })),
        );
    }
}
