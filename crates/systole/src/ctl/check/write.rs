//! Writes mended files so that at each moment either the old or the new one lies there whole.
//! Not here: what is written.

use crate::state::{Directory, Store, Writer};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;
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
        let backup = replace(file).map_err(|error| format!("cannot write {}: {error}", file.path.display()))?;
        done.push(format!("{}: written; the old one is {}", file.path.display(), backup.display()));
    }
    Ok(done)
}

/// Keeps a copy of the old file, and gives its path. Both files have the mode and owner of the old one.
fn replace(file: &FixedFile) -> io::Result<PathBuf> {
    // Of a link, what it points to is replaced.
    let target = fs::canonicalize(&file.path)?;
    let facts = fs::metadata(&target)?;
    let (Some(directory), Some(name)) = (target.parent(), target.file_name().and_then(|name| name.to_str())) else {
        return Err(io::Error::other("its name is not UTF-8"));
    };
    let store = Store::new(
        Directory::new(directory).owned_by(facts.uid(), facts.gid(), facts.mode() & 0o7777),
        Writer::Command,
    );
    let backup = format!("{name}.before-fix");
    store.replace(&backup, &fs::read(&target)?)?;
    store.replace(name, &file.text)?;
    Ok(directory.join(backup))
}
