//! Brings a standby's disk in line with the primary's, and compares the two.

use super::copy::{self, Pass};
use super::directory::{self, BACKUPS};
use super::drbd::status::{DeviceStatus, DiskState, Link};
use super::error::{Result, VolumeError};
use super::file_system::{Area, FileSystem};
use super::state::Volume;
use super::{disk, drbd, report, tunnel};
use crate::files;
use crate::protocol::{self, Bytes, StepProgress, VerbEnvironment, print};
use crate::switchover::BacklogWatch;
use std::path::Path;
use std::time::{Duration, Instant};
use systole_replication::volume::{Replacement, may_replace};

const POLL: Duration = Duration::from_millis(250);
/// A peer counts as unreachable after this time.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// Tries to connect, without discarding anything. The link is then standalone if DRBD has refused the peer.
pub fn connect(volume: &Volume, request: &VerbEnvironment) -> Result<DeviceStatus> {
    if drbd::status(volume)?.link == Link::StandAlone {
        drbd::adm(volume, &["connect"])?;
    }
    let begun = Instant::now();
    loop {
        let status = drbd::status(volume)?;
        tunnel::maintain(volume, request, status.is_connected())?;
        if status.link != Link::Connecting {
            return Ok(status);
        }
        if begun.elapsed() > CONNECT_TIMEOUT {
            return Err(tunnel::unreachable(volume));
        }
        std::thread::sleep(POLL);
    }
}

/// Makes this node a replica of the peer.
pub fn rejoin(volume: &Volume, request: &VerbEnvironment) -> Result<()> {
    let _lock = volume.name.lock()?;
    drbd::bring_up(volume)?;
    let status = connect(volume, request)?;
    if status.disk == DiskState::Absent {
        return Err(VolumeError::DiskFailed);
    }
    if status.is_connected() {
        return Ok(());
    }

    if request.overridden && status.disk != DiskState::Inconsistent {
        drbd::take_down(volume)?;
        let saved = save_files(volume);
        drbd::bring_up(volume)?;
        let are_files_saved = saved.is_ok();
        let Some(proof) = may_replace(Replacement::AfterForcedTakeover { are_files_saved }) else {
            return saved;
        };
        // Replaying the journal has changed blocks without DRBD's knowledge.
        drbd::adm(volume, &["disconnect", "--force"])?;
        drbd::invalidate(volume, proof)?;
    }
    drbd::rejoin(
        volume,
        may_replace(Replacement::Rejoin).ok_or(VolumeError::Refused)?,
    )
}

/// Copies the files of a disk that has diverged from the primary's.
fn save_files(volume: &Volume) -> Result<()> {
    let device = disk::attach(&disk::locate(&volume.record)?)?;
    let file_system = FileSystem::apart(&volume.name);
    file_system.mount(&device)?;
    let result = copy_aside(volume, &file_system.area(Area::Data));
    file_system.unmount(&device)?;
    result
}

fn copy_aside(volume: &Volume, data: &Path) -> Result<()> {
    let place = Path::new(BACKUPS).join(format!("diverged-{}", volume.name.0));
    let partial = place.with_added_extension("partial");
    files::remove(&partial)?;
    files::create_directory(&partial)?;
    let needed = copy::size(data)?;
    if !directory::has_room(&partial, needed)? {
        return Err(VolumeError::NoRoomToSave {
            place: BACKUPS.into(),
            needed: Bytes(needed),
        });
    }

    copy::pass(data, &partial, 0, Pass::AtRest { deadline: None })?;
    let place = directory::unused(&place)?;
    files::rename(&partial, &place)?;
    protocol::report_aside(&place);
    Ok(())
}

/// Copies every block from the primary again.
pub fn rebuild(volume: &Volume) -> Result<()> {
    let status = drbd::status(volume)?;
    let has_complete_primary = status.is_peer_primary && status.is_in_sync();
    let proof = may_replace(Replacement::Rebuild {
        has_complete_primary,
    });
    drbd::invalidate(volume, proof.ok_or(VolumeError::NotInSync)?)
}

/// Waits until the local disk has every write, for as long as that promises to end within `allowed`.
pub fn wait_for_copy(volume: &Volume, allowed: Duration) -> Result<()> {
    let begun = Instant::now();
    let mut watch = BacklogWatch::new(allowed);
    let mut progress = StepProgress::new("copying the volume");
    loop {
        let status = drbd::status(volume)?;
        if status.is_connected() && status.disk == DiskState::UpToDate {
            return Ok(());
        }
        if let Some(text) = status.progress() {
            progress.update(&text);
        }
        watch.record(begun.elapsed(), status.out_of_sync_kb, 0)?;
        std::thread::sleep(POLL);
    }
}

/// Prepares a standby for a switchover.
pub fn catch_up(volume: &Volume, allowed: Duration) -> Result<()> {
    wait_for_copy(volume, allowed)?;
    report::require_usable_files(volume)
}

/// Compares every block of the two disks, while the site runs.
pub fn verify(volume: &Volume) -> Result<()> {
    let status = drbd::status(volume)?;
    if !status.is_in_sync() {
        return Err(VolumeError::NotInSync);
    }
    if status.link != Link::Verifying {
        drbd::begin_comparison(volume)?;
    }

    let mut progress = StepProgress::new("comparing the disks");
    loop {
        let status = drbd::status(volume)?;
        match (status.link, status.out_of_sync_kb) {
            (Link::Verifying, _) => progress.update(&status.progress().unwrap_or_default()),
            _ if !status.is_in_sync() => return Err(VolumeError::NotInSync),
            (_, 0) => break,
            (_, kb) => return Err(VolumeError::Differs(kb)),
        }
        std::thread::sleep(POLL);
    }
    print("The volume is the same on both nodes.");
    Ok(())
}
