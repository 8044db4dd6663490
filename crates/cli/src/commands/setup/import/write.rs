//! Creates all of the generated files, or none.

use anyhow::{Context, Result, ensure};
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use systole_keepalived::GeneratedFile;

/// Writes the files in order. With authkeys last, a killed import leaves nothing that the daemon
/// would run.
pub fn all(files: &[GeneratedFile], directory: &Path) -> Result<()> {
    let names = files.iter().map(|file| file.path.as_str());
    let existing: Vec<&str> = names
        .filter(|name| directory.join(name).symlink_metadata().is_ok())
        .collect();
    ensure!(
        existing.is_empty(),
        "nothing was written, because {} already has {}. Move them away, or use --dry-run to see the result",
        directory.display(),
        existing.join(", ")
    );
    let mut created = Vec::new();
    let result = files.iter().try_for_each(|file| {
        let path = directory.join(&file.path);
        create(file, &path, &mut created)
            .with_context(|| format!("nothing was written: cannot create {}", path.display()))
    });
    if result.is_err() {
        for path in created {
            fs::remove_file(&path)
                .with_context(|| format!("the import failed; remove {}", path.display()))?;
        }
    }
    result
}

fn create(file: &GeneratedFile, path: &Path, created: &mut Vec<PathBuf>) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(parent)?;
    }
    let mut handle = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(file.mode)
        .open(path)?;
    created.push(path.into());
    handle.write_all(file.text.as_bytes())?;
    handle.sync_all()
}
