//! The device or file below a volume: what it holds, where it is after a boot, and how it is erased.

use super::error::{Result, VolumeError};
use super::kernel::load_module;
use super::manifest::Manifest;
use super::state::{NodeRecord, VolumeName};
use crate::command::ExternalProgram;
use crate::error::{IoContext, SystemError};
use crate::files;
use crate::protocol::StepProgress;
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate};
use rustix::io::Errno;
use std::fs::{File, Permissions};
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Instant;
use systole_replication::rejoin::SafeToDiscard;
use systole_replication::volume::DiskContent;

const MEGABYTE: u64 = 1 << 20;
/// The number and the size of the evenly spread places at which a device must be blank.
const SAMPLES: u64 = 512;
const SAMPLE_BYTES: u64 = 64 << 10;
const ERASE_STEP: u64 = 64 * MEGABYTE;
/// The magic numbers of ext4 and XFS, which overwrite a file in place.
const IN_PLACE: [u32; 2] = [0xEF53, 0x5846_5342];

/// The mark by which a device shows its format.
#[derive(Debug)]
struct Signature {
    kind: String,
    uuid: String,
}

/// Without `--all`, wipefs only lists. Unlike blkid, it lists several, and reports a failure to read.
fn signatures(device: &Path) -> Result<Vec<Signature>> {
    let options = ["--no-act", "--noheadings", "--output=TYPE,UUID"];
    let text = ExternalProgram::privileged("wipefs")
        .args(options)
        .arg(device)
        .output()?;
    let parse = |line: &str| {
        let (kind, uuid) = line.split_once(' ').unwrap_or((line, ""));
        Signature {
            kind: kind.to_owned(),
            uuid: uuid.trim().to_owned(),
        }
    };
    Ok(text.lines().map(parse).collect())
}

/// Returns the UUID of one format on a device.
pub fn uuid_of(device: &Path, kind: &str) -> Result<Option<String>> {
    let found = signatures(device)?.into_iter().find(|it| it.kind == kind);
    Ok(found.map(|signature| signature.uuid))
}

/// Returns the ID in DRBD's metadata.
pub fn id(device: &Path) -> Result<Option<u64>> {
    Ok(uuid_of(device, "drbd")?.and_then(|uuid| u64::from_str_radix(&uuid, 16).ok()))
}

/// Finds the disk of a volume. Names such as /dev/sdb can change with each boot.
pub fn locate(record: &NodeRecord) -> Result<PathBuf> {
    let named = &record.settings.device;
    let is_present = files::exists(named)?;
    let named_id = if is_present { id(named)? } else { None };
    if named_id == Some(record.disk_id) {
        return Ok(named.clone());
    }

    let is_candidate = is_present && named_id.is_none() && Manifest::read_below(named).is_ok();
    let Some(found) = find_by_id(record.disk_id)? else {
        // An enlarged device has its metadata before the end. DRBD moves them, and attaches no disk without any.
        return is_candidate
            .then(|| named.clone())
            .ok_or_else(|| VolumeError::DiskMissing(named.clone()));
    };

    // A snapshot from before the enlargement still shows the ID.
    if is_candidate && uuid_of(named, "ext4")? == uuid_of(&found, "ext4")? {
        return Ok(named.clone());
    }
    Ok(found)
}

