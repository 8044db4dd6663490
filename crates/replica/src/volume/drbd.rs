//! The DRBD resource of a volume: the calls of the script `drbd` and of `drbdadm`.

pub mod configuration;
pub mod status;

use super::error::{Result, VolumeError};
use super::file_system::FileSystem;
use super::state::Volume;
use super::tunnel::{self, Admission};
use super::{disk, kernel};
use crate::command::ExternalProgram;
use crate::error::IoContext;
use crate::files;
use crate::protocol::{Verb, VerbEnvironment};
use configuration::resource;
use status::DeviceStatus;
use std::path::PathBuf;
use std::time::Duration;
use systole_replication::rejoin::SafeToDiscard;
use systole_replication::script::variable;
use systole_replication::volume::disks::DiskState;

/// This exceeds the time for which the script tries to connect.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(300);
/// This makes a queue of 32 MB, and splits no page of a database.
const REQUEST_KB_MAX: u32 = 16;
/// The generation of a disk that has never held data.
const JUST_CREATED: &str = "0000000000000004:";

/// Returns the replicated block device.
pub fn device(volume: &Volume) -> PathBuf {
    format!("/dev/drbd{}", volume.port()).into()
}

/// Returns the size of that device, which even a standby knows.
pub fn size(volume: &Volume) -> Result<u64> {
    let path = PathBuf::from(format!("/sys/block/drbd{}/size", volume.port()));
    let sectors = files::read_value(&path, |text| text.trim().parse::<u64>().ok())?;
    Ok(sectors.ok_or(VolumeError::Down)? * 512)
}

/// Returns the state of the device, or `None` if it is down.
pub fn find(volume: &Volume) -> Result<Option<DeviceStatus>> {
    let table = files::read_optional_text("/proc/drbd")?;
    Ok(table.and_then(|table| DeviceStatus::parse(&table, volume.port())))
}

/// Returns the state of a device that must be up.
pub fn status(volume: &Volume) -> Result<DeviceStatus> {
    find(volume)?.ok_or(VolumeError::Down)
}

/// Runs `drbdadm` on the resource.
pub fn adm(volume: &Volume, words: &[&str]) -> Result<String> {
    tunnel::create_interface(volume)?;
    let program = ExternalProgram::privileged("drbdadm")
        .arg("--config-file")
        .arg(configuration::main_file(volume)?)
        .args(words);
    Ok(program.arg(resource(volume)).output()?)
}

fn script_call(volume: &Volume, verb: Verb) -> Result<ExternalProgram> {
    // drbdadm recognises this node by the address of its tunnel.
    tunnel::create_interface(volume)?;
    let own = std::env::current_exe().context("find", "systole-replica")?;
    let script = ExternalProgram::privileged(own.with_file_name("resource.d/drbd"));
    Ok(script
        .args([&resource(volume), verb.name()])
        .env(variable::PEER, &VerbEnvironment::from_environment().peer)
        .env(
            "HA_DRBD_CONF",
            &configuration::main_file(volume)?.to_string_lossy(),
        )
        .timeout(SCRIPT_TIMEOUT))
}

/// Runs an action of the script `drbd`, and forbids it to discard local writes.
pub fn script(volume: &Volume, verb: Verb) -> Result<()> {
    script_call(volume, verb)?
        .env(variable::ASIDE, "yes")
        .output()?;
    Ok(())
}

/// Returns the first reason that the script finds why a failover would not work.
pub fn check(volume: &Volume) -> Result<Option<String>> {
    let output = script_call(volume, Verb::Check)?.output()?;
    let lines: Vec<_> = output.lines().take_while(|line| !line.is_empty()).collect();
    Ok((!lines.is_empty()).then(|| lines.join("; ")))
}

/// Connects to the primary, and discards the writes that only this node has.
pub fn rejoin(volume: &Volume, _proof: SafeToDiscard) -> Result<()> {
    script_call(volume, Verb::Rejoin)?.output()?;
    Ok(())
}

/// Makes DRBD replace every local block with the peer's.
pub fn invalidate(volume: &Volume, _proof: SafeToDiscard) -> Result<()> {
    adm(volume, &["invalidate"]).map(drop)
}

