//! The state file `started-with`, which has this node's files and packages as they were when each group last
//! ran here. Once they change, that run no longer shows that the group would start.

use crate::readiness::evidence_file::{EvidenceFile, FileDescription};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use systole_drivers::probe::inventory::NodeSetup;
use systole_drivers::reports::TaskReport;
use systole_types::GroupId;
use tokio::sync::mpsc::UnboundedSender;

const FILE: FileDescription = FileDescription {
    name: "started-with",
    // It has digests of private files.
    is_private: true,
    if_unreadable: "earlier changes of this node go unnoticed. Run a drill.",
    if_unwritable: "the record of this node's files and packages cannot be saved",
};

/// The setup with which each group has last run on this node.
#[derive(Debug)]
pub struct StartedSetups {
    setups: BTreeMap<GroupId, NodeSetup>,
    changed: BTreeSet<GroupId>,
    file: EvidenceFile,
}

impl StartedSetups {
    /// Reads the file.
    pub fn open(state_dir: &Path, reports: UnboundedSender<TaskReport>) -> StartedSetups {
        let (file, stored): (_, Vec<(GroupId, NodeSetup)>) =
            EvidenceFile::open(state_dir, FILE, reports);
        StartedSetups {
            setups: stored.into_iter().collect(),
            changed: BTreeSet::new(),
            file,
        }
    }

    /// Forgets the groups that are no longer configured.
    pub fn retain(&mut self, is_configured: impl Fn(GroupId) -> bool) {
        self.setups.retain(|group, _| is_configured(*group));
        self.changed.retain(|group| is_configured(*group));
    }

    /// Records the setup with which the group runs here. If it is unknown, the next comparison stands in.
    pub fn record_run(&mut self, group: GroupId, setup: Option<NodeSetup>) {
        self.changed.remove(&group);
        if self.setups.get(&group) == setup.as_ref() {
            return;
        }
        match setup {
            Some(setup) => self.setups.insert(group, setup),
            None => self.setups.remove(&group),
        };
        self.file.save(Vec::from_iter(self.setups.clone()));
    }

    /// Records the setup of this standby. Returns a changed item, unless a change was known before.
    pub fn record_standby(&mut self, group: GroupId, setup: NodeSetup) -> Option<String> {
        let Some(started_with) = self.setups.get(&group) else {
            self.record_run(group, Some(setup));
            return None;
        };
        let Some(item) = setup.change_since(started_with) else {
            self.changed.remove(&group);
            return None;
        };
        self.changed.insert(group).then(|| item.to_owned())
    }

    /// Returns the groups for which this node has changed since they ran here.
    pub fn changed(&self) -> &BTreeSet<GroupId> {
        &self.changed
    }

    /// Waits up to `within` for a pending write.
    pub fn close(&mut self, within: Duration) {
        self.file.close(within);
    }
}
