//! Moves directories onto a volume. The setup copies them while the site runs, and the next start finishes
//! the copy while the services are stopped.
//!
//! The originals count until they are renamed to their place among the backups. So after a crash at any
//! step, the services either use the originals or find no data at all.

use super::baseline::Baseline;
use super::copy::{self, Pass};
use super::directory::{self, PinnedDirectory};
use super::error::{Result, VolumeError};
use super::file_system::{Area, FileSystem};
use super::manifest::Manifest;
use super::settings::Durability;
use super::state::{Transfer, Volume};
use super::{durability, owners};
use crate::error::IoContext;
use crate::identity::Process;
use crate::protocol::{Bytes, print};
use crate::{files, mounts};
use rustix::mount::UnmountFlags;
use std::collections::btree_map::Entry;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The site goes on with the originals if the last copy takes longer.
const LAST_COPY_MAX: Duration = Duration::from_secs(480);

/// Makes a mounted volume hold what its settings say, and returns its new manifest.
pub fn prepare(volume: &mut Volume, file_system: &FileSystem) -> Result<Manifest> {
    drop_unlisted(volume, file_system)?;
    let present = file_system.list(Area::Data)?;
    for directory in volume.record.settings.directories.clone().into_keys() {
        if !present.contains_key(&directory) {
            announce(volume, file_system, directory)?;
        }
    }

    for (directory, wanted) in volume.record.settings.directories.clone() {
        if present.contains_key(&directory) {
            durability::change(&file_system.path(Area::Data, &directory), wanted)?;
        } else {
            copy_in_use(volume, file_system, &directory, wanted)?;
        }
    }

    let manifest = Manifest {
        owners: owners::find_owners(&volume.record.settings, &[])?,
        ..file_system.describe()?
    };
    manifest.write(&file_system.root)?;
    Ok(manifest)
}

fn drop_unlisted(volume: &mut Volume, file_system: &FileSystem) -> Result<()> {
    let listed = volume.record.settings.directories.clone();
    for directory in file_system.list(Area::Arriving)?.into_keys() {
        if !listed.contains_key(&directory) {
            files::remove(&file_system.path(Area::Arriving, &directory))?;
        }
    }
    volume
        .record
        .arriving
        .retain(|directory, _| listed.contains_key(directory));
    volume.save()?;

    for directory in file_system.list(Area::Data)?.into_keys() {
        let path = file_system.path(Area::Data, &directory);
        if listed.contains_key(&directory) {
            continue;
        }
        if !files::list(&path)?.is_empty() {
            return Err(VolumeError::StillHasFiles(directory));
        }
        std::fs::remove_dir(&path).context("remove", &path)?;
        // The monitor must not miss the mount.
        if volume.name.recall::<Manifest>()?.is_some() {
            volume.name.remember(&file_system.describe()?)?;
            let flags = UnmountFlags::DETACH | UnmountFlags::NOFOLLOW;
            rustix::mount::unmount(&directory, flags).context("unmount", &directory)?;
        }
    }
    Ok(())
}

/// Records a new directory before any is copied, so that a start after an interruption misses none.
fn announce(volume: &mut Volume, file_system: &FileSystem, directory: PathBuf) -> Result<()> {
    let target = file_system.path(Area::Arriving, &directory);
    if let Entry::Vacant(entry) = volume.record.arriving.entry(directory) {
        let place = directory::new_place_for(entry.key(), "originals")?;
        entry.insert(Transfer::new(place));
        volume.save()?;
    }
    PinnedDirectory::create(&target).map(drop)
}

fn copy_in_use(
    volume: &mut Volume,
    file_system: &FileSystem,
    directory: &Path,
    wanted: Durability,
) -> Result<()> {
    let mut transfer = match volume.record.arriving.get(directory) {
        Some(transfer) if !files::exists(&transfer.place)? => transfer.clone(),
        _ => return Ok(()),
    };
    let target = file_system.path(Area::Arriving, directory);
    let size = copy::size(directory)?;
    let free = files::free_bytes(&file_system.root)?;
    if size > free && files::list(&target)?.is_empty() {
        return Err(VolumeError::NoRoom {
            needed: Bytes(size),
            free: Bytes(free),
        });
    }

    print(format_args!(
        "Copying {} ({}) to the volume.",
        directory.display(),
        Bytes(size)
    ));
    // The second pass takes what has changed during the first, which shortens the stop.
    let mut last_pass = Instant::now();
    for _ in 0..2 {
        last_pass = Instant::now();
        transfer.baseline = copy_buffered(directory, &target, &transfer, wanted, Pass::InUse)?;
    }
    print(format_args!(
        "At this load, its last copy adds about {} s to the restart of the services. The originals will be kept in {}.",
        last_pass.elapsed().as_secs() + 1,
        transfer.place.display()
    ));
    volume
        .record
        .arriving
        .insert(directory.to_owned(), transfer);
    volume.save()
}

