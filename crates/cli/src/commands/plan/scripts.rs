//! Finds the scripts in the configuration directory that a configuration names, and installs them on
//! another node.

use super::permissions;
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use systole_config::{ConfigSources, Configuration, ResourceKind, plain_text, without_comment};
use systole_io::files;

/// The suffix of a file as it was before `systole apply`.
pub const BACKUP: &str = "before-apply";
/// The limit on all scripts together. An invitation must stay short enough to paste.
const TOTAL_MAX: u64 = 64 << 10;
/// The beginnings of the names of Systole's own files, which are never scripts.
const RESERVED: [&str; 5] = ["authkeys", "ha.cf", "haresources", "nodeinfo", "witness."];

/// A path below the configuration directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct ScriptName(String);

impl TryFrom<String> for ScriptName {
    type Error = &'static str;

    fn try_from(name: String) -> Result<ScriptName, Self::Error> {
        let mut components = Path::new(&name).components();
        let is_below =
            !name.is_empty() && components.all(|part| matches!(part, Component::Normal(_)));
        let is_reserved = RESERVED.iter().any(|start| name.starts_with(start));
        if !is_below || is_reserved || name.contains(char::is_control) {
            return Err("not the name of a script in the configuration directory");
        }
        Ok(ScriptName(name))
    }
}

/// An executable text file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    name: ScriptName,
    mode: u32,
    /// The sender's further permission bits, which a private directory makes useless there.
    #[serde(default)]
    hidden_bits: u32,
    /// The modes of the directories in `name`, innermost first. Version 0.5 sends none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    directory_modes: Vec<u32>,
    text: String,
}

/// The state of a script on the receiving node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptState {
    Missing,
    Same,
    Different,
}

impl Script {
    /// Returns the script's place in a configuration directory.
    pub fn path(&self, directory: &Path) -> PathBuf {
        directory.join(&self.name.0)
    }

    /// Compares the script with this node's file.
    pub fn state(&self, directory: &Path) -> Result<ScriptState> {
        Ok(match files::read(self.path(directory))? {
            None => ScriptState::Missing,
            Some(text) if text == self.text.as_bytes() => ScriptState::Same,
            Some(_) => ScriptState::Different,
        })
    }
}

/// The files that a configuration names.
#[derive(Debug, Default)]
pub struct NamedFiles {
    pub scripts: Vec<Script>,
    /// Large or binary programs, and files that are not executable and so may hold passwords.
    pub not_carried: Vec<PathBuf>,
}

/// Reads the files that the configuration names, and those that they name in turn.
pub fn named_in(configuration: &Configuration, sources: &ConfigSources) -> Result<NamedFiles> {
    let directory = &configuration.directory;
    let mut pending = Vec::new();
    for source in [&sources.ha_cf, &sources.haresources].into_iter().flatten() {
        pending.extend(names_in(
            &plain_text(&source.text).unwrap_or_default(),
            directory,
        ));
    }
    for resource in configuration
        .groups
        .iter()
        .flat_map(|group| &group.resources)
    {
        if let ResourceKind::ResourceD { path } = &resource.kind {
            pending.extend(name_of(path, directory));
        }
    }

    let mut named = NamedFiles::default();
    let mut seen = BTreeSet::new();
    let mut room = TOTAL_MAX;
    while let Some(name) = pending.pop() {
        let path = directory.join(&name.0);
        if !seen.insert(name.clone()) || !path.is_file() {
            continue;
        }
        let Some(script) =
            read(name, &path, room).with_context(|| format!("cannot read {}", path.display()))?
        else {
            named.not_carried.push(path);
            continue;
        };

        room = room.saturating_sub(script.text.len() as u64);
        pending.extend(names_in(&script.text, directory));
        named.scripts.push(script);
    }
    Ok(named)
}

