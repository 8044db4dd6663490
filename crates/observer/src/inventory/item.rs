//! The content of an inventory. It is sent to peers, and holds no file's content.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use systole_protocol::text::clean;

/// The longest name of an item in a message, in bytes.
const NAME_MAX: usize = 100;

/// What the services of a group use on its active node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupInventory {
    pub services: Vec<ServiceInventory>,
}

/// What one service uses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceInventory {
    /// The service's name without arguments.
    pub name: String,
    pub items: Vec<Item>,
    /// The ports of other machines that its configuration names, and that the active node reaches.
    pub backends: BTreeSet<SocketAddr>,
    /// The parts that could not be listed.
    pub gaps: Vec<String>,
    /// For the index of each item with a private name: how many components of its path are public.
    #[serde(default)]
    pub private: BTreeMap<usize, usize>,
    /// The symbolic links by which its containers reach their data, with their targets. They are no items, because
    /// released versions reject an inventory with an unknown kind.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<PathBuf, PathBuf>,
}

/// Something that a service uses, its state on the active node, and what its absence means.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item(pub ItemKey, pub String, pub Need);

/// Identifies an item on any node. The variants are in the order in which they are examined and shown.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ItemKey {
    /// A configuration file, by its digest and its permissions.
    File(PathBuf),
    /// Any file or directory, by its type and its permissions, and by whether it is empty.
    Path(PathBuf),
    /// A log file, by its owner. The service creates one that is absent.
    Log(PathBuf),
    /// A directory of configuration files, by their names.
    Listing(PathBuf),
    /// A program or library that belongs to no package, by its size.
    Program(PathBuf),
    /// A mount point. Examining the paths below it has triggered any automount by then.
    Mount(PathBuf),
    /// Room for new data below a mount point.
    Space(PathBuf),
    /// A backend's name, by its address in /etc/hosts.
    Host(String),
    User(String),
    /// The package of a program, by its version.
    Package(String),
    /// The package of a loaded library. Its version is not compared, because every update changes one.
    Library(String),
    /// The release of the distribution.
    Release,
}

/// What it means if a standby lacks an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// The service may not use it, or may create it.
    Unsure,
    Required,
}

impl GroupInventory {
    /// Returns only the mounts, which decide whether a switchover is refused.
    #[must_use]
    pub fn mounts(&self) -> GroupInventory {
        let mut mounts = self.clone();
        for service in &mut mounts.services {
            service.gaps.clear();
            service.links.clear();
            service.private.clear();
            service.backends.clear();
            service
                .items
                .retain(|Item(key, ..)| matches!(key, ItemKey::Mount(_)));
        }
        mounts
    }

    /// Leaves out the backends, for a comparison that only needs this node's files.
    #[must_use]
    pub fn without_backends(mut self) -> GroupInventory {
        for service in &mut self.services {
            service.backends.clear();
        }
        self
    }

    /// Returns the configuration files, which include units and certificates, and their directories.
    pub(crate) fn configuration_files(&self) -> BTreeSet<PathBuf> {
        let mut files = BTreeSet::new();
        for Item(key, ..) in self.services.iter().flat_map(|service| &service.items) {
            if let ItemKey::File(path) | ItemKey::Listing(path) = key {
                files.insert(path.clone());
            }
        }
        files
    }

    /// Returns whether no service has an item.
    pub fn is_empty(&self) -> bool {
        self.services.iter().all(|service| service.items.is_empty())
    }
}

impl ItemKey {
    /// Returns the path, if it can be private. Everybody can list the mounts.
    pub fn file(&self) -> Option<&Path> {
        match self {
            ItemKey::File(path)
            | ItemKey::Path(path)
            | ItemKey::Log(path)
            | ItemKey::Listing(path)
            | ItemKey::Program(path) => Some(path),
            _ => None,
        }
    }

    /// Returns a name for the status, which shows only `depth` components of a private path.
    pub fn public_name(&self, depth: Option<usize>) -> String {
        let Some((path, depth)) = self.file().zip(depth) else {
            return self.to_string();
        };
        let directory: PathBuf = path.components().take(depth).collect();
        clean(
            &format!("a private file in {}", directory.display()),
            NAME_MAX,
        )
    }
}

impl fmt::Display for ItemKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            ItemKey::File(path) | ItemKey::Path(path) | ItemKey::Program(path) => {
                path.display().to_string()
            }
            ItemKey::Log(path) => format!("the owner of {}", path.display()),
            ItemKey::Listing(path) => format!("the files in {}", path.display()),
            ItemKey::Mount(path) => format!("the mount {}", path.display()),
            ItemKey::Space(path) => format!("free space in {}", path.display()),
            ItemKey::Host(name) => format!("the address of {name} in /etc/hosts"),
            ItemKey::User(name) => format!("the user {name}"),
            ItemKey::Package(name) | ItemKey::Library(name) => format!("the package {name}"),
            ItemKey::Release => "the release of the distribution".to_owned(),
        };
        f.write_str(&clean(&name, NAME_MAX))
    }
}
