//! Lists what a running group uses on its active node, and looks for the same on a standby
//! (decision 57).
//!
//! The list comes from the kernel, the package manager and Docker, and from the paths that
//! configuration files name. Nothing here knows a particular product. Both nodes describe an item with
//! the same function, `MachineView::state_of`.

mod author;
mod backends;
mod collect;
mod compare;
mod config_files;
mod machine;
mod mounts;
mod packages;
mod programs;
mod sources;
#[cfg(test)]
mod tests;

pub use compare::ServiceComparison;

use crate::services::agent::ServiceAgent;
use crate::services::group::GroupServices;
use crate::services::ports::{RunningService, processes_by_service};
use crate::task::BlockingWorker;
use machine::MachineView;
use packages::PackageCache;
use sources::{CollectionScope, ServiceSources};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;
use systole_observer::inventory::FileStamps;
use systole_observer::inventory::GroupInventory;

/// The time after which a disk or a network mount counts as hung.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// The time for which the quick checks wait for the state of files.
const STAMP_TIMEOUT: Duration = Duration::from_secs(1);
/// These change when a unit is masked or overridden, and when a package is changed.
const ALWAYS_STAMPED: [&str; 2] = ["/etc/systemd/system", "/var/lib/dpkg/status"];

/// Takes and compares the inventories of all groups of this node.
#[derive(Debug, Default)]
pub struct Inspector {
    worker: BlockingWorker<PackageCache>,
    /// Has its own thread, because the quick checks must not wait for an inventory.
    stamper: BlockingWorker<()>,
}

/// Files could not be examined in time.
#[derive(Debug, thiserror::Error)]
#[error("examining its files takes too long; check the disks and the network mounts")]
pub struct InventoryTimeout;

/// Returns whether a service has an inventory. A replica's driver checks the standby by itself.
pub fn applies_to(agent: &ServiceAgent) -> bool {
    agent.replica.is_none()
}

impl Inspector {
    /// Returns a number for each file that changes when the file does, or `None` if a file system hangs.
    pub async fn stamp(&self, mut files: BTreeSet<PathBuf>) -> Option<FileStamps> {
        files.extend(ALWAYS_STAMPED.map(PathBuf::from));
        let work = move |(): &mut ()| {
            let mut stamps = FileStamps::new();
            for file in files {
                let mut hasher = DefaultHasher::new();
                match file.metadata() {
                    Ok(found) => (found.ino(), found.ctime(), found.ctime_nsec()).hash(&mut hasher),
                    Err(error) => error.kind().hash(&mut hasher),
                }
                stamps.insert(file, hasher.finish());
            }
            stamps
        };
        self.stamper.run(STAMP_TIMEOUT, work).await
    }

    /// Takes the inventory of a group that runs here. It leaves out what lies on `moving_disks`. Files that
    /// not everybody may read get a digest only if the messages between the nodes are encrypted.
    ///
    /// # Errors
    /// A file system hangs.
    pub async fn collect(
        &self,
        group: &GroupServices<'_>,
        moving_disks: Vec<PathBuf>,
        is_encrypted: bool,
    ) -> Result<GroupInventory, InventoryTimeout> {
        let running = RunningService::all_of(group);
        let mut all_sources = Vec::new();
        for (index, agent) in group.agents().filter(|(_, agent)| applies_to(agent)) {
            let sources = ServiceSources::of(group, index, agent).await;
            all_sources.push((agent.resource.clone(), sources));
        }

        let mut scope = CollectionScope {
            moving_disks,
            is_encrypted,
        };
        let work = move |packages: &mut PackageCache| {
            for (_, sources) in &mut all_sources {
                scope.exclude_mounts_of(sources);
            }

            let mut processes = processes_by_service(&running);
            let mut machine = MachineView::new(packages);
            let mut services = Vec::new();
            for (word, sources) in all_sources {
                let processes = processes.remove(&word).unwrap_or_default();
                services.push(collect::service(&mut machine, &scope, sources, &processes));
            }
            GroupInventory { services }
        };
        let mut inventory = self
            .worker
            .run(TIMEOUT, work)
            .await
            .ok_or(InventoryTimeout)?;

        for service in &mut inventory.services {
            service.backends = backends::reached(&service.backends).await;
        }
        Ok(inventory)
    }

    /// Looks on this node for the items of a peer's inventory. There is one result for each service.
    ///
    /// # Errors
    /// A file system hangs.
    pub async fn compare(
        &self,
        inventory: GroupInventory,
        limit: Duration,
    ) -> Result<Vec<ServiceComparison>, InventoryTimeout> {
        let mut unreached = Vec::new();
        for service in &inventory.services {
            unreached.push(backends::unreached(&service.backends).await);
        }

        let work = move |packages: &mut PackageCache| {
            let mut machine = MachineView::new(packages);
            let mut comparisons = Vec::new();
            for (service, backends) in inventory.services.iter().zip(unreached) {
                let mut comparison = compare::service(&mut machine, service);
                // A backend may admit only the service address, so this is no fault.
                let names = backends
                    .iter()
                    .map(|at| format!("the way to {at} (no answer)"));
                comparison.different.splice(..0, names);
                comparisons.push(comparison);
            }
            comparisons
        };
        self.worker.run(limit, work).await.ok_or(InventoryTimeout)
    }
}
