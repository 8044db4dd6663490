//! Runs a fence agent or `stonith` without a shell. Secrets go through a pipe, because any user can
//! read a command line.

use super::FenceError;
use crate::process::ProgramCall;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;
use systole_io::executable::trusted;

/// Runs a program and returns its exit status and output.
///
/// The caller applies the device's timeout by dropping the future, which kills the program and its
/// descendants. An orphaned ipmitool could otherwise power a node off much later.
pub async fn run(
    program: &Path,
    arguments: &[&str],
    input: &str,
) -> Result<(ExitStatus, String), FenceError> {
    let cannot_run = |error: std::io::Error| FenceError::Spawn {
        program: program.to_owned(),
        reason: error.to_string(),
    };
    trusted(program).map_err(cannot_run)?;

    let mut call = ProgramCall::plain(program.to_owned(), arguments, Duration::MAX);
    call.environment.push(("LANG".into(), "C.UTF-8".into()));

    let finished = call.run_attached(input).await.map_err(cannot_run)?;
    Ok((finished.status, finished.output.text()))
}
