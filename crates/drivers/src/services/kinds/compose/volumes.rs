//! Finds where a project keeps its data, and what happens to them in a failover.
//!
//! The mounts are read from the containers, because only they show the volumes that an image
//! declares.

use super::ComposeProject;
use super::container::{Container, Mount, is_generated_id};
use super::error::{ComposeError, Result};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::path::{Path, PathBuf};
use systole_config::{Resource, ResourceGroup};
use systole_io::mounts::NETWORK_FILE_SYSTEMS;
use systole_io::{files, mounts};

/// Bind mounts from these paths belong to the machine, and hold no data of the project.
const MACHINE_PATHS: [&str; 9] = [
    "/dev",
    "/etc/localtime",
    "/etc/timezone",
    "/lib/modules",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/var/run",
];
/// Where the images of database servers keep their data.
const DATABASE_PATHS: [&str; 2] = ["/var/lib/mysql", "/var/lib/postgresql"];
/// Files that reveal a database server's data elsewhere.
pub const DATABASE_FILES: [&str; 6] = [
    "ibdata1",
    "aria_log_control",
    "PG_VERSION",
    "WiredTiger.wt",
    "dump.rdb",
    "appendonlydir",
];
/// The most directory entries that are searched for those files, from the top down.
const SEARCHED_MAX: usize = 200;

/// What a mount holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeKind {
    Directory,
    File,
    /// A volume whose path differs on each node.
    Anonymous,
    /// A volume of a plugin or on a device, which may or may not be shared.
    Foreign,
    Database,
    Network,
    Memory,
}

/// A volume, a writable bind mount, or the project's directory.
#[derive(Debug, Clone)]
pub struct ProjectVolume {
    /// The name in `docker volume ls`, the path of a bind mount, or `SERVICE:PATH` if it is anonymous.
    pub name: String,
    pub path: PathBuf,
    pub kind: VolumeKind,
    /// A file whose name suggests a database server. The site's visitors may have chosen that name.
    pub database_file: Option<PathBuf>,
}

/// What happens to a volume in a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Treatment {
    Mirrored,
    OnVolume,
    Shared,
    Disposable,
}

impl fmt::Display for Treatment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Treatment::Mirrored => "mirrored",
            Treatment::OnVolume => "on volume",
            Treatment::Shared => "shared",
            Treatment::Disposable => "disposable",
        })
    }
}

/// Why a volume would not survive a failover. The message follows its name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Untreated {
    #[error("is not mirrored; add {0} to the group's mirror")]
    NotMirrored(PathBuf),
    #[error("is mirrored without its numeric owners; add `#@ mirror: numeric-ids=yes`")]
    OwnersByName,
    #[error("is a single file; move it into the project's directory")]
    File,
    #[error(
        "is an anonymous volume, which cannot be mirrored or replicated; give it a name in the Compose file"
    )]
    Anonymous,
    #[error("has a volume driver or device that the other node may lack; use a plain volume")]
    Foreign,
    #[error(
        "holds a database server's files, whose mirrored copy would be corrupt; put it on a replicated \
         volume (see volume.md), or use the host's mariadb-replica or postgresql-replica"
    )]
    Database,
}

/// What haresources says about a project's data.
#[derive(Debug, Clone, Default)]
pub struct VolumePolicy {
    pub mirrored: Vec<PathBuf>,
    pub has_numeric_ids: bool,
    /// The directories of the group's replicated volume.
    pub on_volume: Vec<PathBuf>,
    /// Names of volumes, and directories with everything in them.
    pub shared: Vec<String>,
    pub disposable: Vec<String>,
}

impl VolumePolicy {
    /// Reads the options of a project, and the mirror of its group.
    pub fn of(project: &Resource, group: &ResourceGroup) -> VolumePolicy {
        let mirror = group.resources.iter().find(|resource| resource.is_mirror);
        VolumePolicy {
            mirrored: mirror
                .iter()
                .flat_map(|mirror| &mirror.arguments)
                .map(PathBuf::from)
                .collect(),
            has_numeric_ids: mirror.is_some_and(|mirror| mirror.options.numeric_ids == Some(true)),
            on_volume: group
                .resources
                .iter()
                .flat_map(|resource| resource.options.volume.directories())
                .map(PathBuf::from)
                .collect(),
            shared: project.options.shared.clone().unwrap_or_default(),
            disposable: project.options.disposable.clone().unwrap_or_default(),
        }
    }

    /// Returns whether the mirror covers this path.
    pub fn mirrors(&self, path: &Path) -> bool {
        self.mirrored
            .iter()
            .any(|directory| path.starts_with(directory))
    }

