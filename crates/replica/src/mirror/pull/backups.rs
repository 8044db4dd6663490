//! Keeps what a pass overwrites or deletes, in `/var/backups/systole/KIND-DATE-HOUR/FULL/PATH`.

use super::space::DiskSpace;
use crate::clock;
use crate::error::IoContext;
use crate::files;
use crate::mirror::error::{MirrorError, Result};
use crate::mirror::state::Mirror;
use crate::mirror::tree::attributes::file_content;
use crate::mirror::tree::directory::{OpenDirectory, if_present};
use crate::mirror::tree::flush::Unsynced;
use crate::mirror::tree::{walk::walk, watch::TreeWatcher};
use crate::mirror::wire::{Attributes, Content, Scope, TreeEntry};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The directory of all backups.
pub const BACKUPS: &str = "/var/backups/systole";
/// Seven days, counted from the end of a directory's hour.
const RETENTION: Duration = Duration::from_secs((7 * 24 + 1) * 3600);
/// Of a file that changes constantly, the first versions of each hour are kept, and the last.
const VERSIONS_PER_HOUR: u32 = 10;

/// Why a file is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupKind {
    /// The source has changed or deleted it. Only these expire.
    Replaced,
    /// The peer never had it or has lost it, and the services may have written it. It is reported
    /// until the administrator deletes it.
    Aside,
    /// It was written while this node was the standby, by a local job or by hand.
    Standby,
    /// It was there before the first copy.
    BeforeSetup,
}

impl BackupKind {
    fn prefix(self) -> &'static str {
        match self {
            BackupKind::Replaced => "replaced-",
            BackupKind::Aside => "aside-",
            BackupKind::Standby => "standby-",
            BackupKind::BeforeSetup => "before-setup-",
        }
    }

    fn all(self) -> Result<Vec<PathBuf>> {
        let mut backups = files::list(BACKUPS)?;
        backups.retain(|path| files::name(path).starts_with(self.prefix()));
        Ok(backups)
    }

    /// Lists the backups of this kind that have files of the mirror.
    pub fn of(self, mirror: &Mirror) -> Result<Vec<PathBuf>> {
        let mut backups = self.all()?;
        backups.retain(|backup| {
            mirror.shares.iter().any(|share| {
                let found = if_present(backup.join(relative(&share.path)).metadata());
                !matches!(found, Ok(None))
            })
        });
        Ok(backups)
    }
}

fn relative(path: &Path) -> &Path {
    path.strip_prefix("/").unwrap_or(path)
}

/// Deletes the expired backups, and fails if the others are about to fill the disk.
pub fn prune() -> Result<()> {
    let age = |path: &Path| path.metadata().ok()?.modified().ok()?.elapsed().ok();
    BackupKind::Replaced
        .all()?
        .into_iter()
        .filter(|path| age(path) > Some(RETENTION))
        .try_for_each(|path| files::remove(&path))?;
    if BackupKind::Replaced.all()?.is_empty() {
        return Ok(());
    }

    let space = OpenDirectory::trusted(BACKUPS).and_then(|backups| DiskSpace::of(&backups));
    if space.context("examine", BACKUPS)?.is_low() {
        Err(MirrorError::BackupsNearlyFull)
    } else {
        Ok(())
    }
}

/// Deletes the oldest replaced versions until the rest fit into `budget`, or by default into as
/// much space as stays free. Returns the bytes that may be added before the next call.
pub fn evict(budget: Option<u64>) -> Result<u64> {
    let mut hours = BackupKind::Replaced.all()?;
    hours.sort();
    let mut sizes = Vec::new();
    for hour in &hours {
        let versions = versions(hour).context("read", hour)?;
        sizes.push(versions.iter().map(|version| version.bytes).sum::<u64>());
    }
    let Some(first) = hours.first() else {
        return Ok(0);
    };

    let mut used: u64 = sizes.iter().sum();
    let space = OpenDirectory::trusted(first).and_then(|first| DiskSpace::of(&first));
    let available = used + space.context("examine", BACKUPS)?.usable();
    let budget = budget.unwrap_or(available / 2).min(available / 10 * 9);
    if used <= budget {
        return Ok(budget - used);
    }

    // The margin keeps every following pass from coming back here.
    let target = budget / 10 * 9;
    for hour in &hours {
        let top = OpenDirectory::trusted(hour).context("open", hour)?;
        for OldVersion { path, bytes, .. } in versions(hour).context("read", hour)? {
            if used <= target {
                return Ok(budget - used);
            }
            let removed = top
                .descend(path.parent())
                .and_then(|parent| fs::remove_file(parent.at(path.name())));
            if_present(removed).context("remove", hour.join(path.as_path()))?;
            used = used.saturating_sub(bytes);
        }
    }
    Ok(budget.saturating_sub(used))
}

struct OldVersion {
    kept_at: (i64, i64),
    path: crate::mirror::wire::TreePath,
    bytes: u64,
}

/// Lists the files of one backup, the oldest first.
fn versions(backup: &Path) -> io::Result<Vec<OldVersion>> {
    let mut versions = Vec::new();
    // With a watcher, a path that is too long is skipped.
    walk(
        &OpenDirectory::trusted(backup)?,
        &Scope::everything(),
        Some(&mut TreeWatcher::default()),
        |_, entry, metadata| {
            if metadata.is_file() {
                versions.push(OldVersion {
                    kept_at: (metadata.ctime(), metadata.ctime_nsec()),
                    path: entry.path,
                    bytes: metadata.blocks() * 512,
                });
            }
            Ok(())
        },
    )?;
    versions.sort_by_key(|version| version.kept_at);
    Ok(versions)
}