fn copy_buffered(
    directory: &Path,
    target: &Path,
    transfer: &Transfer,
    wanted: Durability,
    kind: Pass,
) -> Result<Baseline> {
    durability::mark(target, Durability::Buffered)?;
    let result = copy::pass(directory, target, &transfer.baseline, kind);
    durability::mark(target, wanted)?;
    result
}

fn copy_at_rest(
    directory: &Path,
    target: &Path,
    transfer: &Transfer,
    wanted: Durability,
    deadline: Option<Instant>,
) -> Result<()> {
    require_unused(directory)?;
    copy_buffered(
        directory,
        target,
        transfer,
        wanted,
        Pass::AtRest { deadline },
    )?;
    durability::set_below(target, wanted, deadline)?;
    copy::flush(target)
}

/// Finishes the move of the arriving directories. Returns why some stay with their originals, which must not
/// keep the site down.
pub fn finish(volume: &mut Volume, file_system: &FileSystem) -> Result<Option<VolumeError>> {
    let mut transfers = Vec::new();
    for (directory, marked) in file_system.list(Area::Arriving)? {
        let listed = volume.record.settings.directories.get(&directory).copied();
        if let Some(transfer) = volume.record.arriving.get(&directory) {
            transfers.push((directory, transfer.clone(), listed.unwrap_or(marked)));
        } else if listed.is_some() {
            return Err(VolumeError::NotMovedIn(directory));
        }
    }

    let deadline = Some(Instant::now() + LAST_COPY_MAX);
    let mut failure = None;
    for (directory, transfer, wanted) in &transfers {
        let copied = file_system.path(Area::Arriving, directory);
        if failure.is_none() && !files::exists(&transfer.place)? {
            failure = copy_at_rest(directory, &copied, transfer, *wanted, deadline).err();
        }
    }

    for (directory, transfer, wanted) in &transfers {
        let copied = file_system.path(Area::Arriving, directory);
        if failure.is_none() && !files::exists(&transfer.place)? {
            failure = directory::rename(directory, &transfer.place).err();
        }
        if files::exists(&transfer.place)? {
            create_mount_point(directory, &transfer.place)?;
            // The settings may have changed after a crash at this point.
            durability::change(&copied, *wanted)?;
            directory::rename(&copied, &file_system.path(Area::Data, directory))?;
            volume.record.arriving.remove(directory);
        }
    }
    if !transfers.is_empty() {
        volume.save()?;
    }
    Ok(failure)
}

/// A package's upgrade on the standby expects the directory with its usual owner.
fn create_mount_point(directory: &Path, originals: &Path) -> Result<()> {
    let model = originals.symlink_metadata().context("examine", originals)?;
    let point = PinnedDirectory::create(directory)?;
    std::os::unix::fs::chown(point.path(), Some(model.uid()), Some(model.gid()))
        .and_then(|()| std::fs::set_permissions(point.path(), model.permissions()))
        .context("set the owner of", directory)?;
    Ok(())
}

/// Fails if a process would go on writing to the originals.
fn require_unused(directory: &Path) -> Result<()> {
    if let Some(point) = mounts::foreign_points_in(&mounts::all()?, directory).pop() {
        return Err(VolumeError::MountPoint(point));
    }
    let holder =
        mounts::holding(directory)?.ok_or_else(|| VolumeError::NoDirectory(directory.into()))?;
    let inner_path =
        Path::new(&holder.root).join(directory.strip_prefix(&holder.point).unwrap_or(directory));

    for process in Process::all()? {
        // A process that has exited has no mounts and no files.
        let theirs = mounts::read(&process.file("mountinfo")).unwrap_or_default();
        let is_container = theirs.iter().any(|mount| {
            mount.device == holder.device && Path::new(&mount.root).starts_with(&inner_path)
        });
        let open_files = files::list(process.file("fd")).unwrap_or_default();
        if is_container || open_files.iter().any(|link| writes_below(link, directory)) {
            let name = files::read_text(process.file("comm")).unwrap_or_default();
            let user = process.unit().unwrap_or_else(|| name.trim().to_owned());
            return Err(VolumeError::DirectoryInUse(directory.to_owned(), user));
        }
    }
    Ok(())
}

fn writes_below(descriptor: &Path, directory: &Path) -> bool {
    const OPEN_FOR_WRITING: u32 = 0o200;
    let Ok(path) = descriptor.read_link() else {
        return false;
    };
    // The same path can be another file in a container.
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    path.starts_with(directory)
        && descriptor
            .symlink_metadata()
            .is_ok_and(|it| it.mode() & OPEN_FOR_WRITING != 0)
        && identity(descriptor) == identity(&path)
}

#[cfg(test)]
#[test]
fn a_writer_keeps_a_directory_from_moving_but_a_reader_does_not() -> std::io::Result<()> {
    let directory = tempfile::tempdir()?;
    let _reader = std::fs::File::open(directory.path())?;
    assert!(require_unused(directory.path()).is_ok());

    let _writer = std::fs::File::create(directory.path().join("log"))?;
    assert!(matches!(
        require_unused(directory.path()),
        Err(VolumeError::DirectoryInUse(..))
    ));
    Ok(())
}