    /// Returns the treatment that a volume gets in a new setup, which mirrors no database's files.
    pub fn treatment(&self, volume: &ProjectVolume) -> std::result::Result<Treatment, Untreated> {
        match self.configured_treatment(volume) {
            Err(why @ Untreated::Anonymous) => Err(why),
            Ok(Treatment::Mirrored) | Err(_) if volume.database_file.is_some() => {
                Err(Untreated::Database)
            }
            treatment => treatment,
        }
    }

    /// Returns the treatment of a volume, whatever files it has.
    pub fn configured_treatment(
        &self,
        volume: &ProjectVolume,
    ) -> std::result::Result<Treatment, Untreated> {
        let is_in = |names: &[String]| names.iter().any(|name| volume.is_named(name));
        match volume.kind {
            _ if is_in(&self.disposable) => Ok(Treatment::Disposable),
            _ if is_in(&self.shared) => Ok(Treatment::Shared),
            VolumeKind::Memory => Ok(Treatment::Disposable),
            VolumeKind::Network => Ok(Treatment::Shared),
            _ if self
                .on_volume
                .iter()
                .any(|outer| volume.path.starts_with(outer)) =>
            {
                Ok(Treatment::OnVolume)
            }
            VolumeKind::Database => Err(Untreated::Database),
            VolumeKind::Anonymous => Err(Untreated::Anonymous),
            VolumeKind::Foreign => Err(Untreated::Foreign),
            _ if self.mirrors(&volume.path) && self.has_numeric_ids => Ok(Treatment::Mirrored),
            _ if self.mirrors(&volume.path) => Err(Untreated::OwnersByName),
            VolumeKind::File => Err(Untreated::File),
            VolumeKind::Directory => Err(Untreated::NotMirrored(volume.path.clone())),
        }
    }
}

impl ProjectVolume {
    /// Returns whether a word of `shared=` or `disposable=` covers the volume.
    pub fn is_named(&self, word: &str) -> bool {
        self.name == word || word.starts_with('/') && self.path.starts_with(word)
    }

    /// Returns whether a database server has this directory to itself. It syncs what it must not lose.
    pub fn is_only_database(&self) -> bool {
        let directory = self.database_file.as_deref().and_then(Path::parent);
        self.kind == VolumeKind::Database || directory == Some(&self.path)
    }

    /// Refines the kind by what is on the disk. Returns `None` for a socket or a device. Blocks.
    fn examined(
        mut self,
        mount_table: &[mounts::Mount],
        all: &[PathBuf],
    ) -> Result<Option<ProjectVolume>> {
        if matches!(
            self.kind,
            VolumeKind::Foreign | VolumeKind::Network | VolumeKind::Memory
        ) {
            return Ok(Some(self));
        }
        // Do not touch a network file system: it may hang.
        if !is_on_network(&self.path, mount_table)
            && let Some(real) = files::optional(self.path.canonicalize(), "examine", &self.path)?
        {
            self.path = real;
        }
        if is_on_network(&self.path, mount_table) {
            self.kind = VolumeKind::Network;
            return Ok(Some(self));
        }

        match files::metadata(&self.path)? {
            Some(found) if found.is_file() => self.kind = VolumeKind::File,
            Some(found) if !found.is_dir() => return Ok(None),
            Some(_) => self.database_file = find_database_file(&self.path, all)?,
            None => {}
        }
        Ok(Some(self))
    }
}

fn is_on_network(path: &Path, mount_table: &[mounts::Mount]) -> bool {
    mounts::holding(mount_table, path).is_some_and(mounts::Mount::is_network)
}

/// Searches the top of a tree, without the other volumes in it.
fn find_database_file(root: &Path, volumes: &[PathBuf]) -> Result<Option<PathBuf>> {
    let mut directories = VecDeque::from([root.to_owned()]);
    let mut budget = SEARCHED_MAX;

    while let Some(directory) = directories.pop_front() {
        for name in DATABASE_FILES {
            let path = directory.join(name);
            if files::symlink_metadata(&path)?.is_some() {
                return Ok(Some(path));
            }
        }
        let entries = files::optional(directory.read_dir(), "list", &directory)?;
        for entry in entries.into_iter().flatten().flatten().take(budget) {
            budget -= 1;
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) && !volumes.contains(&entry.path())
            {
                directories.push_back(entry.path());
            }
        }
    }
    Ok(None)
}

/// Recognises a database server's volume even while it is empty.
fn is_database_mount(container: &Container, mount: &Mount) -> bool {
    let mut image = container.config.image.split(['/', ':', '@']);
    DATABASE_PATHS
        .iter()
        .any(|path| mount.destination.starts_with(path))
        || mount.destination == Path::new("/data")
            && image.any(|word| matches!(word, "redis" | "valkey"))
}

