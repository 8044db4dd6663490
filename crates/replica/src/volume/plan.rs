//! The action `plan`: tests whether this node can have the volume, and changes nothing.

use super::directory::{self, BACKUPS, PinnedDirectory};
use super::error::{Result, VolumeError};
use super::manifest::Manifest;
use super::owners::{self, Owner};
use super::settings::{Durability, VolumeSettings};
use super::state::{RECORDS, Volume, VolumeName};
use super::{copy, disk, drbd, kernel, tunnel};
use crate::error::IoContext;
use crate::mirror::MACHINE_DIRECTORIES;
use crate::protocol::{Bytes, VerbEnvironment, print};
use crate::{command, files, mounts};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use systole_replication::script::variable;
use systole_replication::volume::{DiskContent, DiskPlan, plan_disk};

/// The programs that a volume needs, with their Debian packages.
const PROGRAMS: [(&str, &str); 9] = [
    ("debugfs", "e2fsprogs"),
    ("drbdadm", "drbd-utils"),
    ("fuser", "psmisc"),
    ("ip", "iproute2"),
    ("modprobe", "kmod"),
    ("nft", "nftables"),
    ("rsync", "rsync"),
    ("wg", "wireguard-tools"),
    ("wipefs", "util-linux"),
];
/// Besides [`MACHINE_DIRECTORIES`], nothing in or above these may be on a volume. The standby needs them too.
const NEEDED_ON_STANDBY: [&str; 5] = [
    RECORDS,
    BACKUPS,
    "/etc/drbd.d",
    "/var/lib/docker/containers",
    "/var/log/journal",
];
const ROOT_HOME: &str = "/root";
/// The room for the file system's own structures, in addition to a tenth of the data.
const RESERVE_BYTES: u64 = 64 << 20;

/// What a volume asks of every node. An invitation carries it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Requirements {
    device_bytes: u64,
    owners: Vec<Owner>,
}

/// Runs the tests, and prints the requirements for the peer.
pub fn run(name: &VolumeName, request: &VerbEnvironment) -> Result<()> {
    let settings = VolumeSettings::from_environment(&request.node)?;
    require_programs()?;
    kernel::require_drbd()?;
    kernel::load_module("wireguard")?;
    let port = settings.port;
    tunnel::endpoint(request, port, 0)?;
    if !tunnel::exists(port)? && UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).is_err() {
        return Err(VolumeError::PortInUse(port));
    }
    for directory in settings.directories.keys() {
        check_directory(directory, &settings, request.is_current)?;
        if request.is_current {
            require_whole_database(directory, &settings)?;
        }
    }

    let existing = Volume::find(name)?;
    let requirements = requirements(existing.as_ref(), &settings, request)?;
    owners::require_same_owners(&requirements.owners)?;
    if !is_own_disk(existing.as_ref(), &settings)? {
        check_new_device(
            name,
            &settings.device,
            requirements.device_bytes.max(RESERVE_BYTES),
        )?;
    }
    print(serde_json::to_string(&requirements).context("describe", &settings.device)?);
    Ok(())
}

/// Fails unless all programs are installed.
pub fn require_programs() -> Result<()> {
    let missing = PROGRAMS
        .iter()
        .filter(|(program, _)| command::find(program).is_none());
    let packages: BTreeSet<_> = missing.map(|(_, package)| *package).collect();
    if packages.is_empty() {
        return Ok(());
    }
    Err(VolumeError::NotInstalled(
        Vec::from_iter(packages).join(" "),
    ))
}

