//! The state file `ports`, which lists the addresses and ports that have answered a probe, so that
//! their failure is still reported after a daemon restart.

use super::address::ServiceAddress;
use super::evidence_file::{EvidenceFile, FileDescription};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use systole_config::ResourceGroup;
use systole_drivers::reports::TaskReport;
use systole_types::GroupId;
use systole_types::readiness::service::ProvenTargets;
use tokio::sync::mpsc::UnboundedSender;

const FILE: FileDescription = FileDescription {
    name: "ports",
    is_private: false,
    if_unreadable: "service ports will be detected again. No action is needed.",
    if_unwritable: "the list of service ports cannot be saved",
};

type Content = BTreeMap<IpAddr, StoredProbe>;

/// What is stored for one service address: a hash of its group's resources, the targets that have
/// answered a probe, and whether the address has ever answered this node.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct StoredProbe(GroupId, ProvenTargets, #[serde(default)] bool);

/// The file's content and its background writer.
#[derive(Debug)]
pub struct PortsFile {
    content: Content,
    file: EvidenceFile,
}

/// Hashes a group's resources. Stored ports are discarded when the hash changes, so that a service
/// removed from haresources is no longer probed.
pub fn fingerprint(group: &ResourceGroup) -> GroupId {
    GroupId::of_key(
        &group
            .resources
            .iter()
            .map(|resource| resource.word.as_str())
            .collect::<Vec<_>>()
            .join(" "),
    )
}

impl PortsFile {
    /// Reads the file. An unreadable one is logged and treated as empty.
    pub fn open(state_dir: &Path, reports: UnboundedSender<TaskReport>) -> PortsFile {
        let (file, content) = EvidenceFile::open(state_dir, FILE, reports);
        PortsFile { content, file }
    }

    /// Returns the targets at `ip` that have answered a probe, and whether `ip` has answered this
    /// node. Both are reset if the group's resources have changed.
    pub fn proven(&self, ip: IpAddr, fingerprint: GroupId) -> (ProvenTargets, bool) {
        match self.content.get(&ip) {
            Some(StoredProbe(stored, proven, has_probed)) if *stored == fingerprint => {
                (proven.clone(), *has_probed)
            }
            _ => (ProvenTargets::default(), false),
        }
    }

    /// Writes the file if its content has changed.
    pub fn save<'a>(&mut self, addresses: impl Iterator<Item = &'a ServiceAddress>) {
        let entry = |address: &ServiceAddress| {
            (
                address.id.ip,
                StoredProbe(
                    address.fingerprint,
                    address.proven.clone(),
                    address.has_probed,
                ),
            )
        };
        let content: Content = addresses
            .filter(|address| address.counts() && address.id.public_of.is_none())
            .map(entry)
            .collect();
        if content != self.content {
            self.content.clone_from(&content);
            self.file.save(content);
        }
    }

    /// Waits up to `within` for a pending write.
    pub fn close(&mut self, within: Duration) {
        self.file.close(within);
    }
}
