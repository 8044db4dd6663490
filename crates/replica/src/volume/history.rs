//! Reads and writes the history in the last sector of a volume's manifest.

use super::drbd::status::DeviceStatus;
use super::error::Result;
use super::file_system::FileSystem;
use super::manifest::{self, HISTORY_BYTES, HISTORY_OFFSET, Manifest};
use super::state::Volume;
use super::{disk, drbd};
use crate::error::IoContext;
use crate::random::random;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use systole_replication::history::{History, Reach, Writer};
use systole_replication::volume::disks::DiskState;

/// Returns this node's name in the history.
pub fn writer(volume: &Volume) -> Writer {
    if volume.record.is_first {
        Writer::First
    } else {
        Writer::Second
    }
}

/// Version 0.6 writes no history. An empty one is nobody's ancestor, so a damaged one may count as that too.
fn find_in(text: &str) -> History {
    text.lines().find_map(History::parse).unwrap_or_default()
}

/// Reads the history from the disk below DRBD.
pub fn read_below(volume: &Volume) -> Result<History> {
    let disk = disk::locate(&volume.record)?;
    Ok(find_in(&manifest::text_below(&disk)?))
}

fn reach(status: &DeviceStatus) -> Reach {
    if status.is_connected() && status.peer_disk == DiskState::UpToDate {
        Reach::Shared
    } else {
        Reach::Standalone
    }
}

/// Begins a period on a volume that has just been mounted.
pub fn begin_period(volume: &Volume) -> Result<()> {
    let (id, reach) = (u64::from_be_bytes(random()?), reach(&drbd::status(volume)?));
    edit(&FileSystem::of(&volume.name).root, |history| {
        history.begin(id, writer(volume), reach);
    })
}

/// Advances the history, if the volume takes writes on this node.
pub fn advance(volume: &Volume) -> Result<()> {
    let status = drbd::status(volume)?;
    if status.is_suspended || volume.name.recall::<Manifest>()?.is_none() {
        return Ok(());
    }
    let id = u64::from_be_bytes(random()?);
    edit(&FileSystem::of(&volume.name).root, |history| {
        history.advance(id, writer(volume), reach(&status));
    })
}

fn edit(root: &Path, change: impl FnOnce(&mut History)) -> Result<()> {
    let path = root.join(manifest::FILE);
    Ok(edit_file(&path, change).context("write", &path)?)
}

fn edit_file(path: &Path, change: impl FnOnce(&mut History)) -> std::io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    file.lock()?;
    let mut sector = [0; HISTORY_BYTES];
    file.read_exact_at(&mut sector, HISTORY_OFFSET as u64)?;

    let mut history = find_in(&String::from_utf8_lossy(&sector));
    change(&mut history);
    let mut changed = format!("\n{history}\n").into_bytes();
    changed.resize(HISTORY_BYTES, b' ');
    if changed == sector {
        return Ok(());
    }
    file.write_all_at(&changed, HISTORY_OFFSET as u64)?;
    file.sync_data()
}

#[cfg(test)]
#[test]
fn the_manifest_and_the_history_leave_each_other_intact()
-> std::result::Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let root = directory.path();
    let mut manifest = Manifest::default();
    manifest.write(root)?;
    edit(root, |it| it.begin(0xab, Writer::First, Reach::Shared))?;
    manifest.name = "data".to_owned();
    manifest.write(root)?;
    edit(root, |it| it.advance(0xcd, Writer::First, Reach::Shared))?;

    let text = std::fs::read_to_string(root.join(manifest::FILE))?;
    assert_eq!(text.len(), 32 << 10);
    assert_eq!(find_in(&text).to_string(), "history ab:1:2");
    assert_eq!(Manifest::read(root)?, Some(manifest));
    Ok(())
}
