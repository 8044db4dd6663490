//! Describes items as they are on this machine. Everything here blocks.

use super::author::{Author, OpenDirectories};
use super::backends::HostNames;
use super::config_files;
use super::mounts::{MountTable, mount_state};
use super::packages::{PackageCache, PackageError};
use crate::probe::space::lack_of_space;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use systole_io::files::{self, FileError};
use systole_observer::inventory::item::ItemKey;

/// The reason why the state of an item is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum StateError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Package(#[from] PackageError),
}

/// This machine, with the tables that are read at most once in each inventory.
#[derive(Debug)]
pub(super) struct MachineView<'a> {
    pub packages: &'a mut PackageCache,
    pub directories: OpenDirectories,
    /// The digests of the files that have been read for the paths that they name.
    digests: BTreeMap<PathBuf, String>,
    etc_entries: Option<Vec<PathBuf>>,
    mounts: Option<MountTable>,
    users: Option<BTreeMap<u32, String>>,
    groups: Option<BTreeMap<u32, String>>,
}

impl<'a> MachineView<'a> {
    /// Begins without having read anything.
    pub fn new(packages: &'a mut PackageCache) -> MachineView<'a> {
        MachineView {
            packages,
            directories: OpenDirectories::default(),
            digests: BTreeMap::new(),
            etc_entries: None,
            mounts: None,
            users: None,
            groups: None,
        }
    }

    /// Returns a text that is equal on two nodes if the item is alike there, or `None` if it is absent.
    pub fn state_of(&mut self, key: &ItemKey) -> Result<Option<String>, StateError> {
        match key {
            ItemKey::File(path) => self.file_state(path),
            ItemKey::Path(path) => self.path_state(path),
            ItemKey::Log(path) => self.owner_state(path),
            ItemKey::Listing(path) => listing_state(path).map(Some),
            ItemKey::Program(path) => Ok(metadata(path)?.map(|found| found.len().to_string())),
            ItemKey::Mount(path) => Ok(self.mounts()?.at(path).map(mount_state)),
            ItemKey::Space(path) => Ok(lack_of_space(&path.to_string_lossy())
                .is_none()
                .then(String::new)),
            ItemKey::Host(name) => Ok(HostNames::read()?.address(name).map(|ip| ip.to_string())),
            ItemKey::User(name) => {
                let mut names = self.users()?.values();
                Ok(names.any(|known| known == name).then(String::new))
            }
            ItemKey::Package(name) => Ok(self.packages.version(name)?),
            ItemKey::Library(name) => Ok(self.packages.version(name)?.map(|_| String::new())),
            ItemKey::Release => {
                let text = files::read_text("/etc/os-release")?.unwrap_or_default();
                let mut lines = text.lines();
                let version = lines.find(|line| line.starts_with("VERSION_ID="));
                Ok(Some(version.unwrap_or_default().to_owned()))
            }
        }
    }

    /// Spares [`MachineView::state_of`] a second reading of this file.
    pub fn record_content(&mut self, path: &Path, content: &[u8]) {
        self.digests.insert(path.to_owned(), digest(content));
    }

    /// Returns the entries of /etc and /etc/default as they were at the first call.
    pub fn etc_entries(&mut self) -> Result<&[PathBuf], FileError> {
        let known = self.etc_entries.take();
        let entries = known.map_or_else(config_files::etc_entries, Ok)?;
        Ok(self.etc_entries.insert(entries))
    }

    /// Returns the mounts as they were at the first call.
    pub fn mounts(&mut self) -> Result<&MountTable, FileError> {
        let table = self.mounts.take().map_or_else(MountTable::read, Ok)?;
        Ok(self.mounts.insert(table))
    }

    /// Returns the names of the local users by their numbers.
    pub fn users(&mut self) -> Result<&BTreeMap<u32, String>, FileError> {
        let users = self.users.take().map_or_else(|| names("/etc/passwd"), Ok)?;
        Ok(self.users.insert(users))
    }

    fn file_state(&mut self, path: &Path) -> Result<Option<String>, StateError> {
        let Some(found) = metadata(path)? else {
            return Ok(None);
        };
        let access = self.access(&found)?;
        if let Some(known) = self.digests.get(path) {
            return Ok(Some(format!("{known} {access}")));
        }
        let content =
            config_files::read(path, Author::Root)?.map_or(Vec::new(), |file| file.content);
        Ok(Some(format!("{} {access}", digest(&content))))
    }

    fn path_state(&mut self, path: &Path) -> Result<Option<String>, StateError> {
        let Some(found) = metadata(path)? else {
            return Ok(None);
        };
        let kind = if !found.is_dir() {
            "file"
        } else if path.starts_with("/var/log") || has_entries(path)? {
            "directory"
        } else {
            "empty"
        };
        Ok(Some(format!("{kind} {}", self.access(&found)?)))
    }

    fn owner_state(&mut self, path: &Path) -> Result<Option<String>, StateError> {
        let Some(found) = metadata(path)? else {
            return Ok(None);
        };
        let name = self.users()?.get(&found.uid()).cloned();
        Ok(Some(name.unwrap_or_else(|| found.uid().to_string())))
    }

    /// Owners are compared by name, because their numbers depend on the order of installation.
    fn access(&mut self, found: &Metadata) -> Result<String, FileError> {
        let name = |names: &BTreeMap<u32, String>, id: u32| {
            names.get(&id).cloned().unwrap_or_else(|| id.to_string())
        };
        let user = name(self.users()?, found.uid());
        let groups = self.groups.take().map_or_else(|| names("/etc/group"), Ok)?;
        let group = name(self.groups.insert(groups), found.gid());
        Ok(digest(
            format!("{user}:{group} {:o}", found.mode() & 0o777).as_bytes(),
        ))
    }
}

/// Follows links. A path below a regular file is absent too.
pub(super) fn metadata(path: &Path) -> Result<Option<Metadata>, FileError> {
    match files::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotADirectory => Ok(None),
        result => result,
    }
}

fn has_entries(directory: &Path) -> Result<bool, FileError> {
    let entries = files::optional(std::fs::read_dir(directory), "list", directory)?;
    Ok(entries.is_some_and(|mut entries| entries.next().is_some()))
}

/// An absent directory is like an empty one.
fn listing_state(directory: &Path) -> Result<String, StateError> {
    let mut names = Vec::new();
    for path in config_files::entries(directory)? {
        names.extend(path.as_os_str().as_bytes());
        names.push(0);
    }
    Ok(digest(&names))
}

/// Reads the names in /etc/passwd or /etc/group by their numbers.
fn names(file: &str) -> Result<BTreeMap<u32, String>, FileError> {
    let bytes = files::read(file)?.unwrap_or_default();
    let mut names = BTreeMap::new();
    for line in String::from_utf8_lossy(&bytes).lines() {
        if let [name, _, id, ..] = line.split(':').collect::<Vec<_>>()[..]
            && let Ok(id) = id.parse()
        {
            names.entry(id).or_insert_with(|| name.to_owned());
        }
    }
    Ok(names)
}

/// Two bytes are enough to notice a difference, and too few to confirm a guess at the content.
fn digest(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    hash.iter()
        .take(2)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}
