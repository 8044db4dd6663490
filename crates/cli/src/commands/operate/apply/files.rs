//! Replaces and restores one configuration file without losing an operator's edit.

use crate::commands::plan::permissions;
use crate::commands::plan::scripts::BACKUP;
use anyhow::{Context, ensure};
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use systole_host::config_files::keys;
use systole_host::paths::Paths;
use systole_host::state::{DiskDirectory, StateStore, WriterProcess, accepted};
use systole_io::files;

/// ha.cf or haresources, as it was before the change.
#[derive(Debug)]
pub struct ConfigFile {
    pub name: &'static str,
    /// The path with symbolic links resolved.
    path: PathBuf,
    mode: u32,
    /// The permission bits that the directories above the file leave in effect.
    reachable: u32,
    pub on_disk: Vec<u8>,
    /// The text that the daemon runs with.
    pub running: Vec<u8>,
}

impl ConfigFile {
    /// Reads the file and the daemon's copy of it.
    pub fn read(paths: &Paths, name: &'static str) -> anyhow::Result<ConfigFile> {
        let source = keys::source(&paths.config().join(name))?;
        let running = accepted::text(&paths.state_dir, name).with_context(|| {
            format!(
                "the daemon has saved no copy of {name}, so a failed change could not be rolled back. See the \
                 log of systoled for the cause"
            )
        })?;
        let path = fs::canonicalize(&source.path)?;
        let reachable = permissions::reachable_bits(&path)
            .with_context(|| format!("cannot read the permissions of {}", path.display()))?;
        Ok(ConfigFile {
            name,
            path,
            mode: source.mode,
            reachable,
            on_disk: source.text.to_vec(),
            running,
        })
    }

    /// Returns the file's permissions, without those that its directories make useless.
    pub fn effective_mode(&self) -> u32 {
        self.mode & self.reachable
    }
}

/// A file and its new content.
#[derive(Debug)]
pub struct FileChange {
    pub file: ConfigFile,
    pub text: Vec<u8>,
    /// The permissions on the sending node. A user who cannot read the file there must not read it
    /// here.
    pub sender_mode: u32,
}

impl FileChange {
    /// Returns whether the file or the running configuration differs from the new text.
    pub fn is_needed(&self) -> bool {
        self.text != self.file.running || self.text != self.file.on_disk
    }

    /// Returns whether the file has an unapplied edit other than the new text.
    pub fn replaces_edit(&self) -> bool {
        self.file.on_disk != self.file.running && self.file.on_disk != self.text
    }

    /// Returns the permissions of the new file.
    pub fn mode(&self) -> u32 {
        self.file.mode & (self.sender_mode | 0o700 | !self.file.reachable)
    }

    /// Saves the running text beside the file, so that a rollback only has to rename it, even on a
    /// full disk. The copy is private, because the text may be from a time when the file was.
    pub fn back_up(&self) -> anyhow::Result<()> {
        self.write(
            &self.file.path.with_added_extension(BACKUP),
            &self.file.running,
            permissions::private(self.file.mode),
        )
    }

    /// Fails if the file was edited after it was checked.
    pub fn ensure_unchanged(&self) -> anyhow::Result<()> {
        let unchanged = files::read(&self.file.path)?.is_some_and(|text| text == self.file.on_disk);
        ensure!(
            unchanged,
            "{} was edited after the check. Finish editing, then run `systole apply` again",
            self.file.path.display()
        );
        Ok(())
    }

    /// Writes the new text.
    pub fn install(&self, report: &mut Vec<String>) -> anyhow::Result<()> {
        if self.replaces_edit() {
            self.save_edit(report)?;
        }
        if self.text == self.file.on_disk {
            Ok(())
        } else {
            self.write(&self.file.path, &self.text, self.mode())
        }
    }

    /// Puts the previously running text back.
    pub fn restore(&self, report: &mut Vec<String>) -> anyhow::Result<()> {
        let path = &self.file.path;
        match files::read(path) {
            Ok(Some(text)) if text == self.file.running => return Ok(()),
            // This is a received copy, and the sender has the original.
            Ok(Some(text)) if text == self.text && text != self.file.on_disk => {}
            Ok(None) => {}
            _ => self.save_edit(report)?,
        }
        fs::rename(path.with_added_extension(BACKUP), path)
            .and_then(|()| fs::set_permissions(path, Permissions::from_mode(self.file.mode)))
            .and_then(|()| {
                path.parent()
                    .map_or(Ok(()), |directory| Ok(files::sync(directory)?))
            })
            .with_context(|| format!("cannot restore {}", path.display()))
    }