/// What the containers of a project need of their host.
#[derive(Debug, Default)]
pub struct HostNeeds {
    /// The devices, and the paths that they only read.
    pub paths: Vec<PathBuf>,
    /// The paths whose data both nodes reach without replication.
    pub shared: Vec<PathBuf>,
    /// The paths to which they write, as the project names them. Replication follows symbolic links in these.
    pub data: Vec<PathBuf>,
}

impl ComposeProject {
    /// Returns what the containers need of their host, by the engine's description of them.
    pub async fn host_needs(&self) -> Result<HostNeeds> {
        let mut needs = HostNeeds::default();
        for container in self.containers().await? {
            needs.paths.extend(container.host_config.devices());
            for mount in container.mounts.into_iter().filter(|it| it.kind == "bind") {
                if mount.is_writable {
                    needs.data.push(mount.source);
                } else {
                    needs.paths.push(mount.source);
                }
            }
        }
        for volume in self.volumes().await? {
            let is_shared = self.policy.configured_treatment(&volume) == Ok(Treatment::Shared);
            // The engine itself mounts a volume that has a name.
            if is_shared && volume.name.starts_with('/') {
                needs.shared.push(volume.path);
            }
        }
        Ok(needs)
    }

    /// Returns the project's directory, volumes and writable bind mounts, parents first.
    pub async fn volumes(&self) -> Result<Vec<ProjectVolume>> {
        let containers = self.containers().await?;
        if containers.is_empty() {
            return Err(ComposeError::NoContainers(self.directory.clone()));
        }

        let own = ProjectVolume {
            name: self.directory.display().to_string(),
            path: self.directory.clone(),
            kind: VolumeKind::Directory,
            database_file: None,
        };
        let mut found = BTreeMap::from([(own.name.clone(), own)]);
        for container in &containers {
            for mount in &container.mounts {
                if let Some(volume) = self.volume_of(container, mount).await?
                    && (volume.kind == VolumeKind::Database || !found.contains_key(&volume.name))
                {
                    found.insert(volume.name.clone(), volume);
                }
            }
        }

        tokio::task::spawn_blocking(move || {
            let mount_table = mounts::all()?;
            let paths: Vec<_> = found.values().map(|volume| volume.path.clone()).collect();
            let mut volumes = Vec::new();
            for volume in found.into_values() {
                volumes.extend(volume.examined(&mount_table, &paths)?);
            }
            volumes.sort_by(|a, b| a.path.cmp(&b.path));
            Ok(volumes)
        })
        .await?
    }

    async fn volume_of(
        &self,
        container: &Container,
        mount: &Mount,
    ) -> Result<Option<ProjectVolume>> {
        let mut path = mount.source.clone();
        let is_data = mount.is_writable && !MACHINE_PATHS.iter().any(|own| path.starts_with(own));
        let (name, mut kind) = match mount.kind.as_str() {
            "bind" if is_data => (path.display().to_string(), VolumeKind::Directory),
            "volume" if is_generated_id(&mount.name) => (
                format!("{}:{}", container.service(), mount.destination.display()),
                VolumeKind::Anonymous,
            ),
            "volume" => (mount.name.clone(), VolumeKind::Directory),
            _ => return Ok(None),
        };
        if is_database_mount(container, mount) && kind != VolumeKind::Anonymous {
            kind = VolumeKind::Database;
        }

        if mount.kind == "volume" {
            let storage = self.engine.volume(&mount.name).await?;
            let options = storage.options.unwrap_or_default();
            let option = |key| options.get(key).map_or("", String::as_str);
            match option("type") {
                _ if storage.driver != "local" => kind = VolumeKind::Foreign,
                _ if option("o")
                    .split(',')
                    .any(|flag| matches!(flag, "bind" | "rbind")) =>
                {
                    path = option("device").into()
                }
                "" => {}
                "tmpfs" => kind = VolumeKind::Memory,
                other if NETWORK_FILE_SYSTEMS.contains(&other) => kind = VolumeKind::Network,
                _ => kind = VolumeKind::Foreign,
            }
        }
        Ok(Some(ProjectVolume {
            name,
            path,
            kind,
            database_file: None,
        }))
    }
}

#[cfg(test)]
#[test]
fn nearest_mount_decides_whether_a_path_is_shared() {
    let table = [
        "9 1 0:5 / / rw - ext4 /dev/a rw",
        "9 1 0:5 / /mnt/nas rw - nfs4 nas:/x rw",
        "9 1 0:5 / /mnt/nas/local rw - xfs /dev/b rw",
    ];
    let table: Vec<_> = table.into_iter().filter_map(mounts::Mount::parse).collect();
    let shared = ["/mnt/nas/a", "/mnt/nas/local/a", "/mnt/nasty"]
        .map(|path| is_on_network(Path::new(path), &table));
    assert_eq!(shared, [true, false, false]);
}
