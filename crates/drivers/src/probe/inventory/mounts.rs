//! The mounted file systems, and whether an absent one is a fault.

use super::author::Author;
use super::config_files;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use systole_io::files::{self, FileError};
use systole_io::mounts::Mount;

/// The most directory entries that are searched for a file.
const SEARCHED_MAX: usize = 200;
const MOUNT_COMMANDS: [&str; 5] = ["fusermount", "fusermount3", "mount", "sshfs", "umount"];

/// The [`mount_state`] of a writable disk.
pub(super) const LOCAL_DISK: &str = "local rw";

/// Which local file system a node uses does not matter to its services.
pub(super) fn mount_state(mount: &Mount) -> String {
    let place = if mount.is_network() {
        "network"
    } else {
        "local"
    };
    format!("{place} {}", if mount.is_writable { "rw" } else { "ro" })
}

/// Returns whether [`mount_state`] describes a network file system.
pub(super) fn is_network_state(state: &str) -> bool {
    state.starts_with("network ")
}

/// The mounts, in the order in which they were made.
#[derive(Debug)]
pub(super) struct MountTable(Vec<Mount>);

impl MountTable {
    /// Reads the table of this thread's mount namespace.
    pub fn read() -> Result<MountTable, FileError> {
        systole_io::mounts::all().map(MountTable)
    }

    /// Returns the topmost mount on exactly this directory.
    pub fn at(&self, point: &Path) -> Option<&Mount> {
        self.0.iter().rfind(|mount| mount.point == point)
    }

    /// Returns the mount that holds a path, unless it is the root, and the disks and shares below it.
    pub fn used_by(&self, path: &Path) -> Vec<Mount> {
        let holder = path.ancestors().find_map(|directory| self.at(directory));
        let mut used = Vec::from_iter(holder.filter(|it| it.point.parent().is_some()).cloned());
        for mount in &self.0 {
            let is_storage = mount.is_network() || mount.source.starts_with("/dev/");
            if is_storage && mount.point.starts_with(path) && mount.point != path {
                used.push(mount.clone());
            }
        }
        used
    }
}

/// Returns whether there is anything but directories below this one. A large tree counts as filled.
pub(super) fn has_files(directory: &Path) -> Result<bool, FileError> {
    let mut queue = VecDeque::from([directory.to_owned()]);
    for _ in 0..SEARCHED_MAX {
        let Some(path) = queue.pop_front() else {
            return Ok(false);
        };
        match files::symlink_metadata(&path)? {
            None => {}
            Some(found) if !found.is_dir() => return Ok(true),
            Some(_) => {
                let entries = files::optional(std::fs::read_dir(&path), "list", &path)?;
                let entries = entries.into_iter().flatten().flatten().take(SEARCHED_MAX);
                queue.extend(entries.map(|entry| entry.path()));
            }
        }
    }
    Ok(true)
}

/// Returns whether this machine is set up to mount the directory only when something needs it: by a line
/// with `noauto` in /etc/fstab, or by a mount unit that is not enabled.
pub(super) fn is_on_demand(point: &Path) -> Result<bool, FileError> {
    let fstab = files::read("/etc/fstab")?.unwrap_or_default();
    for line in String::from_utf8_lossy(&fstab).lines() {
        if let [source, at, _, options, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
            && !source.starts_with('#')
            && Path::new(at) == point
        {
            return Ok(options.split(',').any(|option| option == "noauto"));
        }
    }

    let name = point
        .to_string_lossy()
        .trim_matches('/')
        .replace('-', "\\x2d");
    let unit = format!("{}.mount", name.replace('/', "-"));
    let units = Path::new("/etc/systemd/system");
    for directory in files::list(units)?.unwrap_or_default() {
        let is_target = directory.to_string_lossy().ends_with(".target.wants");
        if is_target && files::exists(directory.join(&unit))? {
            return Ok(false);
        }
    }
    files::exists(units.join(unit))
}

/// Returns the paths that the commands of a unit mount or unmount.
pub(super) fn of_unit(unit: &str) -> Result<Vec<PathBuf>, FileError> {
    let [drop_ins, unit_files @ ..] = config_files::of_unit(unit);
    let mut points = Vec::new();
    for path in config_files::entries(&drop_ins)?.iter().chain(&unit_files) {
        if let Some(file) = config_files::read(path, Author::Root)? {
            points.extend(mounted_by_commands(&String::from_utf8_lossy(&file.content)));
        }
    }
    Ok(points)
}

fn mounted_by_commands(unit_file: &str) -> Vec<PathBuf> {
    let is_mount_command = |word: &str| {
        let name = word.rsplit(['/', '=', '-', '+']).next().unwrap_or(word);
        MOUNT_COMMANDS.contains(&name)
    };

    let mut points = Vec::new();
    let text = unit_file.replace("\\\n", " ");
    for line in config_files::statements(&text).filter(|line| line.starts_with("Exec")) {
        let words = line.split([' ', '\t', '"', '\'']);
        let arguments = words.skip_while(|word| !is_mount_command(word)).skip(1);
        points.extend(
            arguments
                .filter(|word| word.starts_with('/') && word.len() > 1)
                .map(PathBuf::from),
        );
    }
    points
}

#[cfg(test)]
#[test]
fn only_a_command_that_mounts_makes_a_path_the_units_own() {
    let unit = "[Service]
ExecStartPre=-/bin/mount -t nfs nas:/export \\
    /srv/photos
ExecStop=sh -c 'fusermount -u /srv/cloud'
ExecStartPre=/bin/mountpoint -q /srv/share
# ExecStartPre=mount /srv/old
ExecStart=/usr/bin/shop --data /srv/data
";
    assert_eq!(
        mounted_by_commands(unit),
        ["/srv/photos", "/srv/cloud"].map(PathBuf::from)
    );
}
