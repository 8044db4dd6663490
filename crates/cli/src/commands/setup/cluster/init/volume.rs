//! The options of `systole init` for a replicated volume, and the directories that it gets.

use super::site::{DatabaseChoice, SiteFinder};
use super::template::list_option;
use anyhow::{Result, ensure};
use clap::Args;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The resource in haresources.
pub const RESOURCE: &str = "volume::data";
/// Completes a message about data that neither a driver nor the mirror can carry.
pub const ADVICE: &str =
    "To keep any database or directory on a spare disk of each node, add: --volume DEVICE";

/// Which directories to keep on which device.
#[derive(Debug, Clone, Default, Args)]
pub struct VolumeArgs {
    /// Keep the site's data on this unused disk, partition or logical volume, and replicate every write to the
    /// peer; if its device differs, write /dev/sdb,PEER=/dev/vdc
    #[arg(long = "volume", value_name = "DEVICE")]
    device: Option<String>,
    /// Put this directory on the volume; repeat it for each [default: the data of the services]
    #[arg(long, value_name = "DIRECTORY", requires = "device")]
    on_volume: Vec<PathBuf>,
    /// Like --on-volume, but faster: a power cut loses recent writes that their program has not synced
    #[arg(long, value_name = "DIRECTORY", requires = "device")]
    buffered: Vec<PathBuf>,
}

/// How a directory of the volume is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteMode {
    Sync,
    Buffered,
}

/// The content of a new volume.
#[derive(Debug, Clone)]
pub struct VolumeLayout {
    device: String,
    directories: BTreeMap<PathBuf, WriteMode>,
    of_containers: BTreeSet<PathBuf>,
}

impl VolumeArgs {
    /// Returns these choices as command-line options.
    pub fn options(&self) -> Vec<String> {
        let mut options = Vec::from_iter(
            self.device
                .iter()
                .map(|device| format!("--volume {device}")),
        );
        for (name, paths) in [
            ("--on-volume", &self.on_volume),
            ("--buffered", &self.buffered),
        ] {
            options.extend(
                paths
                    .iter()
                    .map(|path| format!("{name} {}", path.display())),
            );
        }
        options
    }

    /// Lists the named directories, and those of the host's services that are neither `replicated` nor `mirrored`.
    pub fn layout(
        &self,
        services: &[String],
        replicated: Option<DatabaseChoice>,
        mirrored: &[String],
        site: &SiteFinder,
    ) -> Option<VolumeLayout> {
        let mut layout = VolumeLayout {
            device: self.device.clone()?,
            directories: BTreeMap::new(),
            of_containers: BTreeSet::new(),
        };
        for path in &self.buffered {
            layout.add(path, WriteMode::Buffered);
        }
        for path in &self.on_volume {
            let mode = if site.is_database(path) {
                WriteMode::Buffered
            } else {
                WriteMode::Sync
            };
            layout.add(path, mode);
        }

        for service in services {
            let has_driver =
                replicated.is_some() && DatabaseChoice::of_service(service) == replicated;
            if let Some(path) = site.database_directory(service).filter(|_| !has_driver) {
                layout.add(&path, WriteMode::Buffered);
            }
        }

        for directory in site.directories(services) {
            let path = Path::new(&directory);
            if layout.holds(path) || mirrored.iter().any(|outer| path.starts_with(outer)) {
                continue;
            }
            // A standby needs the configuration to test its services.
            if self.on_volume.is_empty() && !path.starts_with("/etc") {
                layout.add(path, WriteMode::Sync);
            } else {
                eprintln!(
                    "note: each node keeps its own {directory}. To copy it, add: --mirror {directory}"
                );
            }
        }
        Some(layout)
    }
}

impl VolumeLayout {
    /// Returns the directories.
    pub fn directories(&self) -> Vec<PathBuf> {
        self.directories.keys().cloned().collect()
    }

    /// Returns whether a path is on the volume.
    pub fn holds(&self, path: &Path) -> bool {
        self.directories.keys().any(|outer| path.starts_with(outer))
    }

    fn add(&mut self, path: &Path, mode: WriteMode) {
        if !self.holds(path) {
            self.directories.retain(|inner, _| !inner.starts_with(path));
            self.directories.insert(path.components().collect(), mode);
        }
    }

    /// Adds a directory of a container, unless the user has chosen its mode.
    pub fn add_of_container(&mut self, path: &Path, mode: WriteMode) {
        self.add(path, mode);
        self.of_containers.insert(path.to_owned());
    }

    /// Returns the `#@` lines for haresources.
    pub fn settings(&self) -> Result<Vec<String>> {
        ensure!(
            !self.directories.is_empty(),
            "found no data for the volume; name each directory with: --on-volume DIRECTORY"
        );
        let mut first = list_option("device", self.device.split(',').map(str::to_owned))?;
        if self
            .directories
            .keys()
            .all(|path| self.of_containers.contains(path))
        {
            first += " numeric-ids=yes";
        }

        let mut options = vec![first];
        for (name, wanted) in [("sync", WriteMode::Sync), ("buffered", WriteMode::Buffered)] {
            let chosen = self.directories.iter().filter(|(_, mode)| **mode == wanted);
            options.push(list_option(
                name,
                chosen.map(|(path, _)| path.display().to_string()),
            )?);
        }
        options.retain(|option| !option.is_empty());
        Ok(options
            .iter()
            .map(|option| format!("volume:{option}"))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn directories(on_volume: &[&str], replicated: Option<DatabaseChoice>) -> String {
        let root = tempfile::tempdir().unwrap();
        for path in [
            "var/www/html/shop",
            "etc/apache2",
            "var/lib/mysql",
            "var/lib/redis",
            "srv/db/PG_VERSION",
        ] {
            std::fs::create_dir_all(root.path().join(path)).unwrap();
        }
        let arguments = VolumeArgs {
            device: Some("/dev/sdb".into()),
            on_volume: on_volume.iter().map(PathBuf::from).collect(),
            buffered: Vec::new(),
        };
        let services = ["mysql.service".to_owned(), "apache2".to_owned()];
        let layout = arguments.layout(&services, replicated, &[], &SiteFinder(root.path()));
        layout.unwrap().settings().unwrap()[1..]
            .join(" ")
            .replace("volume: ", "")
    }

    #[test]
    fn a_listed_database_is_on_the_volume_unless_its_driver_replicates_it() {
        assert_eq!(
            directories(&[], None),
            "sync=/var/www buffered=/var/lib/mysql"
        );
        assert_eq!(
            directories(&[], Some(DatabaseChoice::Mariadb)),
            "sync=/var/www"
        );
        assert_eq!(
            directories(&["/srv/mail/new", "/srv/mail/", "/srv/db"], None),
            "sync=/srv/mail buffered=/srv/db,/var/lib/mysql"
        );
    }
}
