//! Starts the daemon as `heartbeat` did: checks the configuration, detaches, and reports the
//! result. If a service manager knows the daemon, the start is delegated to it.

use crate::commands::compat;
use std::fs::File;
use std::io::{Read, Seek};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};
use systole_config::{Diagnostic, Severity};
use systole_host::config_files::{LoadOutcome, LoadedConfig, load};
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::{host_facts, running};
use systole_host::paths::Paths;

/// The internal option with which `heartbeat` runs itself to become the daemon.
pub const DETACHED: &str = "--detached";
/// Heartbeat's exit status for an invalid configuration.
const BAD_CONFIGURATION: u8 = 6;
/// The start timeout. A start only takes longer while the previous daemon is still stopping its
/// services.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Starts the daemon, unless it is already running.
pub fn run(paths: &Paths, foreground: bool) -> ExitCode {
    let LoadOutcome {
        diagnostics: found,
        files,
    } = load(paths);
    let runs = running::pid(&paths.run_dir);
    match files {
        Ok(LoadedConfig {
            fallback_reason: None,
            ..
        }) => {}
        Ok(LoadedConfig {
            fallback_reason: Some(instead),
            ..
        }) if runs.is_none() => eprintln!("heartbeat: {instead}"),
        _ => {
            return report_invalid_configuration(
                &found,
                "Heartbeat not started: configuration error.",
            );
        }
    }
    if let Some(pid) = runs {
        println!("heartbeat: already running [pid {pid}].");
        return ExitCode::SUCCESS;
    }
    if foreground {
        let error = systoled("human", paths).exec();
        eprintln!("heartbeat: cannot start the daemon: {error}");
        return ExitCode::from(1);
    }
    // Bypassing the service manager could start the daemon twice.
    if let Some(manager) = ServiceManager::installed() {
        return delegate_to(manager, "start");
    }
    match background().and_then(|(child, stderr)| ready(child, stderr, paths)) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("heartbeat: cannot start the daemon: {error}");
            ExitCode::from(1)
        }
    }
}

/// Reads the configuration and prints its errors.
///
/// # Errors
/// Returns the exit status, after printing `then`, if the configuration is invalid.
pub fn check_configuration(paths: &Paths, then: &str) -> Result<(), ExitCode> {
    let (sources, facts) = host_facts::gather(paths);
    let parsed = systole_config::read(&sources, &facts);
    if parsed.configuration.is_some() {
        Ok(())
    } else {
        Err(report_invalid_configuration(&parsed.diagnostics, then))
    }
}

fn report_invalid_configuration(found: &[Diagnostic], then: &str) -> ExitCode {
    for diagnostic in found.iter().filter(|d| d.severity >= Severity::Error) {
        eprintln!("{}", systoled::diagnostics::render(diagnostic));
    }
    eprintln!(
        "heartbeat: {then}{}",
        systole_host::config_files::offer_to_fix(found)
    );
    ExitCode::from(BAD_CONFIGURATION)
}

/// Finds the `systoled` that belongs to the executable `systole`: in the same directory, or in
/// `../sbin`.
fn daemon_beside(systole: &Path) -> Option<PathBuf> {
    let directory = systole.parent()?;
    [
        directory.join("systoled"),
        directory.with_file_name("sbin").join("systoled"),
    ]
    .into_iter()
    .find(|path| path.is_file())
}

/// Builds the command that runs the daemon. Prefers the smaller `systoled` to this executable,
/// which also contains it.
fn systoled(log: &str, paths: &Paths) -> Command {
    // Use the real path, because it determines the process name.
    let systole = std::env::current_exe().unwrap_or_else(|_| "/proc/self/exe".into());
    let mut command = Command::new(daemon_beside(&systole).unwrap_or(systole));
    command.arg0("systoled").args(["--log", log]);
    if let Some(directory) = &paths.config_dir {
        command.arg("--config-dir").arg(directory);
    }
    command
}

/// Runs in the child: leaves the terminal's session and executes the daemon.
pub fn detached() -> ExitCode {
    let error = match rustix::process::setsid() {
        Ok(_) => systoled("syslog", &compat::paths()).current_dir("/").exec(),
        Err(error) => error.into(),
    };
    eprintln!("heartbeat: cannot start the daemon: {error}");
    ExitCode::from(1)
}

/// Spawns the child with its standard error in a memory file, because a pipe would break when this
/// process exits.
fn background() -> std::io::Result<(Child, File)> {
    let stderr = File::from(rustix::fs::memfd_create(
        "heartbeat-start",
        rustix::fs::MemfdFlags::CLOEXEC,
    )?);
    let mut command = Command::new("/proc/self/exe");
    command.arg0("heartbeat").arg(DETACHED);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(stderr.try_clone()?);
    Ok((command.spawn()?, stderr))
}

/// Waits until the daemon has inspected its resources, or has exited.
fn ready(mut child: Child, mut stderr: File, paths: &Paths) -> std::io::Result<ExitCode> {
    let until = Instant::now() + START_TIMEOUT;
    loop {
        if let Some(status) = child.try_wait()? {
            let mut text = String::new();
            stderr.rewind()?;
            stderr.read_to_string(&mut text)?;
            eprint!("{text}");
            let code = status
                .code()
                .and_then(|code| u8::try_from(code).ok())
                .filter(|code| *code != 0);
            return Ok(ExitCode::from(code.unwrap_or(1)));
        }
        if compat::status(paths).is_ok_and(|status| status.hands) {
            println!("heartbeat: started [pid {}].", child.id());
            return Ok(ExitCode::SUCCESS);
        }
        if Instant::now() >= until {
            let seconds = START_TIMEOUT.as_secs();
            eprintln!(
                "heartbeat: process {} runs, but is not ready after {seconds} s. Check the daemon's log for the \
                 cause",
                child.id()
            );
            return Ok(ExitCode::SUCCESS);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Delegates the action to the service manager, which waits for the result and reports errors.
pub fn delegate_to(manager: ServiceManager, verb: &str) -> ExitCode {
    let words @ [program, arguments @ ..] = manager.command(verb);
    match Command::new(program).args(arguments).status() {
        Ok(status) if status.success() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(1),
        Err(error) => {
            eprintln!("heartbeat: cannot run {}: {error}", words.join(" "));
            ExitCode::from(1)
        }
    }
}
