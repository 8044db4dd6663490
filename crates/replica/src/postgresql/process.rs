//! Finds and ends the processes of a cluster. They are recognised by their working directory, which
//! also finds the backends of a killed postmaster, and never mistakes a reused PID. The kernel shows
//! that directory only to a process's own user, so no other user's process can pass for one.

use super::cluster::PgCluster;
use super::error::{Error, Result};
use crate::identity::Process;
use crate::{files, wait};
use rustix::process::{Signal, kill_process};
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

const QUIT_TIMEOUT: Duration = Duration::from_secs(2);
const STUCK_AFTER: Duration = Duration::from_secs(2);
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// The server's state according to `postmaster.pid`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PostmasterPhase {
    Starting,
    /// In recovery with `hot_standby` off.
    ClosedStandby,
    Ready,
    Stopping,
}

/// A live postmaster, as its PID file describes it.
#[derive(Debug, Clone)]
pub struct Postmaster {
    pub pid: Process,
    pub port: u16,
    pub socket_directory: String,
    pub phase: PostmasterPhase,
}

impl Postmaster {
    /// Reads `postmaster.pid`. Returns `None` if it is missing or stale.
    pub fn find(cluster: &PgCluster) -> Option<Postmaster> {
        let text = files::read_text(cluster.data.join("postmaster.pid")).ok()?;
        let line = |index| text.lines().nth(index).unwrap_or_default().trim();
        let pid =
            Process::parse(line(0)).filter(|pid| belongs_to(cluster, *pid) && !is_stuck(*pid))?;
        let phase = match line(7) {
            "ready" => PostmasterPhase::Ready,
            "standby" => PostmasterPhase::ClosedStandby,
            "stopping" => PostmasterPhase::Stopping,
            _ => PostmasterPhase::Starting,
        };
        Some(Postmaster {
            pid,
            port: line(3).parse().ok()?,
            socket_directory: line(4).to_owned(),
            phase,
        })
    }

    /// Sends a signal. Callers check its effect, which also covers a process that has just exited.
    pub fn signal(&self, signal: Signal) {
        let _ = kill_process(self.pid.0, signal);
    }

    /// Returns the path of the server's Unix socket.
    pub fn socket(&self) -> PathBuf {
        Path::new(&self.socket_directory).join(format!(".s.PGSQL.{}", self.port))
    }

    /// Returns whether the server responds to a new connection. The test is a TLS request, which a
    /// backend answers before it reads any catalog.
    pub fn accepts_connections(&self, timeout: Duration) -> bool {
        let mut request = Default::default();
        postgres_protocol::message::frontend::ssl_request(&mut request);
        let answer = UnixStream::connect(self.socket()).and_then(|mut stream| {
            stream.set_read_timeout(Some(timeout))?;
            stream.write_all(&request)?;
            stream.read_exact(&mut [0])
        });
        answer.is_ok()
    }

    /// Whether the executable was replaced or removed after the server started.
    pub fn runs_deleted_program(&self) -> bool {
        self.pid
            .file("exe")
            .read_link()
            .is_ok_and(|path| files::name(&path).ends_with(" (deleted)"))
    }
}

/// Returns the server's state, or `None` if it is not running.
pub fn phase(cluster: &PgCluster) -> Option<PostmasterPhase> {
    Postmaster::find(cluster).map(|postmaster| postmaster.phase)
}

/// Sends SIGHUP to a running server, without waiting for the effect.
pub fn reload(cluster: &PgCluster) {
    if let Some(postmaster) = Postmaster::find(cluster) {
        postmaster.signal(Signal::HUP);
    }
}

fn belongs_to(cluster: &PgCluster, pid: Process) -> bool {
    // Any process may exit meanwhile, or belong to another account.
    let name = files::read_text(pid.file("comm"));
    if !name.is_ok_and(|name| matches!(name.trim(), "postgres" | "postmaster")) {
        return false;
    }

    let cwd = pid.file("cwd");
    match files::metadata(cluster.data.path()) {
        Ok(Some(data)) => cwd
            .metadata()
            .is_ok_and(|cwd| (cwd.dev(), cwd.ino()) == (data.dev(), data.ino())),
        Ok(None) => false,
        // A server on a broken disk must still be found, so that it can be stopped.
        Err(_) => cwd.read_link().is_ok_and(|cwd| cwd == cluster.data.path()),
    }
}

/// Whether the process has been killed, but waits in the kernel. It will never run its code again.
fn is_stuck(pid: Process) -> bool {
    let Ok(status) = files::read_text(pid.file("status")) else {
        return false;
    };
    let field = |name| {
        status
            .lines()
            .find_map(|line| Some(line.strip_prefix(name)?.trim()))
    };
    let pending = field("ShdPnd:").and_then(|mask| u128::from_str_radix(mask, 16).ok());
    field("State:").is_some_and(|state| state.starts_with('D'))
        && pending.is_some_and(|mask| mask >> (Signal::KILL.as_raw() - 1) & 1 == 1)
}

