//! ext4's attribute for synchronous writes, which makes a directory one of `sync=`. New files inherit it.
//!
//! The attribute of a tree's top stands for the whole tree. An arriving tree has it only there, because every
//! small write of a copy would otherwise wait for both disks.

use super::directory::open_below;
use super::error::{Result, VolumeError};
use super::settings::Durability;
use crate::error::IoContext;
use crate::files;
use rustix::fs::{IFlags, OFlags, ioctl_getflags, ioctl_setflags};
use rustix::io::Errno;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Returns the durability that a tree's top shows.
pub fn of(tree: &Path) -> Result<Durability> {
    let top = File::open(tree).context("open", tree)?;
    if ioctl_getflags(top)
        .context("examine", tree)?
        .contains(IFlags::SYNC)
    {
        return Ok(Durability::Sync);
    }
    Ok(Durability::Buffered)
}

/// Changes only the top of a tree.
pub fn mark(tree: &Path, wanted: Durability) -> Result<()> {
    let top = File::open(tree).context("open", tree)?;
    Ok(set(&top, wanted).context("set the attributes of", tree)?)
}

/// Changes a tree that may be in use.
pub fn change(tree: &Path, wanted: Durability) -> Result<()> {
    if of(tree)? == wanted {
        return Ok(());
    }
    // The top shows that the work is done, so it comes late. The last round is for files that were created meanwhile.
    set_below(tree, wanted, None)?;
    mark(tree, wanted)?;
    set_below(tree, wanted, None)
}

/// Changes all files and directories of a tree, except its top.
pub fn set_below(tree: &Path, wanted: Durability, deadline: Option<Instant>) -> Result<()> {
    let mut pending = vec![PathBuf::new()];
    while let Some(directory) = pending.pop() {
        for path in files::list(tree.join(&directory))? {
            if deadline.is_some_and(|end| Instant::now() >= end) {
                return Err(VolumeError::CopyTooLong);
            }
            let Some(found) = files::symlink_metadata(&path)? else {
                continue;
            };
            if !found.is_dir() && !found.is_file() {
                continue;
            }

            let name = directory.join(path.file_name().unwrap_or_default());
            match open_below(tree, &name, OFlags::RDONLY) {
                // It has been removed or replaced meanwhile, or belongs to another mount.
                Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::XDEV) => continue,
                opened => set(&opened.context("open", &path)?, wanted)
                    .context("set the attributes of", &path)?,
            }
            if found.is_dir() {
                pending.push(name);
            }
        }
    }
    Ok(())
}

/// Setting the attribute again would commit the journal once for each file.
fn set(file: &File, wanted: Durability) -> rustix::io::Result<()> {
    let flags = ioctl_getflags(file)?;
    if flags.contains(IFlags::SYNC) == (wanted == Durability::Sync) {
        return Ok(());
    }
    ioctl_setflags(file, flags ^ IFlags::SYNC)
}
