//! Finds the programs that the mirror needs, and starts its threads.

use super::error::{MirrorError, Result};
use crate::command;
use crate::error::IoContext;
use std::path::PathBuf;

/// Returns the path of an installed program.
pub fn find(program: &'static str, package: &'static str) -> Result<PathBuf> {
    command::find(program).ok_or(MirrorError::NotInstalled { program, package })
}

/// Fails unless the program is installed.
pub fn require(program: &'static str, package: &'static str) -> Result<()> {
    find(program, package).map(drop)
}

/// Starts a thread.
pub fn thread(work: impl FnOnce() + Send + 'static) -> Result<std::thread::JoinHandle<()>> {
    Ok(std::thread::Builder::new()
        .spawn(work)
        .context("start", "a thread")?)
}
