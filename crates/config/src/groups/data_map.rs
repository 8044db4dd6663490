//! Lists where a group's services keep data, and what carries those to the next node.

use super::exclusive::{self, is_database, is_in_memory, is_replicated_disk};
use crate::configuration::{Configuration, DatabaseDirectories, Resource, ResourceGroup};
use crate::host_facts::service_names;
use std::fmt;
use std::path::{Path, PathBuf};

impl DatabaseDirectories {
    fn of(&self, database: &Resource) -> Vec<PathBuf> {
        for argument in &database.arguments {
            if let Some(("datadir" | "pgdata", directory)) = argument.split_once('=') {
                return vec![directory.into()];
            }
        }
        // Other arguments may select any instance.
        if !database.arguments.is_empty() {
            return Vec::new();
        }

        let name = exclusive::name(database).unwrap_or_default();
        let service = name
            .trim_end_matches(".service")
            .trim_end_matches("-replica");
        let known = self.0.get(service_names::canonical_name(service));
        known.cloned().unwrap_or_default()
    }
}

/// The means by which data follow their group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Carrier {
    Driver,
    Mirror,
    Volume,
    /// DRBD that the administrator has set up.
    ReplicatedDisk,
    /// A disk or network file system that all nodes reach.
    Share,
    /// The application replicates by itself, and the group follows its leader.
    Application,
    /// The group has a disk, but its mount point or the service's directory is unknown.
    Unverified,
    Nothing,
}

impl fmt::Display for Carrier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Carrier::Driver => "replicated by its driver",
            Carrier::Mirror => "mirrored",
            Carrier::Volume => "on the volume",
            Carrier::ReplicatedDisk => "on DRBD",
            Carrier::Share => "on shared storage",
            Carrier::Application => "replicated by the application",
            Carrier::Unverified => "not verified; make sure that they are on the group's disk",
            Carrier::Nothing => "not replicated",
        })
    }
}

/// One entry of the map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataLocation<'a> {
    /// The database that keeps the data, or else the resource that carries them.
    pub resource: &'a Resource,
    /// `None` if it is unknown.
    pub directory: Option<PathBuf>,
    pub carrier: Carrier,
}

impl DataLocation<'_> {
    /// Returns the resource's name without its arguments, which may be secret.
    pub fn owner(&self) -> &str {
        self.resource.word.split("::").next().unwrap_or_default()
    }

    /// Returns whether this is a database server that has no driver.
    pub(crate) fn is_plain_database(&self) -> bool {
        is_plain_database(self.resource)
    }

    /// Returns whether a failover loses writes of this database. A mirror cannot copy one that is running.
    pub fn is_unreplicated(&self) -> bool {
        self.is_plain_database() && matches!(self.carrier, Carrier::Nothing | Carrier::Mirror)
    }
}

impl Configuration {
    /// Returns the map of a group's data.
    pub fn data_map<'a>(&self, group: &'a ResourceGroup) -> Vec<DataLocation<'a>> {
        of(
            &group.resources,
            group.follow.is_some(),
            &self.database_directories,
        )
    }
}

/// Builds the map. `follows` says that the group has a `follow=`.
pub(crate) fn of<'a>(
    resources: &'a [Resource],
    follows: bool,
    known: &DatabaseDirectories,
) -> Vec<DataLocation<'a>> {
    let mut carried = Vec::new();
    for resource in resources {
        if let Some((carrier, directories)) = carried_by(resource, resources, known) {
            carried.extend(
                or_unknown(directories)
                    .into_iter()
                    .map(|directory| DataLocation {
                        resource,
                        directory,
                        carrier,
                    }),
            );
        }
    }

    let mut databases = Vec::new();
    for resource in resources.iter().filter(|it| is_plain_database(it)) {
        for directory in or_unknown(known.of(resource)) {
            let source = directory.as_deref().map(|it| behind_binds(it, resources));
            let carrier = if follows {
                Carrier::Application
            } else {
                carrier_of(source.as_deref(), &carried)
            };
            databases.push(DataLocation {
                resource,
                directory,
                carrier,
            });
        }
    }
    carried.extend(databases);
    carried
}

fn is_plain_database(resource: &Resource) -> bool {
    resource.replica_script.is_none() && is_database(resource)
}

fn or_unknown(directories: Vec<PathBuf>) -> Vec<Option<PathBuf>> {
    if directories.is_empty() {
        return vec![None];
    }
    directories.into_iter().map(Some).collect()
}

/// Returns how a resource carries data, with the directories that are known.
fn carried_by(
    resource: &Resource,
    group: &[Resource],
    known: &DatabaseDirectories,
) -> Option<(Carrier, Vec<PathBuf>)> {
    if resource.is_volume() {
        let directories = resource.options.volume.directories();
        return Some((Carrier::Volume, directories.map(PathBuf::from).collect()));
    }
    if resource.is_mirror {
        let directories = resource.arguments.iter();
        return Some((Carrier::Mirror, directories.map(PathBuf::from).collect()));
    }
    if !is_writable_disk(resource) {
        let has_driver = resource.replica_script.is_some();
        return has_driver.then(|| (Carrier::Driver, known.of(resource)));
    }

    // A mount may reach its DRBD device through other layers, such as LVM.
    let is_replicated = group.iter().any(|disk| {
        is_writable_disk(disk)
            && !disk.is_volume()
            && (disk.replica_script.is_some() || is_replicated_disk(disk))
    });
    let carrier = if is_replicated && !resource.is_shareable() {
        Carrier::ReplicatedDisk
    } else {
        Carrier::Share
    };
    Some((carrier, Vec::from_iter(exclusive::mount_point(resource))))
}

fn is_writable_disk(resource: &Resource) -> bool {
    resource.is_disk() && !exclusive::is_harmless_mount(resource) && !is_in_memory(resource)
}

/// Returns the directory that the group's bind mounts put at this path.
fn behind_binds(directory: &Path, resources: &[Resource]) -> PathBuf {
    let mut path = directory.to_owned();
    for (source, target) in resources.iter().rev().filter_map(exclusive::bind_mount) {
        if let Ok(rest) = path.strip_prefix(&target) {
            path = source.join(rest);
        }
    }
    path
}

fn carrier_of(directory: Option<&Path>, carried: &[DataLocation<'_>]) -> Carrier {
    let mut holders = Vec::new();
    for location in carried.iter().filter(|it| it.carrier != Carrier::Driver) {
        if let (Some(inner), Some(outer)) = (directory, &location.directory)
            && inner.starts_with(outer)
        {
            holders.push(location);
        }
    }
    if let Some(innermost) = holders.iter().max_by_key(|it| &it.directory) {
        return innermost.carrier;
    }

    // The layers below a mount precede it. So only the last disk shows whether something else mounts it.
    match carried.iter().rfind(|it| it.resource.is_disk()) {
        Some(disk) if directory.is_none() || disk.directory.is_none() => Carrier::Unverified,
        _ => Carrier::Nothing,
    }
}
