//! Keeps other accounts from using root's rights, through a file or link that the inventory follows.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use systole_io::access::{PathWalk, Readers, walk};
use systole_io::files::{self, FileError};

const OTHERS_READ: u32 = 0o004;
const OTHERS_SEARCH: u32 = 0o001;
const GROUP_WRITE: u32 = 0o020;
const OTHERS_WRITE: u32 = 0o002;

/// Whoever could have chosen a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Author {
    Root,
    Account(u32),
    /// Any of several accounts.
    Anybody,
}

/// A path that its author may know about.
#[derive(Debug)]
pub(super) struct ReachedPath {
    /// The path without symbolic links.
    pub real: PathBuf,
    pub found: Metadata,
    /// Includes the owners of the links on the way.
    pub author: Author,
}

impl Author {
    /// Returns the author with this user ID.
    pub fn of_user(uid: u32) -> Author {
        if uid == 0 {
            Author::Root
        } else {
            Author::Account(uid)
        }
    }

    /// Returns who can write a file's content.
    pub fn of_file(file: &Metadata) -> Author {
        let is_group_writer = file.mode() & GROUP_WRITE != 0 && file.gid() != 0;
        if is_group_writer || file.mode() & OTHERS_WRITE != 0 {
            return Author::Anybody;
        }
        Author::of_user(file.uid())
    }

    /// Returns the author of what either could have chosen.
    pub fn or(self, other: Author) -> Author {
        match (self, other) {
            (Author::Root, only) | (only, Author::Root) => only,
            _ if self == other => self,
            _ => Author::Anybody,
        }
    }

    /// Groups do not count, so this errs on the side of privacy.
    pub fn can_read(self, file: &Metadata) -> bool {
        self.has_right(file, OTHERS_READ)
    }

    fn has_right(self, file: &Metadata, of_others: u32) -> bool {
        self == Author::Root || self == Author::Account(file.uid()) || file.mode() & of_others != 0
    }

    fn can_pass_to(self, real: &Path) -> Result<bool, FileError> {
        if self == Author::Root {
            return Ok(true);
        }
        for directory in real.ancestors().skip(1) {
            if !files::metadata(directory)?.is_some_and(|it| self.has_right(&it, OTHERS_SEARCH)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Resolves a path. Returns `None` if it is absent, or leads through a directory that is closed to its author.
    pub fn reach(self, path: &Path) -> Result<Option<ReachedPath>, FileError> {
        let PathWalk {
            real, link_owners, ..
        } = walk(path)?;
        let Some(real) = real else {
            return Ok(None);
        };
        let author = link_owners
            .into_iter()
            .map(Author::of_user)
            .fold(self, Author::or);
        if !author.can_pass_to(&real)? {
            return Ok(None);
        }
        Ok(files::symlink_metadata(&real)?.map(|found| ReachedPath {
            real,
            found,
            author,
        }))
    }
}

/// Whether everybody may list each directory that was examined. Most items share their directories.
#[derive(Debug, Default)]
pub(super) struct OpenDirectories(BTreeMap<PathBuf, bool>);

impl OpenDirectories {
    /// Returns the number of components of the first directory above `path` that not everybody may list.
    pub fn private_depth(&mut self, path: &Path) -> Option<usize> {
        let mut directory = PathBuf::new();
        for (index, name) in path.parent()?.components().enumerate() {
            directory.push(name);
            let known = self.0.entry(directory.clone());
            if !*known.or_insert_with(|| is_open(&directory)) {
                return Some(index + 1);
            }
        }
        None
    }
}

fn is_open(directory: &Path) -> bool {
    // A symbolic link can lead below a private directory.
    matches!(Readers::of(directory), Ok(Readers::Everyone))
        && directory
            .metadata()
            .is_ok_and(|it| Author::Anybody.can_read(&it))
}
