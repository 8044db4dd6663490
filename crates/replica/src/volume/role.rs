//! Starts and stops a volume.

use super::drbd::status::DeviceStatus;
use super::error::{Result, VolumeError};
use super::file_system::{self, FileSystem};
use super::manifest::Manifest;
use super::state::{RunFile, Stage, Volume, VolumeName};
use super::{drbd, history, move_in, outdated, reserve};
use crate::error::IoContext;
use crate::files;
use crate::protocol::{Verb, print};
use crate::switchover::HandOver;
use crate::wait::Deadline;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use systole_replication::volume::disks::DiskState;

const POLL: Duration = Duration::from_millis(200);
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(20);

/// The number of errors that ext4 has recorded. After a new one it refuses all writes, but some kernels still
/// list its mounts as writable.
#[derive(Debug, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
struct ErrorCount(u64);

impl RunFile for ErrorCount {
    const NAME: &str = "errors";
}

fn error_count(volume: &Volume) -> Result<ErrorCount> {
    let path = format!(
        "/sys/fs/ext4/{}/errors_count",
        files::name(&drbd::device(volume))
    );
    let count = files::read_value(Path::new(&path), |text| text.trim().parse().ok())?;
    count.map(ErrorCount).ok_or(VolumeError::Down)
}

/// Promotes the device, and mounts every directory.
pub fn start(mut volume: Volume) -> Result<()> {
    drbd::bring_up(&volume)?;
    outdated::clear_if_repaired(&volume, &drbd::status(&volume)?)?;
    outdated::require_current(&volume)?;
    let is_first_start = volume.record.stage == Stage::Origin;
    if is_first_start {
        drbd::set_fencing(&volume, true)?;
    }
    drbd::script(&volume, Verb::Start)?;
    let file_system = FileSystem::of(&volume.name);
    file_system.mount(&drbd::device(&volume))?;
    if is_first_start {
        volume.enter(Stage::Member)?;
    }

    let failure = move_in::finish(&mut volume, &file_system)?;
    let manifest = Manifest {
        failure: failure.map(|error| error.to_string()),
        ..file_system.describe()?
    };
    manifest.failure.iter().for_each(print);
    // The site runs without the reserve too.
    if let Err(error) = reserve::assign(&file_system, &manifest) {
        print(error);
    }
    for directory in manifest.present.keys() {
        file_system.bind(directory)?;
    }
    if Manifest::read(&file_system.root)?.as_ref() != Some(&manifest) {
        manifest.write(&file_system.root)?;
    }
    history::begin_period(&volume)?;
    volume.name.remember(&error_count(&volume)?)?;
    volume.name.remember(&manifest)
}

/// Returns whether all directories are mounted and writable. It never waits for the device.
pub fn is_mounted(name: &VolumeName) -> Result<bool> {
    let file_system = FileSystem::of(name);
    let mounts = file_system.mounts()?;
    let Some(manifest) = name.recall::<Manifest>()? else {
        return require_stopped(name).map(|()| false);
    };

    for directory in manifest.present.keys().chain([&file_system.root]) {
        if mounts.iter().all(|mount| mount.point != *directory) {
            return Err(VolumeError::NotMounted(directory.clone()));
        }
    }

    let volume = Volume::open(name)?;
    require_own_disk(&volume, &drbd::status(&volume)?)?;
    let errors = error_count(&volume)?;
    let has_new_error = name
        .recall::<ErrorCount>()?
        .is_some_and(|at_start| errors > at_start);
    if has_new_error || mounts.iter().any(|mount| mount.is_read_only) {
        return Err(VolumeError::ReadOnly);
    }
    Ok(true)
}

/// Fails a primary without a disk, so that its group moves and the write grant goes to the only current copy.
pub fn require_own_disk(volume: &Volume, status: &DeviceStatus) -> Result<()> {
    if !status.disks().writes_only_to_peer() {
        return Ok(());
    }
    outdated::mark(volume)?;
    Err(VolumeError::DiskFailed)
}

/// The setup promotes a new volume without serving from it.
fn require_stopped(name: &VolumeName) -> Result<()> {
    if let Some(volume) = Volume::find(name)?
        && volume.record.stage == Stage::Member
        && drbd::find(&volume)?.is_some_and(|status| status.is_primary)
    {
        return Err(VolumeError::HalfStarted);
    }
    Ok(())
}

/// Lets the services stop if their writes wait for a grant that will not come. The directories stay mounted,
/// so that nothing is written below them.
pub fn abort_blocked_writes(volume: &Volume) -> Result<()> {
    let is_suspended =
        || Ok::<_, VolumeError>(drbd::find(volume)?.is_some_and(|it| it.is_suspended));
    if !is_suspended()? {
        return Ok(());
    }
    // The script kills the writers and ends the suspension, and then fails to demote the mounted device.
    let result = drbd::script(volume, Verb::Stop);
    if is_suspended()? { result } else { Ok(()) }
}

/// Unmounts everything, and demotes the device.
pub fn stop(volume: &Volume) -> Result<()> {
    if drbd::find(volume)?.is_some_and(|status| status.is_primary) {
        abort_blocked_writes(volume)?;
        unmount(volume)?;
        demote(volume)?;
    }
    volume.name.forget::<Manifest>()
}

/// Unmounting writes, and so blocks if the peer is lost at that moment.
fn unmount(volume: &Volume) -> Result<()> {
    let (file_system, device) = (FileSystem::of(&volume.name), drbd::device(volume));
    let (sender, result) = mpsc::channel();
    std::thread::Builder::new()
        .spawn(move || sender.send(file_system.unmount(&device)).is_ok())
        .context("start", "a thread")?;
    loop {
        match result.recv_timeout(POLL) {
            Ok(result) => return result,
            Err(mpsc::RecvTimeoutError::Timeout) => abort_blocked_writes(volume)?,
            Err(mpsc::RecvTimeoutError::Disconnected) => return Err(VolumeError::HalfStarted),
        }
    }
}

fn demote(volume: &Volume) -> Result<()> {
    let deadline = Deadline::new("the volume to be released", DEMOTION_TIMEOUT);
    while let Err(error) = drbd::script(volume, Verb::Stop) {
        deadline.pause().or(Err(error))?;
        file_system::unmount_elsewhere(&drbd::device(volume))?;
    }
    Ok(())
}

/// Checks on the active node that the peer would get all directories.
pub fn prepare(volume: &Volume) -> Result<()> {
    let mounted = volume.name.recall::<Manifest>()?;
    match mounted.and_then(|it| it.first_missing(&volume.record.settings)) {
        Some(directory) => Err(VolumeError::NotMovedIn(directory.clone())),
        None => Ok(()),
    }
}

/// Stops the volume, and reports whether the peer has the last write.
pub fn hand_over(volume: &Volume) -> Result<HandOver<VolumeError>> {
    stop(volume)?;
    Ok(match drbd::find(volume)? {
        Some(status) if status.peer_disk == DiskState::UpToDate => HandOver::Complete,
        _ => HandOver::Incomplete(VolumeError::NotInSync),
    })
}