fn find_by_id(id: u64) -> Result<Option<PathBuf>> {
    let options = ["--cache-file=/dev/null", "--output=device", "--match-token"];
    let search = ExternalProgram::privileged("blkid").args(options);
    match search.arg(format!("UUID={id:x}")).output() {
        // Two disks with one ID are a disk and its snapshot, and either may be outdated.
        Ok(found) if found.lines().count() == 1 => Ok(Some(found.into())),
        Ok(_) | Err(SystemError::Failed { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Opens a device that nothing else uses, and returns it with its size.
pub fn open_unused(device: &Path) -> Result<(File, u64)> {
    let path = || device.to_owned();
    let found = files::metadata(device)?.ok_or_else(|| VolumeError::NoDevice(path()))?;
    if found.is_file() {
        let format = rustix::fs::statfs(device)
            .context("examine", device)?
            .f_type;
        if !IN_PLACE
            .iter()
            .any(|magic| i128::from(*magic) == i128::from(format))
        {
            return Err(VolumeError::UnsuitableFile(path()));
        }
        if loop_device(device)?.is_some() {
            return Err(VolumeError::DeviceInUse(path()));
        }
    } else if !found.file_type().is_block_device() {
        return Err(VolumeError::NotADevice(path()));
    }

    let flags = OFlags::RDWR | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = match rustix::fs::open(device, flags, Mode::empty()) {
        Err(Errno::BUSY) => return Err(VolumeError::DeviceInUse(path())),
        opened => File::from(opened.context("open", device)?),
    };
    let size = file.seek(SeekFrom::End(0)).context("measure", device)?;
    Ok((file, size))
}

/// Finds out what an unused device holds.
pub fn content(device: &Path, name: &VolumeName) -> Result<DiskContent> {
    if id(device)?.is_some() && Manifest::read_below(device).is_ok_and(|it| it.name == name.0) {
        return Ok(DiskContent::EarlierVolume);
    }
    if let Some(signature) = signatures(device)?.into_iter().next() {
        return Ok(DiskContent::Signature(signature.kind));
    }

    let (file, size) = open_unused(device)?;
    let zeros = vec![0; SAMPLE_BYTES as usize];
    let mut sample = zeros.clone();
    let last = size.saturating_sub(SAMPLE_BYTES);
    let beginning = (0..last.min(4 * MEGABYTE)).step_by(zeros.len());
    let spread = (0..SAMPLES).map(|number| last / SAMPLES * number);
    for offset in beginning.chain(spread).chain([last]) {
        file.read_exact_at(&mut sample, offset)
            .context("read", device)?;
        if sample != zeros {
            return Ok(DiskContent::Unknown);
        }
    }
    Ok(DiskContent::Blank)
}

/// Fills a device with zeros, and gives it DRBD's metadata. Two such disks are equal without a first resync.
pub fn initialise(record: &NodeRecord, _proof: SafeToDiscard) -> Result<()> {
    let device = &record.settings.device;
    let (file, size) = open_unused(device)?;
    fill_with_zeros(&file, size).context("erase", device)?;
    drop(file);

    let attached = attach(device)?;
    let id = format!("{:016X}", record.disk_id);
    edit_metadata(record, &attached, &["create-md"])?;
    edit_metadata(record, &attached, &["write-dev-uuid", &id])
}

/// Runs a command of `drbdmeta` on a block device that DRBD does not use.
pub fn edit_metadata(record: &NodeRecord, attached: &Path, words: &[&str]) -> Result<()> {
    ExternalProgram::privileged("drbdmeta")
        .args(["--force", &record.settings.port.to_string(), "v08"])
        .arg(attached)
        .arg("internal")
        .args(words)
        .output()?;
    Ok(())
}

fn fill_with_zeros(file: &File, size: u64) -> std::io::Result<()> {
    let is_file = file.metadata()?.is_file();
    if is_file {
        file.set_permissions(Permissions::from_mode(0o600))?;
        fallocate(file, FallocateFlags::empty(), 0, size)?;
    }

    let mut progress = StepProgress::new("erasing the device");
    let begun = Instant::now();
    for offset in (0..size).step_by(ERASE_STEP as usize) {
        let length = ERASE_STEP.min(size - offset);
        let request = |how| fallocate(file, how | FallocateFlags::KEEP_SIZE, offset, length);
        if is_file {
            // Only a block that has been written can be overwritten on a full disk.
            file.write_all_at(&vec![0; length as usize], offset)?;
            file.sync_data()?;
        } else if request(FallocateFlags::PUNCH_HOLE).is_err() {
            request(FallocateFlags::ZERO_RANGE)?;
        }

        let done = (offset + length) as f64 / size as f64;
        let minutes = (begun.elapsed().as_secs_f64() * (1.0 / done - 1.0) / 60.0).ceil();
        progress.update(&format!("{:.0}% done, {minutes} min left", done * 100.0));
    }
    file.sync_all()
}

fn losetup() -> ExternalProgram {
    ExternalProgram::privileged("losetup")
}

fn loop_device(file: &Path) -> Result<Option<PathBuf>> {
    if !file.is_file() {
        return Ok(None);
    }
    let found = losetup()
        .args(["--noheadings", "--output=NAME", "--associated"])
        .arg(file)
        .output()?;
    Ok(found.lines().next().map(|name| name.trim().into()))
}

/// Returns the block device for a disk or file, with the file's current size.
pub fn attach(device: &Path) -> Result<PathBuf> {
    if !device.is_file() {
        return Ok(device.to_owned());
    }
    load_module("loop")?;
    // Writing through the page cache needs memory, and can deadlock a node that writes in order to free some.
    let options = [
        "--find",
        "--show",
        "--nooverlap",
        "--sector-size=4096",
        "--direct-io=on",
    ];
    let attached = PathBuf::from(losetup().args(options).arg(device).output()?);
    losetup().arg("--set-capacity").arg(&attached).output()?;

    // A discard would punch a hole into the file.
    let limit = format!(
        "/sys/block/{}/queue/discard_max_bytes",
        files::name(&attached)
    );
    std::fs::write(&limit, "0").context("write", &limit)?;
    Ok(attached)
}

/// Undoes [`attach`].
pub fn detach(device: &Path) -> Result<()> {
    if let Some(attached) = loop_device(device)? {
        losetup().arg("--detach").arg(attached).output()?;
    }
    Ok(())
}

/// Whether this is a file that lacks some of its blocks.
pub fn is_sparse(device: &Path) -> Result<bool> {
    Ok(files::metadata(device)?.is_some_and(|it| it.is_file() && it.blocks() * 512 < it.len()))
}

/// Turns the disk into a plain ext4 file system, by removing only DRBD's signature.
pub fn release(device: &Path) -> Result<()> {
    let options = ["--all", "--types=drbd"];
    ExternalProgram::privileged("wipefs")
        .args(options)
        .arg(device)
        .output()?;
    Ok(())
}
