//! Starts and ends the server's process.

use super::binlog::{self, LogScan};
use super::error::{Error, Result};
use super::finding::MariaFinding;
use super::includes::{self, IncludedFile};
use super::instance::{MariaInstance, RuntimeFlag};
use super::recovery::crashed_tables;
use super::settings::{self, ServerOptions};
use super::{apparmor, encryption, upkeep};
use crate::account::as_root;
use crate::command::ExternalProgram;
use crate::error::IoContext;
use crate::identity::{self, Process};
use crate::unit::{self, DatabaseUnit};
use crate::{files, wait};
use rustix::process::{Signal, kill_process};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The name of the driver action that the unit runs before each start.
pub const BEFORE_START: &str = "before-start";
/// The time allowed for crash recovery or a clean shutdown. The unit's own timeout ends one that
/// stalls.
pub const SLOW_STEP: Duration = Duration::from_secs(3600);
/// The server's systemd unit.
pub const UNIT: &str = "mariadb.service";
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
const DISK_GRACE: Duration = Duration::from_secs(3);

/// What crash recovery does with transactions that are in the binary log, but not committed in
/// InnoDB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashRecovery {
    Commit,
    /// Like `Commit`, but all transactions are read-only until the promotion. The applications keep
    /// running during a restart, and `read_only` does not stop a privileged account.
    CommitReadOnly,
    /// Confirmed commits can be among them, so this is safe only when the peer is the primary.
    Truncate,
}

/// Returns `mariadb.service`.
pub fn unit() -> Result<DatabaseUnit> {
    DatabaseUnit::named(UNIT.to_owned()).ok_or(Error::NoSystemd)
}

/// Makes systemd read a changed drop-in.
pub fn reload_unit() -> Result<()> {
    Ok(ExternalProgram::privileged("systemctl")
        .arg("daemon-reload")
        .output()
        .map(drop)?)
}

fn find(matches: impl Fn(Process) -> bool) -> Result<Vec<Process>> {
    find_named(&["mariadbd", "mysqld"], matches)
}

/// Finds a program among the processes of `mysql` and root. The name only tells it from their other
/// programs.
pub fn find_named(names: &[&str], matches: impl Fn(Process) -> bool) -> Result<Vec<Process>> {
    // The server has a capability, so its own account may not inspect it.
    let candidates = as_root(|| {
        let namespace = Path::new("/proc/self/ns/pid").read_link().ok();
        let is_candidate = |process: &Process| {
            files::read_text(process.file("comm")).is_ok_and(|name| names.contains(&name.trim()))
                && process.file("ns/pid").read_link().ok() == namespace
                && matches(*process)
        };
        let found = Process::all()?.into_iter().filter(is_candidate);
        Ok(Vec::from_iter(
            found.map(|process| (process, process.owner())),
        ))
    })?;

    Ok(candidates
        .into_iter()
        .filter(|(_, owner)| owner.is_some_and(identity::is_trusted))
        .map(|(process, _)| process)
        .collect())
}

fn works_in(process: Process, directory: &Path) -> bool {
    process
        .file("cwd")
        .read_link()
        .is_ok_and(|cwd| directory.canonicalize().is_ok_and(|path| path == cwd))
}

/// Finds the server even if its directory was moved, or if it was started outside its unit.
pub fn processes(instance: &MariaInstance) -> Result<Vec<Process>> {
    find(|process| {
        works_in(process, &instance.directory) || process.unit().as_deref() == Some(UNIT)
    })
}

/// Whether the server's process exists.
pub fn is_alive(instance: &MariaInstance) -> Result<bool> {
    Ok(!processes(instance)?.is_empty())
}

/// Whether the unit runs, or has refused its last start because the server was the primary.
pub fn was_started(instance: &MariaInstance) -> Result<bool> {
    if RuntimeFlag::StartRefused.is_set()? {
        return Ok(true);
    }
    Ok(is_alive(instance)? && unit()?.systemctl("is-active").output().is_ok())
}