    /// Gives the file a second, unused name before it is replaced. A hard link needs no space for
    /// the content. The saved file is private, because a later `chmod` of the original would miss it.
    fn save_edit(&self, report: &mut Vec<String>) -> anyhow::Result<()> {
        let path = &self.file.path;
        let mut names =
            (1..u32::MAX).map(|number| path.with_added_extension(format!("edited-{number}")));
        let saved = names
            .find(|name| name.symlink_metadata().is_err())
            .context("too many saved edits; delete the *.edited-NUMBER files next to ha.cf")?;
        let private = Permissions::from_mode(permissions::private(self.file.mode));
        fs::hard_link(path, &saved)
            .or_else(|_| fs::copy(path, &saved).map(drop))
            .and_then(|()| fs::set_permissions(&saved, private))
            .with_context(|| format!("cannot create {}", saved.display()))?;
        report.push(format!(
            "the edited {} is saved as {}",
            self.file.name,
            saved.display()
        ));
        Ok(())
    }

    fn write(&self, path: &Path, text: &[u8], mode: u32) -> anyhow::Result<()> {
        let write = || {
            let owner = fs::metadata(&self.file.path)?;
            let name = path.file_name().and_then(|name| name.to_str());
            let (directory, name) = path
                .parent()
                .zip(name)
                .ok_or(io::Error::from(ErrorKind::InvalidFilename))?;
            let directory = DiskDirectory::new(directory).owned_by(owner.uid(), owner.gid(), mode);
            StateStore::new(directory, WriterProcess::Command).replace(name, text)
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn installed(directory: &Path, on_disk: &str) -> FileChange {
        let path = directory.join("ha.cf");
        fs::write(&path, on_disk).unwrap();
        let file = ConfigFile {
            name: "ha.cf",
            path,
            mode: 0o644,
            reachable: 0o777,
            on_disk: on_disk.into(),
            running: "old".into(),
        };
        let change = FileChange {
            file,
            text: "new".into(),
            sender_mode: 0o600,
        };
        change.back_up().unwrap();
        change.install(&mut Vec::new()).unwrap();
        change
    }

    #[test]
    fn rollback_restores_the_running_text_and_keeps_every_edit() {
        let directory = tempfile::tempdir().unwrap();
        let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
        for on_disk in ["old", "new", "other"] {
            let change = installed(directory.path(), on_disk);
            assert_eq!(read("ha.cf"), "new");
            change.restore(&mut Vec::new()).unwrap();
            assert_eq!(read("ha.cf"), "old");
        }
        let change = installed(directory.path(), "old");
        fs::write(&change.file.path, "meanwhile").unwrap();
        change.restore(&mut Vec::new()).unwrap();
        assert_eq!(
            ["ha.cf.edited-1", "ha.cf.edited-2", "ha.cf.edited-3"].map(read),
            ["new", "other", "meanwhile"]
        );
    }

    #[test]
    fn private_file_and_its_saved_versions_are_private_on_the_receiver() {
        let directory = tempfile::tempdir().unwrap();
        let mode = |name| fs::metadata(directory.path().join(name)).unwrap().mode() & 0o777;
        let change = installed(directory.path(), "other");
        assert_eq!(
            ["ha.cf", "ha.cf.before-apply", "ha.cf.edited-1"].map(mode),
            [0o600; 3]
        );

        change.restore(&mut Vec::new()).unwrap();
        assert_eq!(mode("ha.cf"), 0o644);
    }

    #[test]
    fn private_directory_counts_like_a_private_file_on_either_node() {
        let directory = tempfile::tempdir().unwrap();
        let mut change = installed(directory.path(), "old");
        fs::set_permissions(directory.path(), Permissions::from_mode(0o700)).unwrap();
        change.file.reachable = permissions::reachable_bits(&change.file.path).unwrap();

        assert_eq!(change.file.effective_mode(), 0o600);
        assert_eq!(change.mode(), 0o644);
    }
}
