//! The settings of `#@ volume:`, which the daemon passes in the environment.

use super::error::{Result, VolumeError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// When a write to a directory has reached both disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Durability {
    /// When the write returns.
    Sync,
    /// When its program calls `fsync`, or the kernel writes it back.
    Buffered,
}

/// What haresources says about a volume on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSettings {
    pub device: PathBuf,
    /// The UDP port of the tunnel. It also numbers the interface and the DRBD device.
    pub port: u16,
    pub directories: BTreeMap<PathBuf, Durability>,
    /// The files belong to users of containers, so the names that this host has for their IDs mean nothing.
    pub numeric_ids: bool,
}

impl VolumeSettings {
    /// Whether the names of this host say nothing about a directory's owners and links.
    pub fn is_of_container(&self, directory: &Path) -> bool {
        self.numeric_ids || is_docker_volume(directory)
    }

    /// Reads the settings, which the configuration's parser has checked.
    pub fn from_environment(node: &str) -> Result<VolumeSettings> {
        let get = |name| std::env::var(name).unwrap_or_default();
        let mut directories = BTreeMap::new();
        for (name, durability) in [
            ("HA_SYNC", Durability::Sync),
            ("HA_BUFFERED", Durability::Buffered),
        ] {
            for path in get(name).split_terminator(',') {
                directories.insert(path.into(), durability);
            }
        }

        Ok(VolumeSettings {
            device: device_of(node, &get("HA_DEVICE")).ok_or(VolumeError::NoSettings)?,
            port: get("HA_PORT").parse().or(Err(VolumeError::NoSettings))?,
            directories,
            numeric_ids: get("HA_NUMERIC_IDS") == "yes",
        })
    }
}

/// Whether Docker keeps the files of a named volume in this directory.
pub fn is_docker_volume(directory: &Path) -> bool {
    directory.ends_with("_data")
}

fn device_of(node: &str, list: &str) -> Option<PathBuf> {
    for (name, path) in list.split(',').filter_map(|item| item.split_once('=')) {
        if name.eq_ignore_ascii_case(node) {
            return Some(path.into());
        }
    }
    list.split_terminator(',').next().map(PathBuf::from)
}

#[cfg(test)]
#[test]
fn a_node_without_its_own_device_has_the_first() {
    let list = "/dev/sdb,Beta=/dev/vdc";
    assert_eq!(device_of("alpha", list), Some("/dev/sdb".into()));
    assert_eq!(device_of("beta", list), Some("/dev/vdc".into()));
    assert_eq!(device_of("beta", ""), None);
}
