//! The state files that hold the observer's saved evidence.

mod file;
mod good_sites;
mod incidents;

use file::{EvidenceFile, FileDescription};
use incidents::StoredIncidents;
use std::path::PathBuf;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_observer::saved::SavedEvidence;
use systole_protocol::bridge::StartupMessage;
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
    // Its paths may lie in private directories.
    is_private: true,
    if_unreadable: "make sure that the disks and shares of the services are mounted on this node.",
    if_unwritable: "the list of the mounts that the services need cannot be saved",
};
const FIREWALLS: FileDescription = FileDescription {
    name: "firewall",
    is_private: false,
    if_unreadable: "make sure that this node's firewall admits the service ports.",
    if_unwritable: "the list of the ports that the firewall admits cannot be saved",
};

const FINDINGS: FileDescription = FileDescription {
    name: "findings",
    is_private: true,
    if_unreadable: "the status omits earlier problems until their checks have run again.",
    if_unwritable: "the unresolved problems cannot be saved",
};
const SPLIT_BRAINS: FileDescription = FileDescription {
    name: "split-brains",
    is_private: false,
    if_unreadable: "the status may omit an earlier split brain. To look for one, run: systole history",
    if_unwritable: "cannot save the record of a split brain",
};
const INCIDENTS: FileDescription = FileDescription {
    name: "incidents",
    is_private: true,
    if_unreadable: "the status page counts availability from today.",
    if_unwritable: "cannot save the incidents",
};

/// The files, and what was last written to them.
#[derive(Debug)]
pub struct EvidenceStore {
    content: SavedEvidence,
    ports: EvidenceFile,
    runs: EvidenceFile,
    setups: EvidenceFile,
    mounts: EvidenceFile,
    firewalls: EvidenceFile,
    findings: EvidenceFile,
    split_brains: EvidenceFile,
    incidents: EvidenceFile,
    run_dir: PathBuf,
}

impl EvidenceStore {
    /// Reads the files. An unreadable one is logged, and gives no evidence.
    pub fn open(startup: &StartupMessage, reports: &UnboundedSender<TaskReport>) -> EvidenceStore {
        let state_dir = &startup.state_dir;
        let (ports, by_address) = EvidenceFile::open(state_dir, PORTS, reports.clone());
        let (runs, run_list) = EvidenceFile::open::<Vec<_>>(state_dir, RUNS, reports.clone());
        let (setups, setup_list) = EvidenceFile::open::<Vec<_>>(state_dir, SETUPS, reports.clone());
        let (mounts, mount_list) = EvidenceFile::open::<Vec<_>>(state_dir, MOUNTS, reports.clone());
        let (firewalls, firewall_list) =
            EvidenceFile::open::<Vec<_>>(state_dir, FIREWALLS, reports.clone());

        let (findings, finding_list) = EvidenceFile::open(state_dir, FINDINGS, reports.clone());
        let (split_brains, split_brain_list) =
            EvidenceFile::open::<Vec<_>>(state_dir, SPLIT_BRAINS, reports.clone());
        let (incidents, stored) =
            EvidenceFile::open::<Option<StoredIncidents>>(state_dir, INCIDENTS, reports.clone());

        let content = SavedEvidence {
            ports: by_address,
            runs: run_list.into_iter().collect(),
            setups: setup_list.into_iter().collect(),
            mounts: mount_list.into_iter().collect(),
            firewalls: firewall_list.into_iter().collect(),
            findings: finding_list,
            good_sites: good_sites::read(startup),
            split_brains: split_brain_list.into_iter().collect(),
            incidents: stored.and_then(|it| it.redacted(&startup.configuration)),
        };
        EvidenceStore {
            content,
            ports,
            runs,
            setups,
            mounts,
            firewalls,
            findings,
            split_brains,
            incidents,
            run_dir: startup.run_dir.clone(),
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
            firewalls,
            findings,
            good_sites,
            split_brains,
            incidents,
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
        if firewalls != before.firewalls {
            self.firewalls.save(Vec::from_iter(firewalls));
        }
        if findings != before.findings {
            self.findings.save(findings);
        }
        if good_sites != before.good_sites {
            good_sites::write(&self.run_dir, &good_sites);
        }
        if split_brains != before.split_brains {
            self.split_brains.save(Vec::from_iter(split_brains));
        }
        if incidents != before.incidents {
            self.incidents.save(incidents.map(StoredIncidents::of));
        }
    }

    /// Waits up to `within` for each pending write.
    pub fn close(&mut self, within: Duration) {
        for file in [
            &mut self.ports,
            &mut self.runs,
            &mut self.setups,
            &mut self.mounts,
            &mut self.firewalls,
            &mut self.findings,
            &mut self.split_brains,
            &mut self.incidents,
        ] {
            file.close(within);
        }
    }
}