/// Returns `None` for a file that cannot be carried. The copy belongs to root, so the original must
/// be one that only root can change.
fn read(name: ScriptName, path: &Path, room: u64) -> std::io::Result<Option<Script>> {
    let metadata = fs::metadata(path)?;
    let mode = metadata.mode() & 0o777;
    let is_trusted = metadata.uid() == rustix::process::geteuid().as_raw() && mode & 0o002 == 0;
    if mode & 0o111 == 0 || !is_trusted || metadata.len() > room {
        return Ok(None);
    }
    let Ok(text) = String::from_utf8(fs::read(path)?) else {
        return Ok(None);
    };

    let mut directory_modes = Vec::new();
    let depth = Path::new(&name.0).components().count();
    for directory in path.ancestors().take(depth).skip(1) {
        directory_modes.push(permissions::mode_of_copy(&fs::metadata(directory)?));
    }

    // The receiver may have these directories already, with wider permissions.
    let mode = permissions::mode_of_copy(&metadata);
    let mut reachable = permissions::reachable_bits(path)?;
    if directory_modes.iter().any(|mode| mode & 0o011 == 0) {
        reachable = permissions::private(reachable);
    }
    Ok(Some(Script {
        name,
        mode: mode & reachable,
        hidden_bits: mode & !reachable,
        directory_modes,
        text,
    }))
}

fn names_in(text: &str, directory: &Path) -> Vec<ScriptName> {
    let is_separator = |c: char| c.is_whitespace() || "\"'`=:;,@()<>|&".contains(c);
    text.lines()
        .map(without_comment)
        .flat_map(|line| line.split(is_separator))
        .filter_map(|word| name_of(Path::new(word), directory))
        .collect()
}

/// Accepts any spelling of the directory, since /etc/heartbeat is usually a link to /etc/ha.d.
fn name_of(path: &Path, directory: &Path) -> Option<ScriptName> {
    let real = directory.canonicalize().ok()?;
    let is_directory =
        |it: &&Path| it.is_absolute() && it.canonicalize().is_ok_and(|it| it == real);
    let name = path
        .strip_prefix(path.ancestors().find(is_directory)?)
        .ok()?;
    name.to_str()?.to_owned().try_into().ok()
}

/// The scripts that a command has installed, with what it needs to undo that.
#[derive(Debug, Default)]
pub struct InstalledScripts {
    created: Vec<PathBuf>,
    /// Each with its previous permissions.
    replaced: Vec<(PathBuf, Permissions)>,
    directories: Vec<PathBuf>,
}

impl InstalledScripts {
    /// Creates or replaces a script. The previous one is kept as NAME.before-apply, for root alone.
    pub fn install(&mut self, script: &Script, directory: &Path) -> Result<()> {
        let path = script.path(directory);
        let cannot_write = || format!("cannot write {}", path.display());

        let missing: Vec<&Path> = path
            .ancestors()
            .skip(1)
            .take_while(|it| !it.is_dir())
            .collect();
        for (index, parent) in missing.into_iter().enumerate().rev() {
            let mode = match script.directory_modes.get(index) {
                Some(mode) => mode & 0o755 | 0o700,
                // `join` may have to create the configuration directory, which others must enter.
                None if directory.starts_with(parent) => 0o755,
                None => 0o700,
            };
            DirBuilder::new()
                .mode(mode)
                .create(parent)
                .with_context(cannot_write)?;
            self.directories.push(parent.to_owned());
        }

        let backup = path.with_added_extension(BACKUP);
        let previous = files::symlink_metadata(&path)?;
        if let Some(metadata) = &previous {
            ensure!(
                metadata.is_file(),
                "{} is not a regular file; update it yourself",
                path.display()
            );
            files::remove(&backup)?;
            fs::hard_link(&path, &backup).with_context(cannot_write)?;
            self.replaced.push((path.clone(), metadata.permissions()));
        } else {
            self.created.push(path.clone());
        }

        files::replace(&path, &script.text, script.mode & 0o755)?;
        let reachable = permissions::reachable_bits(&path).with_context(cannot_write)?;
        let mode = (script.mode | script.hidden_bits & !reachable) & 0o755;
        fs::set_permissions(&path, Permissions::from_mode(mode)).with_context(cannot_write)?;
        if let Some(metadata) = previous {
            let private = Permissions::from_mode(permissions::private(metadata.mode()));
            fs::set_permissions(&backup, private).with_context(cannot_write)?;
        }
        Ok(())
    }

