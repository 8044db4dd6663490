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
use std::path::PathBuf;
use std::time::Duration;
use systole_observer::inventory::GroupInventory;

/// The time after which a disk or a network mount counts as hung.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Takes and compares the inventories of all groups of this node.
#[derive(Debug, Default)]
pub struct Inspector(BlockingWorker<PackageCache>);

/// Files could not be examined in time.
#[derive(Debug, thiserror::Error)]
#[error("examining its files takes too long; check the disks and the network mounts")]
pub struct InventoryTimeout;

/// Returns whether a service has an inventory. A replica's driver checks the standby by itself.
pub fn applies_to(agent: &ServiceAgent) -> bool {
    agent.replica.is_none()
}

impl Inspector {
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
        let mut inventory = self.0.run(TIMEOUT, work).await.ok_or(InventoryTimeout)?;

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
        self.0.run(limit, work).await.ok_or(InventoryTimeout)
    }
}
