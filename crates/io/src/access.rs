//! Tells who can read or change a file, considering the directories above it.

use crate::files::{self, FileError, Result};
use rustix::io::Errno;
use std::fs::{self, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Component, Path, PathBuf};

/// The number of symbolic links that the kernel follows in one path.
const LINKS_MAX: usize = 40;

/// The users, besides its owner, who are certain to be able to read a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readers {
    Nobody,
    Group(u32),
    Everyone,
}

impl Readers {
    /// Examines a file and the directories above it.
    pub fn of(path: &Path) -> Result<Readers> {
        let real = path
            .canonicalize()
            .map_err(|error| FileError::new("examine", path, error))?;

        let mut readers = Readers::Everyone;
        for part in real.ancestors() {
            readers = readers.and(Readers::of_entry(part)?);
        }
        Ok(readers)
    }

    /// Examines only the file itself. For a directory, returns who can pass through it.
    pub fn of_entry(path: &Path) -> Result<Readers> {
        let found = fs::metadata(path).map_err(|error| FileError::new("examine", path, error))?;
        // An access control list can deny what the mode seems to grant.
        if has_acl(path) {
            return Ok(Readers::Nobody);
        }
        let needed = if found.is_dir() { 0o1 } else { 0o4 };
        Ok(Readers::with_bit(&found, needed))
    }

    /// A file that excludes its group is not readable by everyone, whatever it grants to others.
    fn with_bit(file: &Metadata, bit: u32) -> Readers {
        match (file.mode() & (bit << 3), file.mode() & bit) {
            (0, _) => Readers::Nobody,
            (_, 0) => Readers::Group(file.gid()),
            _ => Readers::Everyone,
        }
    }

    /// Returns the users who are certain to be in both sets.
    #[must_use]
    pub fn and(self, other: Readers) -> Readers {
        match (self, other) {
            (Readers::Everyone, only) | (only, Readers::Everyone) => only,
            _ if self == other => self,
            _ => Readers::Nobody,
        }
    }

    /// Lets exactly these users read a file, and only its owner write it.
    pub fn grant(self, path: &Path) -> Result<()> {
        let set_mode = |mode| fs::set_permissions(path, Permissions::from_mode(mode));
        let changed = match self {
            Readers::Nobody => set_mode(0o600),
            Readers::Everyone => set_mode(0o644),
            // Keep the file private until it has its final group.
            Readers::Group(group) => set_mode(0o600)
                .and_then(|()| chown(path, None, Some(group)))
                .and_then(|()| set_mode(0o640)),
        };
        changed.map_err(|error| FileError::new("set the mode of", path, error))
    }

    /// Takes a regular file away from all other readers. Nobody gains access.
    pub fn restrict(self, path: &Path) -> Result<()> {
        let Some(file) = files::symlink_metadata(path)?.filter(Metadata::is_file) else {
            return Ok(());
        };
        let is_within = match self {
            Readers::Everyone => true,
            Readers::Group(group) if group == file.gid() => file.mode() & 0o004 == 0,
            _ => file.mode() & 0o044 == 0,
        };
        if is_within {
            return Ok(());
        }
        self.and(Readers::with_bit(&file, 0o4)).grant(path)
    }
}

pub(crate) fn has_acl(path: &Path) -> bool {
    rustix::fs::getxattr(path, "system.posix_acl_access", &mut [0_u8; 0]).is_ok()
}

/// Returns whether a user other than root and the caller owns the file, or its mode lets one write.
pub(crate) fn others_can_write(file: &Metadata) -> bool {
    has_other_owner(file) || file.mode() & 0o022 != 0
}

fn has_other_owner(file: &Metadata) -> bool {
    file.uid() != 0 && file.uid() != rustix::process::geteuid().as_raw()
}

pub(crate) fn is_sticky(directory: &Metadata) -> bool {
    directory.mode() & 0o1000 != 0
}

/// What opening a path passes through.
#[derive(Debug)]
pub struct PathWalk {
    /// Every directory, symbolic link and file, each by its real path. The list ends with the file, or
    /// with the first entry that is missing.
    pub route: Vec<PathBuf>,
    /// The user ID of each symbolic link.
    pub link_owners: Vec<u32>,
    /// The path without symbolic links, unless it is missing.
    pub real: Option<PathBuf>,
}