/// Makes the disk of a device that is down count as new, so that it receives every block. After an
/// invalidation, DRBD would still refuse a disk whose generations the peer has forgotten.
pub fn forget_generations(volume: &Volume, _proof: SafeToDiscard) -> Result<()> {
    // The three earlier generations, and seven flags. The last one claims a crash, after which DRBD sends only
    // the blocks whose checksums differ.
    let generations = format!("{JUST_CREATED}0:0:0:0:0:0:0:0:0:1");
    let attached = disk::attach(&disk::locate(&volume.record)?)?;
    disk::edit_metadata(&volume.record, &attached, &["set-gi", &generations])
}

/// Whether the local disk has never held data.
pub fn is_new(volume: &Volume) -> Result<bool> {
    let generations = adm(volume, &["get-gi"])?;
    Ok(generations
        .lines()
        .any(|line| line.starts_with(JUST_CREATED)))
}

/// Sets whether writes wait for the write grant when the peer is lost. Before the first start, no daemon
/// could give it.
pub fn set_fencing(volume: &Volume, is_on: bool) -> Result<()> {
    let policy = if is_on {
        "resource-and-stonith"
    } else {
        "dont-care"
    };
    on_device(volume, "disk-options", &format!("--fencing={policy}"))
}

/// Undoes what drbd.conf may have weakened on an attached disk.
pub fn restore_durability(volume: &Volume) -> Result<()> {
    for (name, value) in configuration::DURABLE_OPTIONS {
        on_device(volume, "disk-options", &format!("--{name}={value}"))?;
    }
    Ok(())
}

/// Keeps a large write from holding up every commit. DRBD sends requests in order and queues 2,048 of them, so only
/// their size limits the wait. It resets that size with each connection.
pub fn limit_queue(volume: &Volume) -> Result<()> {
    let path = PathBuf::from(format!(
        "/sys/block/drbd{}/queue/max_sectors_kb",
        volume.port()
    ));
    let current = files::read_value(&path, |text| text.trim().parse::<u32>().ok())?;
    if current.is_none_or(|kb| kb <= REQUEST_KB_MAX) {
        return Ok(());
    }
    match std::fs::write(&path, REQUEST_KB_MAX.to_string()) {
        // A kernel with larger memory pages refuses the size, and the volume works without the limit.
        Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => Ok(()),
        written => Ok(written.context("write", &path)?),
    }
}

/// Begins to compare the two disks. Without a position, DRBD would continue an interrupted comparison.
pub fn begin_comparison(volume: &Volume) -> Result<()> {
    on_device(volume, "verify", "--start=0")
}

fn on_device(volume: &Volume, command: &str, option: &str) -> Result<()> {
    ExternalProgram::privileged("drbdsetup")
        .args([command, &volume.port().to_string(), option])
        .output()?;
    Ok(())
}

/// Attaches the disk and begins to connect, unless that is done. A disk that has failed under a connected
/// device stays detached.
pub fn bring_up(volume: &Volume) -> Result<()> {
    if let Some(status) = find(volume)? {
        if status.disk != DiskState::Absent || status.is_connected() || status.is_primary {
            return Ok(());
        }
        take_down(volume)?;
    }

    kernel::require_drbd()?;
    let disk = disk::attach(&disk::locate(&volume.record)?)?;
    // A rejoin may have been killed while it saved the disk's files.
    let apart = FileSystem::apart(&volume.name);
    if !apart.mounts()?.is_empty() {
        apart.unmount(&disk)?;
    }
    configuration::write(volume, &disk)?;
    // This moves the metadata to the end of an enlarged disk. It also fails for a new disk; `up` reports any real fault.
    let _ = disk::edit_metadata(&volume.record, &disk, &["check-resize"]);
    // An earlier comparison says nothing about the disk that is attached here.
    tunnel::set_admission(volume, Admission::Closed)?;
    adm(volume, &["up"]).map(drop)
}

/// Disconnects, and releases the disk.
pub fn take_down(volume: &Volume) -> Result<()> {
    if find(volume)?.is_some() {
        let program = ExternalProgram::privileged("drbdsetup");
        program.args(["down", &resource(volume)]).output()?;
    }
    Ok(())
}