/// Sends SIGKILL, and returns whether the processes were gone within `limit`.
fn kill_within(processes: &[Process], limit: Duration) -> Result<bool> {
    for Process(pid) in processes {
        match kill_process(*pid, Signal::KILL) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => {}
            Err(_) => return Err(Error::Unkillable),
        }
    }

    // A zombie has one thread and no working directory.
    let is_gone = |process: &Process| {
        files::list(process.file("task")).is_ok_and(|threads| threads.len() <= 1)
            && !process.file("cwd").exists()
    };
    Ok(as_root(|| {
        Ok(wait::within(limit, || processes.iter().all(is_gone)))
    })?)
}

/// Sends SIGKILL, and waits until the processes are gone.
pub fn kill_all(processes: &[Process]) -> Result<()> {
    if !kill_within(processes, KILL_TIMEOUT)? {
        return Err(Error::Unkillable);
    }
    Ok(())
}

/// What has become of a killed server. Either way it runs no more of its code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KilledServer {
    Gone,
    /// The kernel keeps the process until its disk answers.
    AwaitsDisk,
}

/// Sends SIGKILL to the server, and waits until it is gone or only its disk keeps it.
pub fn disable(instance: &MariaInstance) -> Result<KilledServer> {
    let processes = processes(instance)?;
    let deadline = wait::Deadline::new("MariaDB to end", KILL_TIMEOUT);
    while !kill_within(&processes, DISK_GRACE)? {
        if processes.iter().all(awaits_disk) {
            return Ok(KilledServer::AwaitsDisk);
        }
        deadline.pause().map_err(|_| Error::Unkillable)?;
    }
    Ok(KilledServer::Gone)
}

/// Whether each thread has ended or sleeps uninterruptibly.
fn awaits_disk(process: &Process) -> bool {
    let is_stuck = |thread: &PathBuf| {
        files::read_text(thread.join("status"))
            .is_ok_and(|status| status.contains("\nState:\tD") || status.contains("\nState:\tZ"))
    };
    files::list(process.file("task")).is_ok_and(|threads| threads.iter().all(is_stuck))
}

/// Sends SIGKILL to the server, and waits until it is gone.
pub fn kill(instance: &MariaInstance) -> Result<()> {
    kill_all(&processes(instance)?)
}

/// Kills a temporary server.
pub fn kill_in(directory: &Path) -> Result<()> {
    kill_all(&find(|process| works_in(process, directory))?)
}

/// Stops the unit, and kills the server if that takes longer than `grace`.
pub fn shut_down(instance: &MariaInstance, grace: Duration) -> Result<()> {
    let stopped = unit()?.systemctl("stop").timeout(grace).output();
    kill(instance)?;
    if stopped.is_err() {
        unit()?.systemctl("stop").output()?;
    }
    Ok(())
}

/// Starts the unit unless it runs, and waits until the server accepts connections.
pub fn ensure_running(instance: &MariaInstance, recovery: CrashRecovery) -> Result<()> {
    if unit::is_being_upgraded("mariadb-server") {
        return Err(Error::Upgrading);
    }
    let fatal = MariaFinding::Overridden("init_rpl_role".to_owned());
    if settings::is_set_up() && ServerOptions::read()?.overriding().contains(&fatal) {
        return Err(fatal.into());
    }
    let unit = unit()?;
    wait_until_settled(instance, &unit)?;
    unit.reset();
    match recovery {
        CrashRecovery::Commit => IncludedFile::Truncation.remove()?,
        CrashRecovery::CommitReadOnly => {
            IncludedFile::Truncation.write("transaction_read_only=1\n")?
        }
        CrashRecovery::Truncate => {
            const OPTION: &str = "init_rpl_role=SLAVE";
            IncludedFile::Truncation.write(&format!("{OPTION}\n"))?;
            apparmor::require_visible(IncludedFile::Truncation, OPTION)?;
        }
    }
    RuntimeFlag::MayStart.set(true)?;
    let started = unit
        .systemctl("start")
        .arg("--job-mode=fail")
        .timeout(SLOW_STEP)
        .output();
    RuntimeFlag::MayStart.set(false)?;
    IncludedFile::Truncation.remove()?;
    match started {
        Err(error) if unit.systemctl("is-failed").output().is_ok() => Err(start_failure(
            logged_error(&unit).unwrap_or(error.to_string()),
        )),
        // Someone may have cancelled the start, which says nothing about the data.
        Err(error) => end_cancelled_start(instance, &unit).and(Err(error.into())),
        Ok(_) => Ok(()),
    }
}

