//! Writes mended files so that at each moment either the old or the new one lies there whole.
//! Not here: what is written.

use crate::state::{Directory, Store, Writer};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use systole_config::{Fixed, FixedFile};

/// Permissions first, then texts; says what was done.
///
/// # Errors
/// A sentence: which file, and why not. What was done before it stays done.
pub fn all(fixed: &Fixed) -> Result<Vec<String>, String> {
    let mut done = Vec::new();
    for (path, mode) in &fixed.chmod {
        fs::set_permissions(path, Permissions::from_mode(*mode))
            .map_err(|error| format!("cannot set the mode of {}: {error}", path.display()))?;
        done.push(format!("{}: mode {mode:04o}", path.display()));
    }
    for file in &fixed.files {
        let backup = mend(file).map_err(|error| format!("cannot write {}: {error}", file.path.display()))?;
        done.push(format!("{}: written; the old one is {}", file.path.display(), backup.display()));
    }
    Ok(done)
}

/// Keeps a copy of the old file, and gives its path.
fn mend(file: &FixedFile) -> io::Result<PathBuf> {
    let (store, target, name) = store_of(&file.path)?;
    let backup = format!("{name}.before-fix");
    store.replace(&backup, &fs::read(&target)?)?;
    store.replace(&name, &file.text)?;
    Ok(target.with_file_name(backup))
}

/// Gives a file of the configuration another text, and keeps no copy.
///
/// # Errors
/// The old one is still there.
pub fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let (store, _, name) = store_of(path)?;
    store.replace(&name, text)
}

/// Writes beside that file, with its mode and owner. Of a link, what it points to counts; its path and name come back too.
fn store_of(path: &Path) -> io::Result<(Store<Directory>, PathBuf, String)> {
    let target = fs::canonicalize(path)?;
    let facts = fs::metadata(&target)?;
    let (Some(directory), Some(name)) = (target.parent(), target.file_name().and_then(|name| name.to_str())) else {
        return Err(io::Error::other("its name is not UTF-8"));
    };
    let directory = Directory::new(directory).owned_by(facts.uid(), facts.gid(), facts.mode() & 0o7777);
    Ok((Store::new(directory, Writer::Command), target.clone(), name.to_owned()))
}
