//! Brings a standby's disk in line with the primary's, and compares the two.

use super::baseline::Baseline;
use super::comparison::{self, Comparison};
use super::copy::{self, Pass};
use super::directory::{self, BACKUPS};
use super::drbd::status::{DeviceStatus, Link};
use super::error::{Result, VolumeError};
use super::file_system::{Area, FileSystem};
use super::state::Volume;
use super::{disk, drbd, history, report, tunnel};
use crate::files;
use crate::protocol::{self, Bytes, StepProgress, VerbEnvironment, print};
use crate::switchover::BacklogWatch;
use std::path::Path;
use std::time::{Duration, Instant};
use systole_replication::history::Relation;
use systole_replication::volume::disks::DiskState;
use systole_replication::volume::{RefusedDisk, RejoinPlan, Replacement, may_replace, plan_rejoin};

const POLL: Duration = Duration::from_millis(250);
/// A peer counts as unreachable after this time.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// The result of an attempt to connect.
#[derive(Debug)]
pub enum Contact {
    Connected(DeviceStatus),
    /// The histories have this relation. If they are continuous, DRBD itself has refused the peer.
    Refused(Relation),
}

/// Tries to connect, without discarding anything.
pub fn connect(volume: &Volume, request: &VerbEnvironment) -> Result<Contact> {
    if drbd::status(volume)?.link == Link::StandAlone {
        drbd::adm(volume, &["connect"])?;
    }
    let begun = Instant::now();
    let mut comparison = Comparison::Pending;
    loop {
        let status = drbd::status(volume)?;
        tunnel::maintain(volume, request, status.is_connected())?;
        if status.is_connected() {
            return Ok(Contact::Connected(status));
        }
        if matches!(comparison, Comparison::Pending | Comparison::PeerStalled) {
            comparison = comparison::admit_peer(volume)?;
        }
        match comparison {
            Comparison::Differs(difference) if difference.is_peer_primary => {
                return Ok(Contact::Refused(difference.relation));
            }
            Comparison::Differs(_) => return Err(VolumeError::AwaitsPrimary),
            Comparison::Admitted if status.link == Link::StandAlone => {
                return Ok(Contact::Refused(Relation::Continuous));
            }
            _ if begun.elapsed() > CONNECT_TIMEOUT => return Err(tunnel::unreachable(volume)),
            _ => std::thread::sleep(POLL),
        }
    }
}

/// Makes this node a replica of the peer.
pub fn rejoin(volume: &Volume, request: &VerbEnvironment) -> Result<()> {
    let _lock = volume.name.lock()?;
    drbd::bring_up(volume)?;
    let contact = connect(volume, request)?;
    let disk = drbd::status(volume)?.disk;
    if disk == DiskState::Absent {
        return Err(VolumeError::DiskFailed);
    }
    let Contact::Refused(relation) = contact else {
        return Ok(());
    };

    let refused = RefusedDisk {
        relation,
        is_whole: disk != DiskState::Inconsistent,
        is_follower: history::read_below(volume)?.is_follower(history::writer(volume)),
        is_overridden: request.overridden,
    };
    let given_up = match plan_rejoin(refused) {
        RejoinPlan::Resync(proof) => return drbd::rejoin(volume, proof),
        RejoinPlan::Copy(proof) => {
            protocol::step("copying the whole volume, because this disk has gone back in time");
            drbd::take_down(volume)?;
            drbd::forget_generations(volume, proof)
        }
        RejoinPlan::SaveAndCopy => save_and_give_up(volume),
    };
    given_up.and(drbd::bring_up(volume))?;

    match connect(volume, request)? {
        Contact::Connected(_) => Ok(()),
        Contact::Refused(_) => Err(VolumeError::Refused),
    }
}

fn save_and_give_up(volume: &Volume) -> Result<()> {
    protocol::step("saving the files of this disk, which may have writes that the peer lacks");
    drbd::take_down(volume)?;
    let saved = save_files(volume);
    let are_files_saved = saved.is_ok();
    match may_replace(Replacement::Diverged { are_files_saved }) {
        Some(proof) => drbd::forget_generations(volume, proof),
        None => saved,
    }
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

    copy::pass(
        data,
        &partial,
        &Baseline::default(),
        Pass::AtRest { deadline: None },
    )?;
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
