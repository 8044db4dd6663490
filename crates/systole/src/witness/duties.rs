//! The files of a witness machine: those of one pair in its directory, and those of further ones in `witness.d/NAME/`.
//! Not here: what they must hold (systole-config).

use crate::machine::surroundings;
use crate::paths::Paths;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use systole_config::{Diagnostic, Duty};

const MORE: &str = "witness.d";

/// What the files of a directory say now; nothing once they are gone.
pub type Change = (PathBuf, Option<Result<Duty, Vec<Diagnostic>>>);

/// Of ha.cf and authkeys: the file, and when it was changed.
type Stamp = [Option<(u64, i64, i64)>; 2];

#[derive(Debug)]
pub struct Duties {
    directory: PathBuf,
    read: BTreeMap<PathBuf, Stamp>,
}

/// Is this machine a witness by its files?
pub fn are_of_this_machine(paths: &Paths) -> bool {
    if paths.nothing_written().is_some() {
        return paths.config().join(MORE).is_dir();
    }
    Duty::is_of(&surroundings::sources(paths), &surroundings::named_in(&paths.config()))
}

impl Duties {
    pub fn below(directory: PathBuf) -> Duties {
        Duties { directory, read: BTreeMap::new() }
    }

    /// Since the last call; at the first one, all.
    pub fn changes(&mut self) -> Vec<Change> {
        let more =
            std::fs::read_dir(self.directory.join(MORE)).into_iter().flatten().flatten().map(|entry| entry.path());
        let stamped = more.chain([self.directory.clone()]).map(|directory| (stamp(&directory), directory));
        let now: BTreeMap<_, _> =
            stamped.filter(|(stamp, _)| *stamp != [None; 2]).map(|(stamp, at)| (at, stamp)).collect();
        let gone = self
            .read
            .keys()
            .filter(|directory| !now.contains_key(*directory))
            .map(|directory| (directory.clone(), None));
        let changed = now.iter().filter(|(directory, stamp)| self.read.get(*directory) != Some(stamp));
        let read =
            |directory: &Path| Duty::read(&surroundings::sources_in(directory), rustix::process::geteuid().as_raw());
        let changes = gone.chain(changed.map(|(directory, _)| (directory.clone(), Some(read(directory))))).collect();
        self.read = now;
        changes
    }
}

fn stamp(directory: &Path) -> Stamp {
    ["ha.cf", "authkeys"]
        .map(|name| directory.join(name).metadata().ok().map(|it| (it.ino(), it.ctime(), it.ctime_nsec())))
}
