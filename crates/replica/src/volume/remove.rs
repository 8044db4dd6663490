//! The actions `copy-out` and `remove`. They delete no data: each disk stays a plain ext4 file system.
//!
//! The node with the current data gets them back as plain directories. Those for which it has no room stay on
//! the disk, and /etc/fstab mounts them.

use super::copy::{self, Pass};
use super::directory::{self, PinnedDirectory};
use super::error::{Result, VolumeError};
use super::file_system::{Area, FileSystem};
use super::manifest::Manifest;
use super::state::{Stage, Transfer, Volume, VolumeName};
use super::{disk, drbd, fallback, outdated, role, tunnel};
use crate::command::ExternalProgram;
use crate::files;
use crate::protocol::{VerbEnvironment, print};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use systole_replication::volume::disks::DiskState;

const FSTAB: &str = "/etc/fstab";

/// Copies the directories of a mounted volume while the site runs, so that `remove` is quick.
pub fn copy_out(name: &VolumeName) -> Result<()> {
    let Some(manifest) = name.recall::<Manifest>()? else {
        return Ok(());
    };
    let mut volume = Volume::open(name)?;
    let _user = FileSystem::of(name).hold()?;
    for directory in manifest.present.keys() {
        copy_directory(&mut volume, &FileSystem::of(name), directory, Pass::InUse)?;
    }
    Ok(())
}

/// Returns the place of the copy, or `None` if there is no room for one.
fn copy_directory(
    volume: &mut Volume,
    file_system: &FileSystem,
    directory: &Path,
    pass: Pass,
) -> Result<Option<PathBuf>> {
    let source = file_system.path(Area::Data, directory);
    let mut transfer = match volume.record.leaving.get(directory) {
        Some(transfer) if files::exists(&transfer.place)? => transfer.clone(),
        _ => {
            let place = directory::new_place_for(directory, "leaving")?;
            if !directory::has_room(files::parent(&place), copy::size(&source)?)? {
                return Ok(None);
            }
            files::create_directory(&place)?;
            Transfer::new(place)
        }
    };

    print(format_args!(
        "Copying {} from the volume.",
        directory.display()
    ));
    volume
        .record
        .leaving
        .insert(directory.to_owned(), transfer.clone());
    volume.save()?;
    transfer.baseline = copy::pass(&source, &transfer.place, &transfer.baseline, pass)?;
    if pass != Pass::InUse {
        transfer.inode = inode(&transfer.place)?;
    }
    volume
        .record
        .leaving
        .insert(directory.to_owned(), transfer.clone());
    volume.save()?;
    Ok(Some(transfer.place))
}

fn inode(path: &Path) -> Result<Option<u64>> {
    Ok(files::symlink_metadata(path)?.map(|found| found.ino()))
}

/// Undoes the setup.
pub fn run(name: &VolumeName, request: &VerbEnvironment) -> Result<()> {
    let _lock = name.lock()?;
    let Some(mut volume) = Volume::find(name)? else {
        return Ok(());
    };
    let needs_data = request.is_current && volume.record.stage == Stage::Member;
    if !volume.record.is_removed {
        end_replication(&mut volume, needs_data)?;
    }
    drbd::configuration::remove(&volume)?;
    tunnel::remove(&volume)?;

    // An interrupted move has set these originals aside, and may not have put the copy in their place.
    for (directory, transfer) in &volume.record.arriving {
        if files::exists(&transfer.place)? {
            put_in_place(&transfer.place, directory)?;
        }
    }

    match disk::locate(&volume.record) {
        Ok(device) => release_disk(&mut volume, &device, needs_data)?,
        Err(VolumeError::DiskMissing(_)) if !needs_data => {}
        Err(error) => return Err(error),
    }
    outdated::clear(&volume)?;
    fallback::end(name)?;
    volume.delete_record()
}

