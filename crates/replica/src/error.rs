//! Errors of files, programs and deadlines, which every driver can meet.

use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_io::files::FileError;
use systole_io::process::ProcessError;

/// The result of an operation on files or programs.
pub type Result<T> = std::result::Result<T, SystemError>;

/// A failure that is not specific to one database.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error(transparent)]
    Io(#[from] FileError),
    #[error("{0} is damaged. Restore or delete it.")]
    Damaged(PathBuf),
    #[error(transparent)]
    Process(ProcessError),
    #[error("{program} failed: {output}")]
    Failed { program: String, output: String },
    #[error("timed out after {} s waiting for {what}", .after.as_secs())]
    Timeout { what: String, after: Duration },
    #[error("cannot switch users: {0}. Run this as root.")]
    Privileges(#[from] rustix::io::Errno),
    #[error(
        "a setup, rejoin or removal of this replica is in progress. Try again when it has finished."
    )]
    Locked,
    #[error("has made no progress for {} s", .0.as_secs())]
    Stalled(Duration),
    #[error("needs about {minutes} min to catch up")]
    TooSlow { minutes: u64 },
    #[error("the replica did not apply the last commits within {} s", .0.as_secs())]
    NotApplied(Duration),
    #[error("cannot create a TLS certificate: {0}")]
    Certificate(#[from] rcgen::Error),
}

impl From<ProcessError> for SystemError {
    fn from(error: ProcessError) -> SystemError {
        match error {
            ProcessError::Timeout { program, after } => SystemError::Timeout {
                what: program,
                after,
            },
            error => SystemError::Process(error),
        }
    }
}

/// Adds the action and the path to an IO error.
pub trait IoContext<T> {
    fn context(self, action: &'static str, path: impl AsRef<Path>) -> Result<T>;
}

impl<T, E: Into<std::io::Error>> IoContext<T> for std::result::Result<T, E> {
    fn context(self, action: &'static str, path: impl AsRef<Path>) -> Result<T> {
        self.map_err(|error| FileError::new(action, path, error.into()).into())
    }
}