    /// Puts the previous versions back, and leaves the new scripts.
    pub fn restore_replaced(&mut self) -> Result<()> {
        while let Some((path, permissions)) = self.replaced.pop() {
            let backup = path.with_added_extension(BACKUP);
            fs::set_permissions(&backup, permissions)
                .and_then(|()| fs::rename(&backup, &path))
                .with_context(|| format!("cannot restore {}", path.display()))?;
        }
        Ok(())
    }

    /// Undoes everything.
    pub fn undo(&mut self) -> Result<()> {
        self.restore_replaced()?;
        while let Some(path) = self.created.pop() {
            files::remove(&path)?;
        }
        while let Some(directory) = self.directories.pop() {
            // A directory stays if somebody has put a file into it meanwhile.
            let _ = fs::remove_dir(directory);
        }
        Ok(())
    }
}

/// Runs `check` while the missing scripts are in place. No running configuration uses them, and only
/// there can they be tested.
pub fn with_missing<T>(
    scripts: &[Script],
    directory: &Path,
    check: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let mut installed = InstalledScripts::default();
    let placed = scripts
        .iter()
        .try_for_each(|script| match script.state(directory)? {
            ScriptState::Missing => installed.install(script, directory),
            ScriptState::Same | ScriptState::Different => Ok(()),
        });

    let result = placed.and_then(|()| check());
    installed.undo()?;
    result
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const NAME: &str = "checks/private/login";

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    fn modes<const N: usize>(directory: &Path, names: [&str; N]) -> [u32; N] {
        names.map(|name| fs::metadata(directory.join(name)).unwrap().mode() & 0o777)
    }

    fn write_script(directory: &Path) -> PathBuf {
        let path = directory.join(NAME);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "#!/bin/sh\n").unwrap();
        set_mode(&path, 0o755);
        path
    }

    /// Returns a script that only its directory hides, as another node receives it.
    fn hidden_script() -> Script {
        let sender = tempfile::tempdir().unwrap();
        let path = write_script(sender.path());
        set_mode(&sender.path().join("checks"), 0o750);
        set_mode(&sender.path().join("checks/private"), 0o700);

        let script = read(ScriptName(NAME.into()), &path, TOTAL_MAX).unwrap();
        serde_json::from_value(serde_json::json!(script)).unwrap()
    }

    #[test]
    fn new_directories_are_no_wider_than_the_senders() {
        let script = hidden_script();
        let of_version_0_5 = Script {
            directory_modes: Vec::new(),
            ..script.clone()
        };
        for (script, outer) in [(script, 0o750), (of_version_0_5, 0o700)] {
            let receiver = tempfile::tempdir().unwrap();
            let mut installed = InstalledScripts::default();
            installed.install(&script, receiver.path()).unwrap();
            assert_eq!(
                modes(receiver.path(), ["checks", "checks/private", NAME]),
                [outer, 0o700, 0o755]
            );
        }
    }

    #[test]
    fn hidden_script_and_its_backup_are_private_in_a_public_directory() {
        let receiver = tempfile::tempdir().unwrap();
        let path = write_script(receiver.path());
        set_mode(receiver.path(), 0o755);
        let mut installed = InstalledScripts::default();
        installed
            .install(&hidden_script(), receiver.path())
            .unwrap();
        let backup = format!("{NAME}.{BACKUP}");
        let reachable = permissions::reachable_bits(&path).unwrap();
        let modes_in_effect = modes(receiver.path(), [NAME, &backup]).map(|mode| mode & reachable);
        assert_eq!(modes_in_effect, [0o700; 2]);

        installed.undo().unwrap();
        assert_eq!(modes(receiver.path(), [NAME]), [0o755]);
    }

    #[test]
    fn received_name_cannot_leave_the_directory_or_replace_a_key() {
        let parse = |name| serde_json::from_value::<ScriptName>(serde_json::json!(name));
        assert!(parse("resource.d/shop").is_ok());
        for name in [
            "",
            "/etc/passwd",
            "../passwd",
            "a/../../b",
            "./authkeys",
            "authkeys",
            "witness.key",
            "a\nb",
        ] {
            assert!(parse(name).is_err(), "{name}");
        }
    }
}