/// Whether `new` begins with all of `old`, so that replacing it loses nothing.
pub fn extends(new: &File, old: &File) -> io::Result<bool> {
    const CHUNK: usize = 1 << 16;
    let length = old.metadata()?.len();
    if new.metadata()?.len() < length {
        return Ok(false);
    }
    for offset in (0..length).step_by(CHUNK) {
        let read = |file: &File| {
            let mut chunk = vec![0; (length - offset).min(CHUNK as u64) as usize];
            file.read_exact_at(&mut chunk, offset).map(|()| chunk)
        };
        if read(new)? != read(old)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns `NAME`, `NAME.~2~` and so on, shortened to fit a directory entry.
fn numbered(name: &OsStr, number: u32) -> OsString {
    if number == 1 {
        return name.to_owned();
    }
    let mut numbered = OsStr::from_bytes(&name.as_bytes()[..name.len().min(240)]).to_owned();
    numbered.push(format!(".~{number}~"));
    numbered
}

/// The backups of one pass.
#[derive(Debug, Default)]
pub struct BackupWriter {
    hour: Option<String>,
    /// The size of the files that were kept.
    pub bytes: u64,
    pub unsynced: Unsynced,
}

impl BackupWriter {
    /// Whether an old version of a file was kept in this hour.
    pub fn has_recent(&self, path: &Path) -> bool {
        let top = format!(
            "{}{}",
            BackupKind::Replaced.prefix(),
            clock::hour_stamp(clock::now())
        );
        Path::new(BACKUPS)
            .join(top)
            .join(relative(path))
            .symlink_metadata()
            .is_ok()
    }

    /// Opens the backup of `directory`. New directories get the originals' owners, so that `cp -a`
    /// can restore them.
    fn directory(&mut self, kind: BackupKind, directory: &Path) -> io::Result<OpenDirectory> {
        let hour = self
            .hour
            .get_or_insert_with(|| clock::hour_stamp(clock::now()));
        let top = Path::new(BACKUPS).join(format!("{}{hour}", kind.prefix()));
        if !files::exists(&top)? {
            fs::create_dir_all(&top)?;
            fs::set_permissions(&top, PermissionsExt::from_mode(0o700))?;
            top.ancestors()
                .take(3)
                .try_for_each(|path| self.unsynced.add(&File::open(path)?))?;
        }
        let mut backup = OpenDirectory::trusted(top)?;
        let mut original = OpenDirectory::trusted("/")?;
        for name in relative(directory) {
            original = original.child(name)?;
            let is_usable = |name: &OsString| {
                backup
                    .at(name)
                    .symlink_metadata()
                    .map_or(true, |found| found.is_dir())
            };
            let name = (1..u32::MAX)
                .map(|number| numbered(name, number))
                .find(is_usable)
                .ok_or(ErrorKind::AlreadyExists)?;
            if !backup.at(&name).exists() {
                fs::create_dir(backup.at(&name))?;
                copy_attributes(
                    &Attributes::read(&original.at("."), &original.0.metadata()?)?,
                    &backup.child(&name)?.0,
                )?;
                self.unsynced.add(&backup.0)?;
            }
            backup = backup.child(name)?;
        }
        Ok(backup)
    }

    /// Keeps a file or link of the tree at `tree`, whose directory is `parent`. The original stays
    /// in place.
    pub fn keep(
        &mut self,
        kind: BackupKind,
        tree: &Path,
        parent: &OpenDirectory,
        entry: &TreeEntry,
    ) -> io::Result<()> {
        let backup = self.directory(kind, &tree.join(entry.path.parent()))?;
        self.unsynced.add(&backup.0)?;
        let name = entry.path.name();
        if let Content::File { size, .. } = entry.content {
            self.bytes = self.bytes.saturating_add(size.max(4096));
        }
        for number in 1..u32::MAX {
            let slot = numbered(name, number);
            if let Some(taken) = if_present(backup.at(&slot).symlink_metadata())? {
                // An interrupted pass may have kept this version already.
                if taken.is_file()
                    && file_content(&taken) == entry.content
                    && extends(&backup.file(&slot)?, &parent.file(name)?)?
                {
                    return self.unsynced.add(&backup.file(&slot)?);
                }
                if kind != BackupKind::Replaced || number < VERSIONS_PER_HOUR || taken.is_dir() {
                    continue;
                }
                fs::remove_file(backup.at(&slot))?;
            }
            return fs::hard_link(parent.at(name), backup.at(&slot))
                .or_else(|_| self.copy(parent, entry, &backup, &slot));
        }
        Err(ErrorKind::AlreadyExists.into())
    }

    fn copy(
        &mut self,
        parent: &OpenDirectory,
        entry: &TreeEntry,
        backup: &OpenDirectory,
        slot: &OsStr,
    ) -> io::Result<()> {
        let path = backup.at(slot);
        if let Content::Link(target) = &entry.content {
            return std::os::unix::fs::symlink(OsStr::from_bytes(target), path);
        }
        let mut original = parent.file(entry.path.name())?;
        let metadata = original.metadata()?;
        if metadata.len() > DiskSpace::of(backup)?.usable() {
            return Err(ErrorKind::StorageFull.into());
        }
        let mut copy = File::create_new(&path)?;
        if let Err(error) = io::copy(&mut original, &mut copy) {
            return fs::remove_file(path).and(Err(error));
        }
        copy_attributes(&entry.attributes, &copy)?;
        copy.set_modified(metadata.modified()?)?;
        self.unsynced.add(&copy)
    }
}

/// The file system of the backups may lack extended attributes.
fn copy_attributes(attributes: &Attributes, file: &File) -> io::Result<()> {
    attributes.write(file).or_else(|_| {
        Attributes {
            extended: Vec::new(),
            ..*attributes
        }
        .write(file)
    })
}
