//! Replaces configuration files atomically.

use anyhow::Context;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use systole_config::{FixResult, FixedFile};
use systole_host::state::{DiskDirectory, StateStore, WriterProcess};

/// Sets the permissions, then writes the files. Returns a description of each change.
///
/// # Errors
/// A file cannot be changed. Earlier changes are not rolled back.
pub fn all(fixed: &FixResult) -> anyhow::Result<Vec<String>> {
    let mut done = Vec::new();
    for (path, mode) in &fixed.chmod {
        fs::set_permissions(path, Permissions::from_mode(*mode))
            .with_context(|| format!("cannot set the mode of {}", path.display()))?;
        done.push(format!("{}: mode {mode:04o}", path.display()));
    }
    for file in &fixed.files {
        let backup = replace_with_backup(file)
            .with_context(|| format!("cannot write {}", file.path.display()))?;
        done.push(format!(
            "{}: updated; the original is saved as {}",
            file.path.display(),
            backup.display()
        ));
    }
    Ok(done)
}

/// Backs up and replaces a file. Returns the path of the backup.
fn replace_with_backup(file: &FixedFile) -> io::Result<PathBuf> {
    let (store, target, name) = store_of(&file.path)?;
    let backup = format!("{name}.before-fix");
    store.replace(&backup, &fs::read(&target)?)?;
    store.replace(&name, &file.text)?;
    Ok(target.with_file_name(backup))
}

/// Replaces a configuration file without a backup.
///
/// # Errors
/// The file cannot be written. The original is then unchanged.
pub fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let (store, _, name) = store_of(path)?;
    store.replace(&name, text)
}

/// Resolves symbolic links, and returns a store for the file's directory that preserves its mode
/// and owner, along with its real path and name.
fn store_of(path: &Path) -> io::Result<(StateStore<DiskDirectory>, PathBuf, String)> {
    let target = fs::canonicalize(path)?;
    let facts = fs::metadata(&target)?;
    let (Some(directory), Some(name)) = (
        target.parent(),
        target.file_name().and_then(|name| name.to_str()),
    ) else {
        return Err(io::Error::other("the file name is not valid UTF-8"));
    };
    let directory =
        DiskDirectory::new(directory).owned_by(facts.uid(), facts.gid(), facts.mode() & 0o7777);
    Ok((
        StateStore::new(directory, WriterProcess::Command),
        target.clone(),
        name.to_owned(),
    ))
}
