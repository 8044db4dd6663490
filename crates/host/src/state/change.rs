//! The file `change` in the run directory: a command that is changing this node or is about to, and has
//! neither finished nor been undone.

use super::{load_runtime, save_runtime};
use crate::machine::heart_lock;
use crate::machine::processes::has_trusted_owner;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use systole_io::files;

const FILE: &str = "change";

/// An open transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenChange {
    /// The command, such as `apply`.
    pub command: String,
    /// The node on which the command was given.
    pub origin: String,
    /// The process that makes the change on this node.
    pub pid: u32,
    pub state: ChangeState,
}

/// The progress of an open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeState {
    InProgress,
    /// `systole leave` is stopping the daemon of the last node, which must leave the services running.
    Leaving,
    /// The command has fallen silent, so this node will roll back.
    Abandoned,
    /// The process is gone, so nothing will finish or undo the change.
    Interrupted,
}

/// Records that this process is making a change.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn open(run_dir: &Path, command: &str, origin: &str, state: ChangeState) -> io::Result<()> {
    let change = OpenChange {
        command: command.to_owned(),
        origin: origin.to_owned(),
        pid: std::process::id(),
        state,
    };
    save_runtime(run_dir, FILE, &change)
}

/// Records that the change has ended.
///
/// # Errors
/// Fails if the file cannot be removed.
pub fn close(run_dir: &Path) -> files::Result<()> {
    files::remove(run_dir.join(FILE)).map(drop)
}

/// Returns the open transaction, if there is one.
///
/// # Errors
/// The file exists, but cannot be read.
pub fn read(run_dir: &Path) -> files::Result<Option<OpenChange>> {
    let mut change: Option<OpenChange> = load_runtime(run_dir, FILE)?;
    if let Some(change) = &mut change
        && !(heart_lock::is_systole(change.pid) && has_trusted_owner(change.pid.cast_signed()))
    {
        change.state = ChangeState::Interrupted;
    }
    Ok(change)
}
