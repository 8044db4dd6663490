//! The file `adoption`: services that stay with the service manager until their group first starts
//! or stops on this node (decision 52).

use super::{WriterProcess, load_record, save_record};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use systole_config::{Resource, ResourceGroup};
use systole_io::files;

const FILE: &str = "adoption";

/// A group whose services Systole has not taken over yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingAdoption {
    /// The identities of the resources. They find the group even after an edit has changed its key.
    resources: BTreeSet<String>,
    /// The units to disable at boot then.
    pub units: Vec<String>,
    /// The node had a service address of the group before the setup, and keeps it until then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_address: bool,
}

impl PendingAdoption {
    /// Describes a group and its enabled units.
    pub fn new(group: &ResourceGroup, units: Vec<String>) -> PendingAdoption {
        let resources = group
            .resources
            .iter()
            .filter_map(Resource::identity)
            .collect();
        PendingAdoption {
            resources,
            units,
            has_address: false,
        }
    }

    /// Returns whether a group may stay unmanaged. A disk may not, because a peer that starts the
    /// group would mount it a second time. A volume is not mounted before its first start.
    pub fn is_possible(group: &ResourceGroup) -> bool {
        let may_be_mounted = |resource: &Resource| resource.is_disk() && !resource.is_volume();
        !group.resources.iter().any(may_be_mounted)
    }

    /// Returns whether the entry is for this group.
    pub fn covers(&self, group: &ResourceGroup) -> bool {
        let mut identities = group.resources.iter().filter_map(Resource::identity);
        Self::is_possible(group) && identities.any(|identity| self.resources.contains(&identity))
    }
}

/// Reads the entries.
///
/// # Errors
/// The file is unreadable or damaged.
pub fn read(state_dir: &Path) -> files::Result<Vec<PendingAdoption>> {
    Ok(load_record(state_dir, FILE)?.unwrap_or_default())
}

/// Replaces the entries. Without any, the file is removed.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write(
    state_dir: &Path,
    writer: WriterProcess,
    pending: &[PendingAdoption],
) -> files::Result<()> {
    if !pending.is_empty() {
        return save_record(state_dir, FILE, writer, &pending);
    }
    if files::remove(state_dir.join(FILE))? {
        files::sync(state_dir)?;
    }
    Ok(())
}
