//! The things that a user has been seen to do.

use serde::Deserialize;

/// A kind of access to a file, socket or secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Read,
    /// Changes a file, or creates one in a directory.
    Write,
    /// Changes or creates a file that an option file or a unit includes or runs.
    Configure,
    /// Takes a `flock` or `fcntl` lock on a file that Systole locks.
    Lock,
    /// Makes a command fail by holding locks.
    Block,
    Bind,
    Connect,
    /// Finds a planted secret.
    Learn,
}

/// One successful attempt.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Access {
    pub action: Action,
    /// A path, `tcp:PORT`, `udp:PORT`, `unix:NAME`, a command, or `SECRET in PLACE`.
    pub target: String,
    pub user: String,
}