/// Lists the cluster's processes by scanning `/proc`.
fn all(cluster: &PgCluster) -> Result<Vec<Process>> {
    let pids = Process::all()?.into_iter();
    Ok(pids.filter(|pid| belongs_to(cluster, *pid)).collect())
}

/// Whether the cluster certainly has no process.
pub fn are_gone(cluster: &PgCluster) -> bool {
    all(cluster).is_ok_and(|pids| pids.is_empty())
}

fn titles(cluster: &PgCluster) -> impl Iterator<Item = String> {
    // Callers need a title as evidence, and conclude nothing from an empty list.
    all(cluster)
        .unwrap_or_default()
        .into_iter()
        .filter_map(|pid| files::read_text(pid.file("cmdline")).ok())
}

/// Returns whether WAL is streamed to the role `systole` and to nobody else, who might acknowledge
/// commits in its place.
pub fn streams_only_to_peer(cluster: &PgCluster) -> bool {
    let senders: Vec<_> = titles(cluster)
        .filter(|title| title.contains(" walsender "))
        .collect();
    matches!(&senders[..], [only] if only.contains(" walsender systole ") && only.contains(" streaming "))
}

/// Returns whether a backend waits for a lock before its session has begun.
pub fn has_blocked_login(cluster: &PgCluster) -> bool {
    titles(cluster).any(|title| {
        title.contains("[local] startup waiting")
            || title.contains("[local] authentication waiting")
    })
}

/// The progress of a server that accepts no connection yet, from its process titles.
#[derive(Debug)]
pub struct RecoveryProgress {
    pub segment: String,
    /// WAL replay is idle: PostgreSQL's startup process is sleeping, and no WAL receiver is
    /// fetching more.
    pub is_idle: bool,
}

impl RecoveryProgress {
    /// Finds the startup process by its title, so it needs no connection.
    pub fn observe(cluster: &PgCluster) -> Option<RecoveryProgress> {
        let titled = |pid: Process| Some((pid, files::read_text(pid.file("cmdline")).ok()?));
        let titles: Vec<_> = all(cluster).ok()?.into_iter().filter_map(titled).collect();
        let (startup, title) = titles
            .iter()
            .find(|(_, title)| title.contains(" startup "))?;
        let segment = title
            .split([' ', '\0'])
            .rfind(|word| word.len() == 24)?
            .to_owned();
        let sleeps = files::read_text(startup.file("stat"))
            .ok()?
            .contains(") S ");
        Some(RecoveryProgress {
            segment,
            is_idle: sleeps
                && !titles
                    .iter()
                    .any(|(_, title)| title.contains(" walreceiver")),
        })
    }
}

/// What is left of a server after [`kill`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remains {
    Nothing,
    /// Killed processes wait for a disk. They can confirm no commit, but prevent a start.
    StuckInKernel,
}

/// Ends every process, and waits until all are gone.
pub fn terminate(cluster: &PgCluster, grace: Duration) -> Result<()> {
    if end(cluster, grace)? == Remains::StuckInKernel
        && !wait::within(KILL_TIMEOUT, || are_gone(cluster))
    {
        return Err(Error::Unkillable);
    }
    Ok(())
}

/// Ends every process: by a fast shutdown within `grace`, else by an immediate one, else by
/// SIGKILL.
pub fn end(cluster: &PgCluster, grace: Duration) -> Result<Remains> {
    if let Some(postmaster) = Postmaster::find(cluster) {
        for (signal, limit) in [(Signal::INT, grace), (Signal::QUIT, QUIT_TIMEOUT)] {
            postmaster.signal(signal);
            if wait::within(limit, || !belongs_to(cluster, postmaster.pid)) {
                break;
            }
        }
    }
    kill(cluster, STUCK_AFTER)
}

/// Sends SIGKILL to every process. Waits for `disk_grace` at most for those that are stuck.
pub fn kill(cluster: &PgCluster, disk_grace: Duration) -> Result<Remains> {
    let deadline = wait::Deadline::new("PostgreSQL to exit", KILL_TIMEOUT);
    loop {
        let rest = all(cluster)?;
        if rest.is_empty() {
            return Ok(Remains::Nothing);
        }
        if deadline.elapsed() >= disk_grace && rest.iter().all(|pid| is_stuck(*pid)) {
            return Ok(Remains::StuckInKernel);
        }
        for pid in rest {
            // The next round shows whether it worked.
            let _ = kill_process(pid.0, Signal::KILL);
        }
        deadline.pause().map_err(|_| Error::Unkillable)?;
    }
}
