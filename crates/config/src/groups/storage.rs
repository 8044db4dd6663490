//! Classifies a group's storage, and warns about databases whose data is at risk.

use super::GroupBuilder;
use super::exclusive::{
    is_database, is_harmless_mount, is_in_memory, is_replicated_disk, unknown_file_system,
};
use super::replica::span_of;
use crate::configuration::{Resource, ResourceGroup};
use crate::diagnostic::Severity;
use crate::haresources::GroupEntry;
use std::ops::Range;
use systole_types::grant::ReplicaSettings;
use systole_types::level::StorageKind;

/// Classifies a group's storage. If the group has a disk, its database is assumed to store its
/// files there.
pub(crate) fn of(
    resources: &[Resource],
    replica: Option<ReplicaSettings>,
    follows: bool,
) -> StorageKind {
    let disks = || {
        resources.iter().filter(|resource| {
            resource.is_disk() && !is_harmless_mount(resource) && !is_in_memory(resource)
        })
    };
    let is_replicated = |disk: &Resource| disk.replica_script.is_some() || is_replicated_disk(disk);
    match replica.filter(|_| resources.iter().any(Resource::is_synchronous_replica)) {
        _ if disks().next().is_none() && database(resources, follows).is_some() => {
            StorageKind::Local
        }
        // Database replication does not protect an unreplicated disk in the same group, so the
        // group counts as using a shared disk.
        Some(ReplicaSettings {
            grant_on_timeout: false,
            ..
        }) if disks().next().is_some() && !disks().any(is_replicated) => StorageKind::SharedDisk,
        Some(ReplicaSettings {
            grant_on_timeout: false,
            ..
        }) => StorageKind::Replica,
        Some(_) => StorageKind::UnsafeReplica,
        None if disks().any(is_replicated_disk) => StorageKind::UnmanagedReplica,
        None if disks().next().is_some() => StorageKind::SharedDisk,
        None => StorageKind::None,
    }
}

/// Returns the first unreplicated database. A group with `follow=`, which tracks a leader such as
/// Patroni's, is assumed to have its own replication.
fn database(resources: &[Resource], follows: bool) -> Option<&Resource> {
    resources
        .iter()
        .find(|resource| !follows && resource.replica_script.is_none() && is_database(resource))
}

impl ResourceGroup {
    /// Returns the databases whose data stay behind when the group moves.
    pub fn unreplicated_databases(&self) -> impl Iterator<Item = &Resource> {
        let is_local = of(&self.resources, None, self.follow.is_some()) == StorageKind::Local;
        self.resources.iter().filter(move |resource| {
            is_local && resource.replica_script.is_none() && is_database(resource)
        })
    }
}

impl GroupBuilder<'_> {
    pub(super) fn check_file_system(&mut self, resource: &Resource, span: &Range<usize>) {
        let Some(kind) = unknown_file_system(resource) else {
            return;
        };
        let message =
            format!("`{kind}` is not a known file system type, so the mount will probably fail");
        let warning = self
            .source
            .at(Severity::Warning, "unknown-file-system", span, message);
        self.found.push(
            warning
                .label("usual types are ext4, xfs, btrfs and nfs")
                .note("`blkid DEVICE` shows the type"),
        );
    }

    /// Warns about an unreplicated database that could fail over without its data, or end up with
    /// two nodes writing to them. Replicated databases are checked separately.
    pub(super) fn check_storage(
        &mut self,
        entry: &GroupEntry,
        resources: &[Resource],
        replica: Option<ReplicaSettings>,
    ) {
        let follows = entry.follow.is_some();
        let Some(database) = database(resources, follows) else {
            return;
        };
        let span = span_of(entry, database);
        let name = &database.word;
        let warning =
            |code, message: String| self.source.at(Severity::Warning, code, &span, message);
        let diagnostic = match of(resources, replica, follows) {
            StorageKind::Local => {
                let message = format!(
                    "`{name}` is not replicated: it loses writes at each failover and failback"
                );
                warning("database-not-replicated", message)
                    .label("each node has its own data")
                    .note(
                        "use a synchronous replica (`mariadb-replica`, `postgresql-replica`, `volume::NAME`) with a \
                         witness, or a shared disk with a fence",
                    )
                    .note(format!(
                        "if the database has its own replication and runs on every node, add below this line: \
                         #@ {name}: warm=yes"
                    ))
            }
            StorageKind::SharedDisk if !self.guards.fence => {
                let message = format!(
                    "`{name}` is on a shared disk without a fence: a split brain corrupts its data"
                );
                warning("database-not-fenced", message)
                    .label("two nodes can write at once")
                    .note("add a `#@ fence` line for each node to ha.cf")
            }
            _ => return,
        };
        self.found.push(diagnostic);
    }
}
