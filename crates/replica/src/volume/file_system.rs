//! The ext4 file system of a volume, and the mounts that put its directories at their usual paths.

use super::directory::{PinnedDirectory, flat_name, from_flat_name};
use super::durability;
use super::error::{Result, VolumeError};
use super::manifest::Manifest;
use super::settings::Durability;
use super::state::VolumeName;
use crate::command::{self, ExternalProgram};
use crate::error::{IoContext, SystemError};
use crate::files;
use crate::identity::Process;
use crate::mounts::{self, Mount};
use crate::wait::Deadline;
use rustix::fs::{major, minor};
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_io::process::Runner;
use systole_replication::rejoin::SafeToDiscard;

const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(60);
/// The limit for programs that visit the whole file system.
const LONG_TIMEOUT: Duration = Duration::from_secs(86_400);

/// The two directories at the top of a volume. A directory moves in by a rename between them.
#[derive(Debug, Clone, Copy)]
pub enum Area {
    Arriving,
    Data,
}

/// The file system of a volume, at the place where it is mounted as a whole.
#[derive(Debug, Clone)]
pub struct FileSystem {
    pub root: PathBuf,
    name: String,
}

/// Creates the file system on a device that holds only zeros.
pub fn format(device: &Path, _proof: SafeToDiscard) -> Result<()> {
    // The small defaults for a small device would stay when it grows.
    let options = [
        "-qF",
        "-Tdefault",
        "-b4096",
        "-m3",
        "-eremount-ro",
        "-Enodiscard,lazy_journal_init=1",
    ];
    let mkfs = ExternalProgram::privileged("mkfs.ext4")
        .args(options)
        .arg(device);
    mkfs.timeout(LONG_TIMEOUT).output()?;
    Ok(())
}

/// Makes the mounted file system as large as its device.
pub fn grow(device: &Path) -> Result<()> {
    ExternalProgram::privileged("resize2fs")
        .arg(device)
        .timeout(LONG_TIMEOUT)
        .output()?;
    Ok(())
}

/// Makes the safe repairs that a boot would make. That is quick unless the kernel has recorded an error.
fn check(device: &Path) -> Result<()> {
    let mut e2fsck = command::clean("e2fsck");
    let output = Runner::new(LONG_TIMEOUT)
        .merge_stderr()
        .run(e2fsck.arg("-p").arg(device));
    let output = output.map_err(SystemError::from)?;
    match output.status.code() {
        Some(0..=3) => Ok(()),
        _ => Err(VolumeError::NeedsRepair(
            String::from_utf8_lossy(&output.stdout).into_owned(),
        )),
    }
}

impl FileSystem {
    /// Describes the file system, whether it is mounted or not.
    pub fn of(name: &VolumeName) -> FileSystem {
        FileSystem::at(name.run_path("mount"), name)
    }

    /// Describes a mount of the disk below DRBD, which must never pass for the replicated one.
    pub fn apart(name: &VolumeName) -> FileSystem {
        FileSystem::at(name.run_path("disk"), name)
    }

    /// Describes a mount at any place.
    pub fn at(root: PathBuf, name: &VolumeName) -> FileSystem {
        FileSystem {
            root,
            name: name.0.clone(),
        }
    }

    /// Returns the directory of an area.
    pub fn area(&self, area: Area) -> PathBuf {
        self.root.join(match area {
            Area::Arriving => "arriving",
            Area::Data => "data",
        })
    }

    /// Returns where the volume keeps a directory.
    pub fn path(&self, area: Area, directory: &Path) -> PathBuf {
        self.area(area).join(flat_name(directory))
    }

    /// Lists the directories of an area by their usual paths.
    pub fn list(&self, area: Area) -> Result<BTreeMap<PathBuf, Durability>> {
        let mut directories = BTreeMap::new();
        for path in files::list(self.area(area))? {
            directories.insert(from_flat_name(&files::name(&path)), durability::of(&path)?);
        }
        Ok(directories)
    }

    /// Returns a manifest with the current directories. Only the owners come from the stored one.
    pub fn describe(&self) -> Result<Manifest> {
        Ok(Manifest {
            name: self.name.clone(),
            present: self.list(Area::Data)?,
            arriving: self.list(Area::Arriving)?,
            owners: Manifest::read(&self.root)?.unwrap_or_default().owners,
            failure: None,
        })
    }

    /// Returns all mounts of the file system. This never waits for its device.
    pub fn mounts(&self) -> Result<Vec<Mount>> {
        let mut all = mounts::all()?;
        let whole = all.iter().find(|mount| mount.point == self.root).cloned();
        all.retain(|mount| whole.as_ref().is_some_and(|it| it.device == mount.device));
        Ok(all)
    }

    /// Makes this process a user of the mounted file system. A stop then kills it, instead of leaving it to work
    /// in the empty mount point.
    pub fn hold(&self) -> Result<PinnedDirectory> {
        PinnedDirectory::open(&self.area(Area::Arriving))
    }

