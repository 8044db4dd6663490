//! Lets the site go on with its original directories if the volume's first start fails. The services have been
//! stopped by then, and no other node could run them.

use super::drbd::status::DeviceStatus;
use super::error::{Result, VolumeError};
use super::state::{RunFile, Stage, Volume, VolumeName};
use super::{drbd, outdated, role};
use crate::files;
use crate::protocol::print;
use serde::{Deserialize, Serialize};
use systole_replication::volume::disks::DiskState;

/// Marks a volume that counts as started, although it is not mounted.
#[derive(Debug, Serialize, Deserialize)]
struct Fallback {
    cause: String,
}

impl RunFile for Fallback {
    const NAME: &str = "fallback";
}

/// Handles a failed start. Returns its `cause` unless the originals are the current data.
pub fn begin(name: &VolumeName, cause: VolumeError) -> Result<()> {
    let volume = Volume::open(name)?;
    if !has_all_originals(&volume)? || drbd::find(&volume)?.as_ref().is_some_and(has_peer_written) {
        return Err(cause);
    }
    outdated::require_current(&volume)?;
    role::stop(&volume)?;

    print(&cause);
    name.remember(&Fallback {
        cause: cause.to_string(),
    })
}

/// Records that the services have stopped using the originals.
pub fn end(name: &VolumeName) -> Result<()> {
    name.forget::<Fallback>()
}

/// Returns why the site uses its originals, if it does.
pub fn reason(name: &VolumeName) -> Result<Option<VolumeError>> {
    Ok(name
        .recall::<Fallback>()?
        .map(|it| VolumeError::FirstStartFailed(it.cause)))
}

fn has_all_originals(volume: &Volume) -> Result<bool> {
    for directory in volume.record.settings.directories.keys() {
        match volume.record.arriving.get(directory) {
            Some(transfer) if !files::exists(&transfer.place)? => {}
            _ => return Ok(false),
        }
    }
    Ok(volume.record.stage == Stage::Origin)
}

/// A node that was restored to the time before the first start has its originals again, but they are old.
fn has_peer_written(status: &DeviceStatus) -> bool {
    status.is_peer_primary || matches!(status.disk, DiskState::Inconsistent | DiskState::Outdated)
}

#[cfg(test)]
#[test]
fn the_originals_are_old_once_the_peer_has_written() {
    for (states, expected) in [
        (
            "Connected ro:Secondary/Secondary ds:UpToDate/UpToDate",
            false,
        ),
        (
            "WFConnection ro:Secondary/Unknown ds:Diskless/DUnknown",
            false,
        ),
        ("Connected ro:Secondary/Primary ds:UpToDate/UpToDate", true),
        (
            "SyncTarget ro:Secondary/Secondary ds:Inconsistent/UpToDate",
            true,
        ),
        (
            "WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown",
            true,
        ),
    ] {
        let status = DeviceStatus::parse(&format!("1: cs:{states} C r\ndw:0 dr:0 lo:0 oos:0"), 1);
        assert_eq!(
            status.as_ref().map(has_peer_written),
            Some(expected),
            "{states}"
        );
    }
}
