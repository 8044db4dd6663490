//! The settings of `#@ volume:`.

use super::SettingError;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::path::{Component, Path, PathBuf};

/// The settings that only a volume has.
pub(crate) const NAMES: [&str; 4] = ["device", "sync", "buffered", "port"];
/// The UDP port of a volume's tunnel, unless `port=` sets another.
pub const DEFAULT_PORT: u16 = 7788;
/// The tunnel's link-local addresses follow from the port. Higher ports would reach those that
/// providers use.
const PORTS: RangeInclusive<u16> = 1024..=9999;

/// The options of a replicated volume. Unset ones are `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeOptions {
    /// The backing device, followed by `NODE=PATH` for a node that has another.
    pub device: Option<Vec<String>>,
    /// The directories in which every write waits for both disks.
    pub sync: Option<Vec<String>>,
    /// The directories in which only `fsync` waits for both disks.
    pub buffered: Option<Vec<String>>,
    pub port: Option<u16>,
}

impl VolumeOptions {
    /// Returns whether no option is set.
    pub fn is_empty(&self) -> bool {
        *self == VolumeOptions::default()
    }

    /// Returns all directories that the volume holds.
    pub fn directories(&self) -> impl Iterator<Item = &String> {
        self.sync.iter().chain(&self.buffered).flatten()
    }

    /// Returns the UDP port of the tunnel.
    pub fn port(&self) -> u16 {
        self.port.unwrap_or(DEFAULT_PORT)
    }

    pub(super) fn or(&self, defaults: &VolumeOptions) -> VolumeOptions {
        VolumeOptions {
            device: self.device.clone().or_else(|| defaults.device.clone()),
            sync: self.sync.clone().or_else(|| defaults.sync.clone()),
            buffered: self.buffered.clone().or_else(|| defaults.buffered.clone()),
            port: self.port.or(defaults.port),
        }
    }

    /// Returns the name, the environment variable and the value of each option of a volume.
    pub(crate) fn variables(&self) -> Vec<(&'static str, &'static str, String)> {
        if self.is_empty() {
            return Vec::new();
        }
        let list = |items: &Option<Vec<String>>| items.as_deref().unwrap_or_default().join(",");
        vec![
            ("device", "HA_DEVICE", list(&self.device)),
            ("sync", "HA_SYNC", list(&self.sync)),
            ("buffered", "HA_BUFFERED", list(&self.buffered)),
            ("port", "HA_PORT", self.port().to_string()),
        ]
    }
}

/// The paths also stand in DRBD's configuration, in /etc/fstab and among the mirror's patterns.
fn plain_path(text: &str) -> Option<String> {
    let is_special = |letter: char| {
        letter.is_whitespace() || letter.is_control() || "*?[]\"'\\#=".contains(letter)
    };
    let path = Path::new(text);
    let is_plain = path.is_absolute()
        && !text.contains(is_special)
        && path.components().all(|part| part != Component::ParentDir);
    is_plain.then(|| PathBuf::from_iter(path.components()).display().to_string())
}

/// Parses the value of `sync=` or `buffered=`.
pub(crate) fn directories(value: &str) -> Result<Vec<String>, SettingError> {
    let paths: Option<_> = value.split(',').map(plain_path).collect();
    paths.ok_or(SettingError::Directories)
}

/// Parses the value of `device=`.
pub(crate) fn devices(value: &str) -> Result<Vec<String>, SettingError> {
    let mut items = value.split(',');
    let first = items.next().and_then(plain_path);
    let mut devices = vec![first.ok_or(SettingError::Devices)?];
    for item in items {
        let (node, path) = item.split_once('=').ok_or(SettingError::Devices)?;
        let path = plain_path(path).ok_or(SettingError::Devices)?;
        devices.push(format!("{node}={path}"));
    }
    Ok(devices)
}

/// Parses the value of `port=`.
pub(crate) fn port(value: &str) -> Result<u16, SettingError> {
    let port = value.parse().ok().filter(|port| PORTS.contains(port));
    port.ok_or(SettingError::TunnelPort)
}