    /// Checks and mounts the whole file system, unless it is mounted.
    pub fn mount(&self, device: &Path) -> Result<()> {
        if !self.mounts()?.is_empty() {
            return Ok(());
        }
        check(device)?;
        files::create_directory(&self.root)?;
        let mounted = rustix::mount::mount(device, &self.root, "ext4", MountFlags::NOATIME, None);
        Ok(mounted.context("mount", device)?)
    }

    /// Mounts a directory at its usual path. That hides whatever was written there on the standby.
    pub fn bind(&self, directory: &Path) -> Result<()> {
        if self.mounts()?.iter().any(|mount| mount.point == directory) {
            return Ok(());
        }
        let target = PinnedDirectory::create(directory)?;
        let mounted = rustix::mount::mount_bind(self.path(Area::Data, directory), target.path());
        Ok(mounted.context("mount", directory)?)
    }

    /// Ends a backup's freeze, which blocks the services' stops, and keeps the device open after an unmount.
    pub fn thaw(&self) -> Result<()> {
        // The empty mount point belongs to another file system.
        if !self.mounts()?.is_empty() {
            // It fails if nothing is frozen, and the stop shows any other failure.
            let _ = ExternalProgram::privileged("fsfreeze")
                .arg("--unfreeze")
                .arg(&self.root)
                .output();
        }
        Ok(())
    }

    /// Ends every mount of `device`, and kills the processes that prevent it. The peer must not wait for a
    /// forgotten shell or a backup.
    pub fn unmount(&self, device: &Path) -> Result<()> {
        self.thaw()?;
        let deadline = Deadline::new("the volume to be unmounted", UNMOUNT_TIMEOUT);
        loop {
            let mut all = dependent_mounts(device)?;
            // The whole file system goes last, because the others are recognised by it.
            all.sort_by_key(|mount| (mount.point != self.root, mount.point.iter().count()));
            let Some(Mount {
                point,
                device: number,
                ..
            }) = all.pop()
            else {
                return Ok(());
            };

            match rustix::mount::unmount(&point, UnmountFlags::NOFOLLOW) {
                Err(Errno::BUSY) => {
                    kill_users(device);
                    // A file system that is mounted inside the volume has users of its own.
                    if device_number(device)? != Some(number) {
                        let _ = rustix::mount::unmount(
                            &point,
                            UnmountFlags::DETACH | UnmountFlags::NOFOLLOW,
                        );
                    }
                    for image in images_on(device)? {
                        self.unmount(&image)?;
                        // The unmount may have detached it already.
                        let _ = ExternalProgram::privileged("losetup")
                            .arg("--detach")
                            .arg(image)
                            .output();
                    }
                    deadline.pause()?;
                }
                result => result.context("unmount", &point)?,
            }
        }
    }
}

/// Returns the mounts of a device, and those of other file systems inside them.
pub fn dependent_mounts(device: &Path) -> Result<Vec<Mount>> {
    let number = device_number(device)?;
    let mut points = Vec::new();
    let mut dependent = Vec::new();
    for mount in mounts::all()? {
        if Some(&mount.device) == number.as_ref() {
            points.push(mount.point.clone());
        }
        if points.iter().any(|point| mount.point.starts_with(point)) {
            dependent.push(mount);
        }
    }
    Ok(dependent)
}

/// Returns the loop devices whose files are on a device. The kernel holds them open, so no process is to blame.
fn images_on(device: &Path) -> Result<Vec<PathBuf>> {
    let number = device_number(device)?;
    let table = ExternalProgram::privileged("losetup")
        .args(["--list", "--noheadings", "--output=NAME,BACK-MAJ:MIN"])
        .output()?;
    let mut images = Vec::new();
    for (name, holder) in table.lines().filter_map(|line| line.split_once(' ')) {
        if Some(holder.trim()) == number.as_deref() {
            images.push(name.into());
        }
    }
    Ok(images)
}

fn device_number(device: &Path) -> Result<Option<String>> {
    let found = files::metadata(device)?;
    Ok(found.map(|it| format!("{}:{}", major(it.rdev()), minor(it.rdev()))))
}

fn kill_users(device: &Path) {
    // fuser fails if it finds nobody, and the caller's next attempt shows any other failure.
    let _ = ExternalProgram::privileged("fuser")
        .arg("-skm")
        .arg(device)
        .output();
}

/// Ends the mounts of `device` in other namespaces, such as that of a monitoring container.
pub fn unmount_elsewhere(device: &Path) -> Result<()> {
    kill_users(device);
    let number = device_number(device)?;
    for process in Process::all()? {
        // The process may have exited. If a mount remains, the demotion fails.
        let theirs = mounts::read(&process.file("mountinfo")).unwrap_or_default();
        for mount in theirs
            .iter()
            .rev()
            .filter(|it| Some(&it.device) == number.as_ref())
        {
            let _ = ExternalProgram::privileged("umount")
                .args([
                    "--lazy",
                    "--internal-only",
                    "--no-canonicalize",
                    "--no-mtab",
                    "--namespace",
                ])
                .args([&process.file("ns/mnt"), &mount.point])
                .output();
        }
    }
    Ok(())
}
