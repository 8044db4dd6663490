//! Classifies a group's storage, and warns about databases whose data is at risk.

use super::GroupBuilder;
use super::data_map::{self, Carrier, DataLocation};
use super::exclusive::unknown_file_system;
use super::replica::span_of;
use crate::configuration::Resource;
use crate::diagnostic::Severity;
use crate::haresources::GroupEntry;
use std::ops::Range;
use systole_types::grant::ReplicaSettings;
use systole_types::level::StorageKind;

/// Classifies a group's storage by the map of its data.
pub(crate) fn of(map: &[DataLocation<'_>], replica: Option<ReplicaSettings>) -> StorageKind {
    if map.iter().any(DataLocation::is_unreplicated) {
        return StorageKind::Local;
    }
    let has = |carrier| map.iter().any(|it| it.carrier == carrier);
    let has_replicated_disk = has(Carrier::Volume) || has(Carrier::ReplicatedDisk);
    let has_shared_database = map
        .iter()
        .any(|it| it.is_plain_database() && it.carrier == Carrier::Share);
    // Replication does not protect a shared disk in the same group.
    let is_shared = has_shared_database || has(Carrier::Share) && !has_replicated_disk;
    let is_managed = map.iter().any(|it| it.resource.is_synchronous_replica());

    match replica.filter(|_| is_managed) {
        Some(settings) if settings.grant_on_timeout => StorageKind::UnsafeReplica,
        None if has_replicated_disk => StorageKind::UnmanagedReplica,
        _ if is_shared => StorageKind::SharedDisk,
        Some(_) => StorageKind::Replica,
        None => StorageKind::None,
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
        let map = data_map::of(
            resources,
            entry.follow.is_some(),
            &self.facts.database_directories,
        );
        let storage = of(&map, replica);
        for database in map.iter().filter(|it| it.is_plain_database()) {
            self.check_database(entry, database, storage);
        }
    }

    fn check_database(
        &mut self,
        entry: &GroupEntry,
        database: &DataLocation<'_>,
        storage: StorageKind,
    ) {
        let span = span_of(entry, database.resource);
        let name = &database.resource.word;
        let warning =
            |code, message: String| self.source.at(Severity::Warning, code, &span, message);
        let diagnostic = match (database.carrier, storage) {
            _ if database.is_unreplicated() => {
                let label = match &database.directory {
                    Some(directory) => {
                        format!("each node has its own data in {}", directory.display())
                    }
                    None => "each node has its own data".to_owned(),
                };
                let message = format!(
                    "`{name}` is not replicated: it loses writes at each failover and failback"
                );
                warning("database-not-replicated", message)
                    .label(label)
                    .note(
                        "use a synchronous replica (`mariadb-replica`, `postgresql-replica`, `volume::NAME`) with a \
                         witness, or a shared disk with a fence",
                    )
                    .note(format!(
                        "if the database has its own replication and runs on every node, add below this line: \
                         #@ {name}: warm=yes"
                    ))
            }
            (Carrier::Share, _) | (Carrier::Unverified, StorageKind::SharedDisk)
                if !self.guards.fence =>
            {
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
