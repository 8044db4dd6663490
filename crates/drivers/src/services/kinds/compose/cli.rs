//! Runs `docker compose`.

use super::engine::SOCKET;
use super::error::{ComposeError, Result};
use super::model::ProjectModel;
use crate::process::{ProcessLock, ProgramCall};
use std::ffi::OsString;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;
use systole_io::{files, process};
use systole_protocol::text::clean;

/// The first version with `create --remove-orphans`, without which no standby becomes ready.
const OLDEST: [u32; 2] = [2, 16];
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Describes the command as root would type it in `directory`, but always for the local engine.
fn call(directory: &Path, words: &[&str], limit: Duration) -> ProgramCall {
    let mut arguments: Vec<OsString> = vec![
        "-C".into(),
        directory.into(),
        "docker".into(),
        "compose".into(),
    ];
    arguments.extend(words.iter().map(OsString::from));

    let mut call = ProgramCall::plain("/usr/bin/env".into(), arguments, limit);
    call.environment.extend([
        ("HOME".to_owned(), "/root".to_owned()),
        ("PWD".to_owned(), directory.display().to_string()),
        ("DOCKER_HOST".to_owned(), format!("unix://{SOCKET}")),
    ]);
    call
}

/// Runs a command that changes containers. Dropping the future kills it.
pub async fn run(
    directory: &Path,
    words: &[&str],
    limit: Duration,
    lock: &ProcessLock,
) -> Result<()> {
    let finished = call(directory, words, limit).run(lock).await?;
    if !finished.status.success() {
        return Err(finished.failure("docker compose").into());
    }
    Ok(())
}

/// Starts or stops existing containers, without reading the project's files.
pub async fn run_by_name(
    project: &str,
    verb: &str,
    limit: Duration,
    lock: &ProcessLock,
) -> Result<()> {
    run(
        Path::new("/"),
        &["--project-name", project, verb],
        limit,
        lock,
    )
    .await
}

/// Lets Compose read the project's files.
pub async fn read_model(directory: &Path) -> Result<ProjectModel> {
    let directory = directory.to_owned();
    tokio::task::spawn_blocking(move || {
        let version = query(Path::new("/"), &["version", "--short"])?;
        if !version.status.success() {
            return Err(ComposeError::NoCompose);
        }
        check_version(String::from_utf8_lossy(&version.stdout).trim())?;
        if !files::exists(&directory)? {
            return Err(ComposeError::NoDirectory(directory));
        }

        let config = query(&directory, &["config", "--format", "json"])?;
        if !config.status.success() {
            let errors = String::from_utf8_lossy(&config.stderr);
            let output = clean(errors.trim().lines().last().unwrap_or_default(), 300);
            return Err(ComposeError::InvalidProject { directory, output });
        }
        ProjectModel::parse(&String::from_utf8_lossy(&config.stdout))
    })
    .await?
}

/// Returns the whole output, apart from the warnings. Blocks.
fn query(directory: &Path, words: &[&str]) -> Result<Output> {
    let call = call(directory, words, QUERY_TIMEOUT);
    let mut command = Command::new(call.program);
    command
        .args(call.arguments)
        .env_clear()
        .envs(call.environment);
    Ok(process::Runner::new(call.deadline)
        .name("docker compose")
        .run(&mut command)?)
}

/// Accepts a version without numbers, as a build from source has.
fn check_version(version: &str) -> Result<()> {
    let parts = version.trim_start_matches('v').split('.');
    let numbers: Vec<u32> = parts.map_while(|part| part.parse().ok()).collect();
    if !numbers.is_empty() && numbers[..] < OLDEST[..] {
        return Err(ComposeError::OldCompose(clean(version, 40)));
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn only_old_versions_are_refused() {
    for version in ["1.29.2", "v2.3.3", "2.15.1+ds1"] {
        assert!(check_version(version).is_err(), "{version}");
    }
    for version in ["2.16.0", "2.26.1-4", "v5.0.0", "dev"] {
        assert!(check_version(version).is_ok(), "{version}");
    }
}
