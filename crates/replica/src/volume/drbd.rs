//! The DRBD resource of a volume: its configuration, and the calls of the script `drbd` and of `drbdadm`.

pub mod status;

use super::disk;
use super::error::{Result, VolumeError};
use super::file_system::FileSystem;
use super::state::Volume;
use super::tunnel::{self, Admission, DRBD_PORT};
use crate::command::{self, ExternalProgram};
use crate::error::IoContext;
use crate::files;
use crate::protocol::{Verb, VerbEnvironment};
use status::{DeviceStatus, DiskState};
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_replication::rejoin::SafeToDiscard;
use systole_replication::script::variable;

/// DRBD drops a standby that has held up a write for this long.
const WRITE_STALL_MAX: Duration = Duration::from_secs(3);
/// This exceeds the time for which the script tries to connect.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(300);
/// The generation of a disk that has never held data.
const JUST_CREATED: &str = "0000000000000004:";

/// `systole outdate-peer` finds the volume by this name.
fn resource(volume: &Volume) -> String {
    format!("systole-{}", volume.name.0)
}

fn configuration_path(volume: &Volume) -> PathBuf {
    format!("/etc/drbd.d/{}.res", resource(volume)).into()
}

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
    let program = ExternalProgram::privileged("drbdadm").args(words);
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
        .timeout(SCRIPT_TIMEOUT))
}

/// Runs an action of the script `drbd`, and forbids it to discard local writes.
pub fn script(volume: &Volume, verb: Verb) -> Result<()> {
    script_call(volume, verb)?
        .env(variable::ASIDE, "yes")
        .output()?;
    Ok(())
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

    disk::load_module("drbd")?;
    let disk = disk::attach(&disk::locate(&volume.record)?)?;
    // A rejoin may have been killed while it saved the disk's files.
    let apart = FileSystem::apart(&volume.name);
    if !apart.mounts()?.is_empty() {
        apart.unmount(&disk)?;
    }
    write_configuration(volume, &disk)?;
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

/// Deletes the resource's file.
pub fn remove_configuration(volume: &Volume) -> Result<()> {
    Ok(files::remove(&configuration_path(volume))?)
}

/// Leaves an unchanged file alone, so that a node with a full disk can still take over.
fn write_configuration(volume: &Volume, disk: &Path) -> Result<()> {
    let systole = command::find("systole").ok_or(VolumeError::NotInstalled("systole".into()))?;
    let (own, peer) = tunnel::addresses(volume);
    let text = format!(
        r#"# Systole writes this file from haresources, and overwrites any change.
resource {resource} {{
    device minor {port};
    disk "{disk}";
    meta-disk internal;
    floating {own}:{DRBD_PORT};
    floating {peer}:{DRBD_PORT};
    handlers {{ fence-peer "{systole} outdate-peer"; }}
    disk {{
        fencing resource-and-stonith;
        on-io-error detach;
        # The site's writes queue behind a resync. So that keeps only 0.1 s of data in flight, however slow the
        # network is, and slows down while the site uses the disk.
        c-plan-ahead 10; c-fill-target 0; c-delay-target 1; c-min-rate 4M; c-max-rate 1000M;
    }}
    net {{
        protocol C;
        timeout {timeout_tenths}; ko-count 2; ping-int 3; ping-timeout 30; connect-int 3;
        after-sb-0pri discard-zero-changes; after-sb-1pri disconnect; after-sb-2pri disconnect;
        verify-alg sha256;
        # After a crash, DRBD resyncs gigabytes of recently used blocks, of which few differ.
        csums-alg sha256; csums-after-crash-only yes;
    }}
}}
"#,
        resource = resource(volume),
        port = volume.port(),
        disk = disk.display(),
        systole = systole.display(),
        timeout_tenths = WRITE_STALL_MAX.as_millis() / 100 / 2,
    );

    let path = configuration_path(volume);
    if files::read_optional_text(&path)?.as_ref() != Some(&text) {
        files::write(&path, text, 0o644)?;
    }
    Ok(())
}
