//! The state files that hold the observer's saved evidence.

use super::evidence_file::{EvidenceFile, FileDescription};
use std::path::Path;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_observer::saved::SavedEvidence;
use tokio::sync::mpsc::UnboundedSender;

const PORTS: FileDescription = FileDescription {
    name: "ports",
    is_private: false,
    if_unreadable: "service ports will be detected again. No action is needed.",
    if_unwritable: "the list of service ports cannot be saved",
};
const RUNS: FileDescription = FileDescription {
    name: "served",
    is_private: false,
    if_unreadable: "the standby is not verified until the next drill.",
    if_unwritable: "the record of where each group has run cannot be saved",
};
const SETUPS: FileDescription = FileDescription {
    name: "started-with",
    // It has digests of private files.
    is_private: true,
    if_unreadable: "earlier changes of this node go unnoticed. Run a drill.",
    if_unwritable: "the record of this node's files and packages cannot be saved",
};
const MOUNTS: FileDescription = FileDescription {
    name: "peer-mounts",
    is_private: false,
    if_unreadable: "make sure that the disks and shares of the services are mounted on this node.",
    if_unwritable: "the list of the mounts that the services need cannot be saved",
};

/// The files, and what was last written to them.
#[derive(Debug)]
pub struct EvidenceStore {
    content: SavedEvidence,
    ports: EvidenceFile,
    runs: EvidenceFile,
    setups: EvidenceFile,
    mounts: EvidenceFile,
}

impl EvidenceStore {
    /// Reads the files. An unreadable one is logged, and gives no evidence.
    pub fn open(state_dir: &Path, reports: &UnboundedSender<TaskReport>) -> EvidenceStore {
        let (ports, by_address) = EvidenceFile::open(state_dir, PORTS, reports.clone());
        let (runs, run_list) = EvidenceFile::open::<Vec<_>>(state_dir, RUNS, reports.clone());
        let (setups, setup_list) = EvidenceFile::open::<Vec<_>>(state_dir, SETUPS, reports.clone());
        let (mounts, mount_list) = EvidenceFile::open::<Vec<_>>(state_dir, MOUNTS, reports.clone());

        let content = SavedEvidence {
            ports: by_address,
            runs: run_list.into_iter().collect(),
            setups: setup_list.into_iter().collect(),
            mounts: mount_list.into_iter().collect(),
        };
        EvidenceStore {
            content,
            ports,
            runs,
            setups,
            mounts,
        }
    }

    /// Returns the content of the files.
    pub fn content(&self) -> &SavedEvidence {
        &self.content
    }

    /// Writes the files whose content has changed.
    pub fn save(&mut self, evidence: &SavedEvidence) {
        if self.content == *evidence {
            return;
        }

        let before = std::mem::replace(&mut self.content, evidence.clone());
        let SavedEvidence {
            ports,
            runs,
            setups,
            mounts,
        } = evidence.clone();
        if ports != before.ports {
            self.ports.save(ports);
        }
        if runs != before.runs {
            self.runs.save(Vec::from_iter(runs));
        }
        if setups != before.setups {
            self.setups.save(Vec::from_iter(setups));
        }
        if mounts != before.mounts {
            self.mounts.save(Vec::from_iter(mounts));
        }
    }

    /// Waits up to `within` for each pending write.
    pub fn close(&mut self, within: Duration) {
        for file in [
            &mut self.ports,
            &mut self.runs,
            &mut self.setups,
            &mut self.mounts,
        ] {
            file.close(within);
        }
    }
}