/// MariaDB reports its refusal to truncate only in its log, and without a code.
fn start_failure(cause: String) -> Error {
    if cause.contains("as unsafe statement is found") {
        return Error::TruncationRefused;
    }
    Error::StartFailed(cause)
}

/// A server that gets SIGTERM while it starts can hang, and with it a package upgrade, until the
/// unit's timeout of 15 minutes. It has served nobody, so it is killed sooner.
fn end_cancelled_start(instance: &MariaInstance, unit: &DatabaseUnit) -> Result<()> {
    let cancelled = processes(instance)?;
    let is_stuck = || {
        let state = unit
            .systemctl("show")
            .args(["--value", "--property=SubState"])
            .output();
        state.is_ok_and(|state| state == "stop-sigterm")
    };
    if wait::within(KILL_TIMEOUT, || !is_stuck()) {
        return Ok(());
    }
    kill_all(&cancelled)
}

/// Waits for another's start or stop of the unit, and until systemd has noticed a killed server.
fn wait_until_settled(instance: &MariaInstance, unit: &DatabaseUnit) -> Result<()> {
    let deadline = wait::Deadline::new("mariadb.service to start or stop", SLOW_STEP);
    while !(unit.is_down()? || unit.systemctl("is-active").output().is_ok() && is_alive(instance)?)
    {
        deadline.pause()?;
    }
    Ok(())
}

fn logged_error(unit: &DatabaseUnit) -> Option<String> {
    let id = unit
        .systemctl("show")
        .args(["--value", "--property=InvocationID"])
        .output()
        .ok()?;
    let journal = ExternalProgram::privileged("journalctl").args([
        "-o",
        "cat",
        &format!("_SYSTEMD_INVOCATION_ID={id}"),
    ]);
    first_error(&journal.output().ok()?)
}

/// Returns the first error in the server's log.
pub fn first_error(log: &str) -> Option<String> {
    log.lines()
        .find_map(|line| Some(line.split_once("[ERROR] ")?.1.to_owned()))
}

/// Prepares the files for every start, including one at boot or by an operator.
pub fn before_start(instance: &MariaInstance) -> Result<()> {
    if is_alive(instance)? {
        return Ok(());
    }

    // The server starts in any case, so no step may prevent another.
    let steps = [
        upkeep::update_settings(instance),
        apparmor::allow(),
        includes::follow_origin_marker(instance),
        repair_files(instance),
        encryption::prepare_start(),
    ];
    steps.into_iter().collect()
}

fn repair_files(instance: &MariaInstance) -> Result<()> {
    if !RuntimeFlag::MayStart.is_set()? {
        IncludedFile::Truncation.remove()?;
    }
    RuntimeFlag::MayStart.set(false)?;
    RuntimeFlag::StartRefused.set(false)?;
    RuntimeFlag::RestartPending.set(false)?;
    RuntimeFlag::DiskHung.set(false)?;
    RuntimeFlag::clear_role()?;
    // These files are not crash-safe. Without them the server also leaves the relay logs alone,
    // which START SLAVE would delete.
    for name in [
        "master.info",
        "relay-log.info",
        "multi-master.info",
        "master-replay.info",
        "relay-log-replay.info",
    ] {
        files::remove(&instance.directory.join(name))?;
    }
    let scan = LogScan::newest(&instance.directory)?;
    if let Some(last) = binlog::list(&instance.directory, binlog::BINARY)?
        .pop()
        .filter(|_| scan.is_in_use)
    {
        if !RuntimeFlag::Flushed.is_set()? {
            crashed_tables::record(instance, &scan)?;
        }
        // MariaDB leaves a torn end in place, and then cannot send that file to a replica.
        if last.metadata().context("read", &last)?.len() > scan.intact_length {
            files::copy(&last, &instance.store().sibling("torn"))?;
            let file = File::options()
                .write(true)
                .open(&last)
                .context("open", &last)?;
            file.set_len(scan.intact_length)
                .and_then(|()| file.sync_all())
                .context("truncate", &last)?;
        }
    }
    RuntimeFlag::Flushed.set(false)
}