fn end_replication(volume: &mut Volume, needs_data: bool) -> Result<()> {
    if needs_data {
        outdated::require_current(volume)?;
        drbd::bring_up(volume)?;
        if !matches!(
            drbd::status(volume)?.disk,
            DiskState::UpToDate | DiskState::Consistent
        ) {
            return Err(VolumeError::NotCurrent);
        }
    }
    role::stop(volume)?;
    drbd::take_down(volume)?;

    if let Ok(device) = disk::locate(&volume.record) {
        volume.record.settings.device = device;
    }
    volume.record.is_removed = true;
    volume.save()
}

fn release_disk(volume: &mut Volume, device: &Path, needs_data: bool) -> Result<()> {
    if disk::id(device)?.is_some() {
        disk::release(device)?;
    }
    let mut staying = Vec::new();
    if needs_data {
        staying = restore_directories(volume, &disk::attach(device)?)?;
    }
    disk::detach(device)?;
    if !staying.is_empty() {
        return mount_at_boot(volume, device, &staying);
    }

    let device = device.display();
    print(format_args!(
        "{device} keeps its copy of the volume, as ext4. To use it for something else, run: wipefs -a {device}"
    ));
    Ok(())
}

/// Returns the directories that must stay on the disk.
fn restore_directories(volume: &mut Volume, device: &Path) -> Result<Vec<PathBuf>> {
    let file_system = FileSystem::apart(&volume.name);
    file_system.unmount(device)?;
    file_system.mount(device)?;

    let mut staying = Vec::new();
    for directory in file_system.list(Area::Data)?.into_keys() {
        let transfer = volume.record.leaving.get(&directory);
        let finished = transfer.and_then(|transfer| transfer.inode);
        if finished.is_some() && finished == inode(&directory)? {
            continue;
        }
        match copy_directory(
            volume,
            &file_system,
            &directory,
            Pass::AtRest { deadline: None },
        ) {
            Ok(Some(copy)) => put_in_place(&copy, &directory)?,
            Ok(None) => staying.push(directory),
            Err(error) => {
                print(error);
                if let Some(partial) = volume.record.leaving.remove(&directory) {
                    files::remove(&partial.place)?;
                }
                staying.push(directory);
            }
        }
    }
    file_system.unmount(device)?;
    Ok(staying)
}

/// Replaces a mount point with a tree, and keeps whatever was hidden below the mount.
fn put_in_place(tree: &Path, directory: &Path) -> Result<()> {
    if !files::list(directory)?.is_empty() {
        let place = directory::new_place_for(directory, "hidden")?;
        directory::rename(directory, &place)?;
        print(format_args!(
            "The files that the volume had hidden are in {}.",
            place.display()
        ));
    }
    directory::rename(tree, directory)
}

fn mount_at_boot(volume: &Volume, device: &Path, directories: &[PathBuf]) -> Result<()> {
    let source = match disk::uuid_of(device, "ext4")? {
        Some(uuid) if !device.is_file() => format!("UUID={uuid}"),
        _ => device.display().to_string(),
    };
    // The private parent keeps users from directories that their usual parents would protect.
    let parent = PathBuf::from(format!("/mnt/volume-{}", volume.name.0));
    files::create_directory(&parent)?;
    let file_system = FileSystem::at(parent.join("mount"), &volume.name);

    let root = &file_system.root;
    let mut entries = vec![(
        root,
        format!("{source} {} ext4 noatime 0 2", root.display()),
    )];
    for directory in directories {
        let inner = file_system.path(Area::Data, directory);
        entries.push((
            directory,
            format!("{} {} none bind 0 0", inner.display(), directory.display()),
        ));
    }

    files::touch(Path::new(FSTAB))?;
    for (point, line) in entries {
        PinnedDirectory::create(point)?;
        files::edit_lines(Path::new(FSTAB), |lines| {
            lines.retain(|old| old != line.as_bytes());
            lines.push(line.into_bytes());
        })?;
        ExternalProgram::privileged("mount")
            .arg("--target")
            .arg(point)
            .output()?;
    }
    for directory in directories {
        print(format_args!(
            "There is no room for a copy of {}, so it stays on {}, and {FSTAB} mounts it.",
            directory.display(),
            device.display()
        ));
    }
    Ok(())
}