fn check_directory(directory: &Path, settings: &VolumeSettings, has_originals: bool) -> Result<()> {
    let touches = |other: &Path| directory.starts_with(other) || other.starts_with(directory);
    // A Compose file that root runs may keep its data below `~`.
    let of_machine = MACHINE_DIRECTORIES.iter().filter(|it| **it != ROOT_HOME);
    let mut reserved = of_machine.chain(&NEEDED_ON_STANDBY).map(Path::new);
    if reserved.any(touches)
        || touches(&Path::new(ROOT_HOME).join(".ssh"))
        || touches(&settings.device)
    {
        return Err(VolumeError::MachineFiles(directory.to_owned()));
    }
    if let Some(point) = mounts::foreign_points_in(&mounts::all()?, directory).pop() {
        return Err(VolumeError::MountPoint(point));
    }
    match PinnedDirectory::open(directory) {
        Err(VolumeError::NoDirectory(_)) if !has_originals => Ok(()),
        result => result.map(drop),
    }
}

/// Fails if a database keeps a part, such as its log or a tablespace, outside the volume.
fn require_whole_database(directory: &Path, settings: &VolumeSettings) -> Result<()> {
    if settings.directories.get(directory) == Some(&Durability::Buffered)
        && let Some(link) = directory::link_out_of(directory, settings)?
    {
        return Err(VolumeError::LeavesVolume(link));
    }
    Ok(())
}

fn requirements(
    existing: Option<&Volume>,
    settings: &VolumeSettings,
    request: &VerbEnvironment,
) -> Result<Requirements> {
    if let Ok(text) = std::env::var(variable::PEER_PLAN) {
        return serde_json::from_str(&text).or(Err(VolumeError::BadRequirements));
    }
    if !request.is_current {
        // A standby that gets a new disk still knows the size, unless it has booted without the old one.
        let device_bytes = match existing {
            Some(volume) if drbd::find(volume)?.is_some() => size_with_metadata(volume)?,
            _ => 0,
        };
        return Ok(Requirements {
            device_bytes,
            owners: Vec::new(),
        });
    }

    let owners = owners::find_owners(settings, &[])?;
    if let Some(volume) = existing
        && volume.name.recall::<Manifest>()?.is_some()
    {
        return Ok(Requirements {
            device_bytes: size_with_metadata(volume)?,
            owners,
        });
    }

    let mut data = 0;
    for directory in settings.directories.keys() {
        data += copy::size(directory)?;
    }
    Ok(Requirements {
        device_bytes: data + data / 10 + RESERVE_BYTES,
        owners,
    })
}

/// DRBD's metadata have a bit for each block.
fn size_with_metadata(volume: &Volume) -> Result<u64> {
    let size = drbd::size(volume)?;
    Ok(size + size / (8 * 4096))
}

/// Whether an earlier setup on this node has prepared the configured device.
fn is_own_disk(existing: Option<&Volume>, settings: &VolumeSettings) -> Result<bool> {
    let Some(Volume { record, .. }) = existing else {
        return Ok(false);
    };
    if record.is_removed {
        return Err(VolumeError::HalfRemoved);
    }
    if record.settings.device != settings.device {
        return Ok(
            files::exists(&settings.device)? && disk::id(&settings.device)? == Some(record.disk_id)
        );
    }
    match disk::locate(record) {
        Err(VolumeError::DiskMissing(_)) => Ok(false),
        result => result.map(|_| true),
    }
}

/// Finds out what the configured device holds.
pub fn content(name: &VolumeName, settings: &VolumeSettings) -> Result<DiskContent> {
    if is_own_disk(Volume::find(name)?.as_ref(), settings)? {
        return Ok(DiskContent::OwnVolume);
    }
    disk::content(&settings.device, name)
}

fn check_new_device(name: &VolumeName, path: &Path, needed: u64) -> Result<()> {
    let device = path.to_owned();
    let size = disk::open_unused(path)?.1;
    if size < needed {
        let needed = Bytes(needed.next_multiple_of(1 << 20));
        return Err(VolumeError::TooSmall {
            device,
            size: Bytes(size),
            needed,
        });
    }
    match plan_disk(&disk::content(path, name)?, false) {
        DiskPlan::Refuse(kind) => Err(VolumeError::NotEmpty { device, kind }),
        _ => Ok(()),
    }
}