/// Resolves an absolute path as the kernel does.
pub fn walk(path: &Path) -> Result<PathWalk> {
    let mut walk = PathWalk {
        route: vec![PathBuf::from("/")],
        link_owners: Vec::new(),
        real: None,
    };
    let mut current = PathBuf::from("/");
    let mut rest = path.to_owned();

    loop {
        let mut components = rest.components();
        let Some(component) = components.next() else {
            walk.real = Some(current);
            return Ok(walk);
        };
        let mut after = components.as_path().to_owned();
        match component {
            Component::RootDir => current = PathBuf::from("/"),
            Component::ParentDir => _ = current.pop(),
            Component::CurDir | Component::Prefix(_) => {}
            Component::Normal(name) => {
                let entry = current.join(name);
                walk.route.push(entry.clone());
                match files::symlink_metadata(&entry)? {
                    None => return Ok(walk),
                    Some(found) if !found.is_symlink() => current = entry,
                    Some(_) if walk.link_owners.len() == LINKS_MAX => {
                        return Err(FileError::new("examine", path, Errno::LOOP.into()));
                    }
                    Some(link) => {
                        walk.link_owners.push(link.uid());
                        let target = fs::read_link(&entry)
                            .map_err(|error| FileError::new("examine", &entry, error))?;
                        after = target.join(after);
                    }
                }
            }
        }
        rest = after;
    }
}

/// Returns the first file or directory through which a user other than root can change, replace or
/// create the file at an absolute path.
pub fn writable_by_others(path: &Path) -> Result<Option<PathBuf>> {
    for entry in walk(path)?.route {
        let found = files::symlink_metadata(&entry)?;
        if let Some(parent) = entry.parent()
            && let Some(directory) = files::metadata(parent)?
        {
            // A sticky directory, like /tmp, protects root's entries, but not a name that is unused.
            let is_protected = is_sticky(&directory)
                && !has_other_owner(&directory)
                && found.as_ref().is_some_and(|found| !has_other_owner(found));
            if others_can_write(&directory) && !is_protected {
                return Ok(Some(parent.to_owned()));
            }
        }
        if found.is_some_and(|found| found.is_file() && others_can_write(&found)) {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::os::unix::fs::symlink;

    fn chmod(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    /// Creates `real/file`, and `link` to it. The root is in /tmp, because TMPDIR may be private.
    fn tree() -> (tempfile::TempDir, [PathBuf; 3]) {
        let root = tempfile::tempdir_in("/tmp").unwrap();
        let real = root.path().canonicalize().unwrap();
        let [directory, file, link] = ["real", "real/file", "link"].map(|name| real.join(name));
        fs::create_dir(&directory).unwrap();
        fs::write(&file, "").unwrap();
        symlink("real/../real/file", &link).unwrap();
        chmod(&real, 0o755);
        (root, [directory, file, link])
    }

    #[test]
    fn readers_must_pass_the_file_and_each_directory_above_it() {
        let (_root, [directory, file, link]) = tree();
        let group = Readers::Group(file.metadata().unwrap().gid());
        for (above, own, expected) in [
            (0o755, 0o644, Readers::Everyone),
            (0o711, 0o644, Readers::Everyone),
            (0o755, 0o640, group),
            (0o750, 0o644, group),
            (0o755, 0o600, Readers::Nobody),
            (0o755, 0o604, Readers::Nobody),
            (0o744, 0o644, Readers::Nobody),
        ] {
            chmod(&directory, above);
            chmod(&file, own);
            assert_eq!(Readers::of(&link).unwrap(), expected, "{above:o} {own:o}");
        }
    }

    #[test]
    fn restricting_a_file_gives_nobody_access() {
        let (_root, [_, file, _]) = tree();
        let group = file.metadata().unwrap().gid();
        for (before, readers, after) in [
            (0o644, Readers::Nobody, 0o600),
            (0o644, Readers::Group(group), 0o640),
            (0o640, Readers::Group(group + 1), 0o600),
            (0o600, Readers::Group(group), 0o600),
            (0o600, Readers::Everyone, 0o600),
        ] {
            chmod(&file, before);
            readers.restrict(&file).unwrap();
            assert_eq!(
                file.metadata().unwrap().mode() & 0o777,
                after,
                "{readers:?}"
            );
        }
    }

    #[test]
    fn writers_are_found_behind_links_and_for_missing_files() {
        let (_root, [directory, file, link]) = tree();
        let missing = directory.join("new/file");
        for (above, own, path, expected) in [
            (0o755, 0o644, &link, None),
            (0o755, 0o664, &link, Some(&file)),
            (0o757, 0o644, &link, Some(&directory)),
            (0o1777, 0o644, &link, None),
            (0o755, 0o666, &missing, None),
            (0o1777, 0o644, &missing, Some(&directory)),
        ] {
            chmod(&directory, above);
            chmod(&file, own);
            let found = writable_by_others(path).unwrap();
            assert_eq!(found.as_ref(), expected, "{above:o} {own:o} {path:?}");
        }

        let endless = directory.join("loop");
        symlink("loop", &endless).unwrap();
        assert!(writable_by_others(&endless).is_err());
    }
}
