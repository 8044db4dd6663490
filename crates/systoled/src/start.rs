//! `systoled`: parses the options, loads the configuration, and runs as a node or as a witness.

mod logged;

use crate::options::PathOptions;
use crate::witness;
use clap::{Args, CommandFactory, Parser, ValueEnum};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use systole_config::{Configuration, LogTarget, Severity};
use systole_host::config_files::{self, LoadOutcome, LoadedConfig};
use systole_host::machine::keepalived::{self, KeepalivedProblem};
use systole_host::machine::manager::query_systemd;
use systole_host::paths::Paths;
use systole_host::state::restart;
use systole_host::{redact, state};
use systole_sys::notify::{SystemdMessage, SystemdNotifier};
use systole_sys::watchdog;

/// Heartbeat's exit status for a configuration it cannot start with.
const BAD_CONFIGURATION: u8 = 6;
/// `EX_CONFIG` from sysexits.h. The systemd unit treats it as success and does not restart the
/// daemon.
const NO_FILES: u8 = 78;

/// Runs one node of the cluster in the foreground.
///
/// Exit status: 0 stopped, 1 failed, 6 invalid configuration, 78 no configuration at boot.
#[derive(Debug, Parser)]
#[command(name = "systoled", version = systole_protocol::VERSION)]
struct Systoled {
    #[command(flatten)]
    paths: PathOptions,
    #[command(flatten)]
    daemon: DaemonArgs,
}

/// The options that `systoled` and `systole daemon` share.
#[derive(Debug, Args)]
pub struct DaemonArgs {
    /// Where to log, in addition to the destinations in ha.cf
    #[arg(long, value_enum, default_value = "human")]
    log: LogChoice,
    /// Record all inputs and decisions for `systole replay` [default DIR: recordings in the state
    /// directory]
    #[arg(long, value_name = "DIR", num_args = 0..=1, require_equals = true)]
    record: Option<Option<PathBuf>>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum LogChoice {
    /// Plain text on the terminal
    Human,
    /// JSON lines on standard output
    Json,
    /// Only the destinations in ha.cf
    Syslog,
}

/// The command line of `systoled`.
pub fn command() -> clap::Command {
    Systoled::command()
}

/// Parses the command line of `systoled` and runs the daemon.
pub fn main() -> ExitCode {
    let arguments = Systoled::parse();
    run(&arguments.daemon, &arguments.paths.into())
}

/// Runs a node or a witness, as the configuration requires, until it is stopped.
pub fn run(arguments: &DaemonArgs, paths: &Paths) -> ExitCode {
    if witness::configs::is_witness_host(paths) {
        return witness::run(paths);
    }
    if let Some(code) = skip_unconfigured_boot(paths) {
        return code;
    }
    let LoadOutcome { diagnostics, files } = load_configuration(paths);
    for diagnostic in diagnostics
        .iter()
        .filter(|d| d.severity >= Severity::Warning)
    {
        eprintln!("{}", logged::render_for_log(diagnostic));
    }
    let LoadedConfig {
        configuration,
        keys,
        sources,
        fallback_reason,
    } = match files {
        Ok(files) => files,
        Err(why) => {
            eprintln!("systoled: not started: {why}");
            return ExitCode::from(BAD_CONFIGURATION);
        }
    };
    if let Some(code) = skip_boot_before_switch(&configuration, paths) {
        return code;
    }
    let fallback_reason = fallback_reason.as_deref().map(redact::resources_in);
    if let Some(fallback_reason) = &fallback_reason {
        // `systemctl start` succeeds silently, so log at emergency level, which journald sends to
        // every terminal.
        let level = if std::env::var_os("JOURNAL_STREAM").is_some() {
            "<0>"
        } else {
            ""
        };
        eprintln!("{level}systoled: {fallback_reason}");
    }
    // Load the watchdog's kernel module now, before the process becomes real-time and may no longer
    // fork.
    if configuration
        .watchdog
        .as_deref()
        .and_then(watchdog::inspect)
        == Some(watchdog::WatchdogProblem::Missing)
    {
        watchdog::load();
    }
    let log = match arguments.log {
        LogChoice::Human => LogTarget::Human,
        LogChoice::Json => LogTarget::Json,
        LogChoice::Syslog => LogTarget::Syslog,
    };
    let record = arguments
        .record
        .clone()
        .map(|dir| dir.unwrap_or_else(|| paths.state_dir.join("recordings")));
    systole_heart::run(systole_heart::HeartOptions {
        configuration,
        keys,
        paths: paths.clone(),
        log,
        record,
        accepted: sources,
        fallback_reason,
    })
}

/// Loads the current files, unless `systole restart` has left an edit of them pending.
fn load_configuration(paths: &Paths) -> LoadOutcome {
    let is_edit_pending =
        restart::take_keep_configuration(&paths.run_dir).unwrap_or_else(|error| {
            eprintln!("systoled: {error}; the current configuration files are used");
            false
        });
    if is_edit_pending && let Some(unchanged) = config_files::load_unchanged(paths) {
        return unchanged;
    }
    config_files::load(paths)
}

/// Exits quietly if the node boots without any configuration, because the package enables the unit
/// before one exists. A manual start, or an explicit `--config-dir`, reports the missing files as
/// usual.
fn skip_unconfigured_boot(paths: &Paths) -> Option<ExitCode> {
    if paths.config_dir.is_some() {
        return None;
    }
    skip_boot(&paths.missing_configuration()?)
}

/// Leaves the addresses to keepalived if the node boots between the import and the switch, which
/// is the first start of the daemon. The two programs would delete each other's addresses.
fn skip_boot_before_switch(configuration: &Configuration, paths: &Paths) -> Option<ExitCode> {
    if paths.state_dir.join(state::GENERATION).exists() {
        return None;
    }
    let addresses = configuration.service_addresses();
    let is_enabled = keepalived::shared_after_boot(Path::new("/"), &addresses)
        .is_ok_and(|shared| !shared.is_empty());
    let is_running = || {
        keepalived::problems(&addresses)
            .iter()
            .any(|problem| matches!(problem, KeepalivedProblem::SharedAddress(_)))
    };
    if !is_enabled && !is_running() {
        return None;
    }
    skip_boot(
        "keepalived still manages a service address. To switch, disable and stop it, then start systoled",
    )
}

/// Exits without a failure if systemd is starting the daemon as part of the boot.
fn skip_boot(why: &str) -> Option<ExitCode> {
    let manager = SystemdNotifier::from_environment().ok().flatten()?;
    // After any failure, the usual start reports the problem.
    let state = query_systemd(&["is-system-running"]).ok()?;
    if !["initializing", "starting"].contains(&state.trim()) {
        return None;
    }
    eprintln!("systoled: not started: {why}");
    // Report readiness before exiting, because systemd treats a service that exits before it is
    // ready as failed.
    manager
        .send(&[SystemdMessage::Status(why), SystemdMessage::Ready])
        .ok()?;
    Some(ExitCode::from(NO_FILES))
}
