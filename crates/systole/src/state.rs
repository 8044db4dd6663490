//! The state directory: what a node must know after a restart. Every write below it goes through [`Store`], so that
//! after a power cut at any moment each file is the old one or the new one. Read once by heart before it becomes
//! real-time, kept by hands. Not here: the forms of the files (`forms`, `peers`), who writes when (`hands::memory`).

pub mod accepted;
pub mod addresses;
mod disk;
pub mod fences;
mod forms;
mod keep;
mod load;
pub mod pauses;
pub mod peers;
pub mod rights;
pub mod rule;
pub mod silences;

pub use disk::{Directory, Disk};
pub use keep::{Kept, keep};
pub use load::load;

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Heartbeat's file of the generation.
pub const GENERATION: &str = "hb_generation";
/// Heartbeat's file of the identity.
pub const UUID: &str = "hb_uuid";
/// Generation and identity once more, with a checksum: Heartbeat's two files have none.
pub const LIFE: &str = "life";
/// How far each peer was heard.
pub const PEERS: &str = "peers";

/// A failed write to the state directory.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    #[error("Cannot save generation {0}: {1}")]
    Generation(u64, io::Error),
    #[error("Cannot save the UUID of this node: {0}")]
    Identity(io::Error),
    #[error("Cannot save the sequence numbers of the peers: {0}")]
    Peers(io::Error),
    #[error("Cannot write to the state directory: {0}")]
    NoRoom(io::Error),
    #[error("Cannot save the last valid configuration as {0}: {1}")]
    Configuration(PathBuf, io::Error),
    #[error("{0}: {1}")]
    File(&'static str, io::Error),
}

/// Each writer has its own temporary file: a new heart may start while the previous hands still writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    Heart,
    Hands,
    Command,
}

/// What reading a file gave.
#[derive(Debug)]
pub enum Found {
    Absent,
    Bytes(Vec<u8>),
    Unreadable(io::Error),
}

/// Reads and replaces whole files of one directory.
#[derive(Debug, Clone)]
pub struct Store<D> {
    disk: D,
    writer: Writer,
}

impl<D: Disk> Store<D> {
    pub fn new(disk: D, writer: Writer) -> Store<D> {
        Store { disk, writer }
    }

    /// The content of a file.
    pub fn read(&self, name: &str) -> Found {
        // One failure of the medium may be the last one; a file that is given up is lost.
        let read = self.disk.read(name).or_else(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => Err(error),
            _ => self.disk.read(name),
        });
        match read {
            Ok(bytes) => Found::Bytes(bytes),
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Found::Absent,
            Err(e) => Found::Unreadable(e),
        }
    }

    /// Gives a file new content. After a crash at any point of it the file is the old one or the new one, whole.
    ///
    /// # Errors
    /// Of the file system. Then the new content counts as not written, even if it should be there.
    pub fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.disk.make_directory()?;
        // A failed sync says nothing of what a second one on the same file would mean: always a new file.
        self.try_replace(name, bytes).or_else(|_| self.try_replace(name, bytes))
    }

    /// # Errors
    /// The next write would fail.
    pub fn has_room(&self) -> io::Result<()> {
        self.disk.has_room()
    }

    /// Keeps a damaged file as `NAME.damaged`, in place of one from before; it stays under its own name too until it is
    /// replaced. Gives the name.
    ///
    /// # Errors
    /// Of the file system; then nothing is set aside.
    pub fn set_aside(&self, name: &str) -> io::Result<String> {
        let aside = format!("{name}.damaged");
        self.make_free(&aside)?;
        // What cannot have two names (a directory, a file on a simple file system) is moved.
        self.disk.link(name, &aside).or_else(|_| self.disk.rename(name, &aside))?;
        Ok(aside)
    }

    fn try_replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let new = match self.writer {
            Writer::Heart => format!("{name}.new-heart"),
            Writer::Hands => format!("{name}.new-hands"),
            Writer::Command => format!("{name}.new"),
        };
        if let Err(error) = self.fill(&new, bytes).and_then(|()| self.disk.rename(&new, name)) {
            // A half-written file on a full disk would only take the room that is missing.
            let _ = self.disk.remove(&new);
            return Err(error);
        }
        // The name lives in the directory: without this the rename may be lost.
        self.disk.sync_directory()
    }

    fn fill(&self, new: &str, bytes: &[u8]) -> io::Result<()> {
        self.make_free(new)?;
        let mut file = self.disk.create(new)?;
        self.disk.write(&mut file, bytes)?;
        self.disk.sync(&mut file)
    }

    fn make_free(&self, name: &str) -> io::Result<()> {
        match self.disk.remove(name) {
            Err(e) if e.kind() != ErrorKind::NotFound => Err(e),
            _ => Ok(()),
        }
    }
}

/// Keeps a value as JSON in the run directory, for the next daemon.
///
/// # Errors
/// Of the file system.
pub fn leave(run_dir: &Path, name: &str, value: &(impl Serialize + ?Sized)) -> io::Result<()> {
    Store::new(Directory::until_boot(run_dir), Writer::Hands).replace(name, &serde_json::to_vec(value)?)
}

/// What [`leave`] has kept; nothing if the file is missing, or of another version.
pub fn left<T: DeserializeOwned>(run_dir: &Path, name: &str) -> Option<T> {
    serde_json::from_slice(&std::fs::read(run_dir.join(name)).ok()?).ok()
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
