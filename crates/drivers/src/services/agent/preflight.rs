//! The preflight check of one service, which finds a broken standby before a failover does.
//!
//! It starts nothing. It checks files, programs and devices, and runs the service's own
//! configuration test. See hands/src/runner/preflight.rs for scheduling and reporting.

mod settings;

use super::ServiceAgent;
use crate::process::{CallError, ExitFailure, FinishedProcess, ProcessLock, ProgramCall};
use crate::services::kinds::apache::LayoutError;
use crate::services::kinds::compose::ComposeError;
use crate::services::kinds::delegate;
use crate::services::kinds::ocf::InvalidOcfArgument;
pub use settings::{config_test, config_test_by_name, config_test_of_wrapper};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use systole_io::executable::trusted;

/// The longest `#!` line that the kernel reads.
const SHEBANG_MAX: u64 = 256;

/// The reason why a service would fail to start on this node.
#[derive(Debug, thiserror::Error)]
pub enum PreflightError {
    #[error("the device {0} does not exist")]
    NoDevice(PathBuf),
    #[error("the mount point {0} is not a directory")]
    BadMountPoint(PathBuf),
    #[error("{0} does not exist")]
    NoProgram(PathBuf),
    #[error("{0} has Windows line endings; convert it with dos2unix")]
    WindowsLineEndings(PathBuf),
    #[error("{script} needs the interpreter {interpreter:?}, which does not exist")]
    NoInterpreter {
        script: PathBuf,
        interpreter: String,
    },
    #[error("{unit} is masked (run: systemctl unmask {unit})")]
    UnitMasked { unit: String },
    #[error("there is no systemd unit {unit}")]
    NoUnit { unit: String },
    #[error("systemd cannot load {unit}: {load_error}")]
    InvalidUnit { unit: String, load_error: String },
    #[error(transparent)]
    OcfArgument(#[from] InvalidOcfArgument),
    #[error(transparent)]
    Apache(#[from] LayoutError),
    #[error(transparent)]
    Compose(#[from] ComposeError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    ConfigTest(#[from] ExitFailure),
    /// The check hung or could not run, so the service may well start.
    #[error(transparent)]
    Inconclusive(Box<dyn std::error::Error + Send + Sync>),
}

/// The addresses and disks that earlier resources of a group provide to a service. A standby lacks
/// them, so preflight errors that mention them are ignored.
#[derive(Debug, Clone, Default)]
pub struct AbsentDependencies {
    /// Addresses, and directories where a disk will be mounted.
    pub names: Vec<String>,
    /// Whether an earlier resource is a disk with an unknown mount point. Its absence could explain
    /// any preflight error.
    pub anything: bool,
}

impl AbsentDependencies {
    /// Adds the disk, or the directories of the volume, that a service provides.
    pub fn add_service(&mut self, agent: &ServiceAgent) {
        self.add(&agent.resource);
        self.names
            .extend(agent.options.volume.directories().cloned());
    }

    /// Adds the disk, if any, that the resource `word` provides.
    pub fn add(&mut self, word: &str) {
        match StorageResource::of(word) {
            Some(StorageResource {
                directory: Some(directory),
                ..
            }) => self.names.push(directory),
            Some(_) => self.anything = true,
            None => {}
        }
    }

    fn explains(&self, output: &str) -> bool {
        self.anything || self.names.iter().any(|name| output.contains(name.as_str()))
    }
}

/// A storage resource, with its device and mount point if they are known.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct StorageResource {
    device: Option<String>,
    directory: Option<String>,
}

/// Name prefixes of scripts, units and agents that provide a disk.
const DISKS: [&str; 12] = [
    "drbd",
    "linstor",
    "lvm",
    "raid",
    "mdraid",
    "mdadm",
    "iscsi",
    "zfs",
    "zpool",
    "serveraid",
    "linuxscsi",
    "icp",
];

impl StorageResource {
    /// Recognises a storage resource from its spelling in haresources.
    fn of(word: &str) -> Option<StorageResource> {
        let (name, rest) = word.split_once("::").unwrap_or((word, ""));
        let name = name.rsplit([':', '/']).next().unwrap_or_default();
        if let Some(unit) = name.strip_suffix(".mount") {
            // Reverse systemd's path escaping, unless the path itself contains dashes.
            let directory = (!unit.contains('\\')).then(|| format!("/{}", unit.replace('-', "/")));
            return Some(StorageResource {
                device: None,
                directory,
            });
        }
        if name == "Filesystem" {
            let arguments: Vec<&str> = rest.split("::").collect();
            let argument = |place: usize, key: &str| {
                let named = arguments
                    .iter()
                    .find_map(|argument| argument.strip_prefix(key)?.strip_prefix('='));
                let value = named.or_else(|| {
                    arguments
                        .get(place)
                        .copied()
                        .filter(|value| !value.contains('='))
                });
                value.filter(|value| !value.is_empty()).map(str::to_owned)
            };
            return Some(StorageResource {
                device: argument(0, "device"),
                directory: argument(1, "directory"),
            });
        }
        let name = name.to_lowercase();
        DISKS
            .iter()
            .any(|disk| name.starts_with(disk))
            .then(StorageResource::default)
    }

    /// Returns the device node, or `None` for a network file system.
    fn file(&self) -> Option<PathBuf> {
        let device = self.device.as_deref()?;
        let by = |kind: &str, name: &str| Some(Path::new("/dev/disk").join(kind).join(name.trim()));
        match device.split_at_checked(2) {
            Some(("-L", label)) => by("by-label", label),
            Some(("-U", id)) => by("by-uuid", id),
            _ if device.starts_with("LABEL=") => {
                by("by-label", device.trim_start_matches("LABEL="))
            }
            _ if device.starts_with("UUID=") => by("by-uuid", device.trim_start_matches("UUID=")),
            _ => device.starts_with("/dev/").then(|| device.into()),
        }
    }

    fn is_there(&self, missing: &AbsentDependencies) -> Result<(), PreflightError> {
        // A missing device is no error if an earlier resource of the group may create it.
        if let Some(file) = self
            .file()
            .filter(|file| !missing.anything && !file.exists())
        {
            return Err(PreflightError::NoDevice(file));
        }
        match &self.directory {
            // A missing mount point is no error, because the `Filesystem` agent creates it.
            Some(directory) if Path::new(directory).exists() && !Path::new(directory).is_dir() => {
                Err(PreflightError::BadMountPoint(directory.into()))
            }
            _ => Ok(()),
        }
    }
}

impl ServiceAgent {
    /// Checks whether the service could start, without starting it.
    ///
    /// # Errors
    /// Returns the reason why a start would fail.
    pub async fn preflight(&self, missing: &AbsentDependencies) -> Result<(), PreflightError> {
        let limit = self.limits().await.monitor;
        if let Some(disk) = StorageResource::of(&self.resource) {
            disk.is_there(missing)?;
        }

        if let Err(why) = delegate!(self.kind, preflight(limit).await)
            && (self.traits().needs_files_on_standby || !missing.explains(&why.to_string()))
        {
            return Err(why);
        }

        // Its author knows what a standby lacks, so no failure is excused.
        let Some(program) = &self.options.config_test else {
            return Ok(());
        };
        check_executable(program)?;
        run_config_test(ProgramCall::plain(program.clone(), [""; 0], limit)).await
    }
}

/// Checks that a program exists, is safe to run as root, and has its interpreter.
pub fn check_executable(path: &Path) -> Result<(), PreflightError> {
    trusted(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => PreflightError::NoProgram(path.to_owned()),
        _ => PreflightError::Call(CallError::Spawn {
            program: path.display().to_string(),
            error,
        }),
    })?;
    match interpreter(path).filter(|program| !Path::new(program).exists()) {
        Some(program) if program.ends_with('\r') => {
            Err(PreflightError::WindowsLineEndings(path.to_owned()))
        }
        Some(program) => Err(PreflightError::NoInterpreter {
            script: path.to_owned(),
            interpreter: program,
        }),
        None => Ok(()),
    }
}

/// The program in the `#!` line of a script, as the kernel reads it.
fn interpreter(script: &Path) -> Option<String> {
    let mut start = Vec::new();
    std::fs::File::open(script)
        .ok()?
        .take(SHEBANG_MAX)
        .read_to_end(&mut start)
        .ok()?;
    let line = start
        .strip_prefix(b"#!")?
        .split(|byte| *byte == b'\n')
        .next()?;
    std::str::from_utf8(line)
        .ok()?
        .split([' ', '\t'])
        .find(|word| !word.is_empty())
        .map(str::to_owned)
}

/// Runs a configuration test.
///
/// # Errors
/// Fails if the program is missing, exits with an error or does not finish.
pub async fn run_config_test(call: ProgramCall) -> Result<(), PreflightError> {
    let program = call.program.display().to_string();
    // Bypass the group's lock, so that a failover never waits for this check.
    config_test_result(&program, call.run(&ProcessLock::default()).await, |code| {
        code == 0
    })
}

/// Interprets the result of a configuration test. `passes` selects the exit codes that pass.
pub fn config_test_result(
    program: &str,
    answer: Result<FinishedProcess, CallError>,
    passes: impl Fn(i32) -> bool,
) -> Result<(), PreflightError> {
    match answer {
        Ok(finished) if finished.status.code().is_none() => Err(PreflightError::Inconclusive(
            finished.failure(program).into(),
        )),
        Ok(finished) if finished.status.code().is_some_and(passes) => Ok(()),
        Ok(finished) => Err(finished.failure(program).into()),
        Err(error) if error.is_absent() => Err(error.into()),
        Err(error) => Err(PreflightError::Inconclusive(error.into())),
    }
}

#[cfg(test)]
mod tests;
