//! Runs programs inside namespaces, either to completion or in the background with a log file.

use crate::stop::StopSignal;
use anyhow::{Context, Result, bail};
use rustix::fd::{AsFd, OwnedFd};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};
use std::fs::File;
use std::io::{Read, Seek};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// A process on a frozen disk is never suspended, but cannot run either.
const SUSPEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The exit status and output of a program.
#[derive(Debug, Clone)]
pub struct LabOutput {
    pub status: ExitStatus,
    pub out: String,
    pub err: String,
}

impl LabOutput {
    /// Exit status, or nothing if a signal ended it.
    pub fn code(&self) -> Option<i32> {
        self.status.code()
    }

    /// Requires a successful exit. `what` names the action in the error.
    ///
    /// # Errors
    /// The exit status is not 0. The error includes the program's error output.
    pub fn ok(self, what: &str) -> Result<LabOutput> {
        if self.status.success() {
            Ok(self)
        } else {
            bail!("{what} failed ({}): {}", self.status, self.err.trim())
        }
    }
}

/// Runs `command` to completion, with `limit` as the timeout.
pub(crate) fn finish(
    stop: &StopSignal,
    mut command: Command,
    limit: Duration,
) -> Result<LabOutput> {
    // Use memory files instead of pipes, so that a daemon which inherits the descriptor cannot
    // block the read.
    let mut out = memory_file()?;
    let mut err = memory_file()?;
    command
        .stdin(Stdio::null())
        .stdout(out.try_clone()?)
        .stderr(err.try_clone()?)
        .process_group(0);
    let mut child = command
        .spawn()
        .with_context(|| format!("cannot start {}", describe(&command)))?;
    if !exited(stop, &child, limit).inspect_err(|_| kill_and_reap(&mut child))? {
        kill_and_reap(&mut child);
        bail!("{} timed out after {limit:?}", describe(&command));
    }
    let status = child.wait()?;
    Ok(LabOutput {
        status,
        out: text(&mut out)?,
        err: text(&mut err)?,
    })
}

/// Sends a signal to these host PIDs, and returns whether any received it. One is enough, because a
/// child may have exited with its parent.
pub fn signal(pids: &[u32], signal: Signal) -> bool {
    let receivers = pids
        .iter()
        .filter_map(|pid| Pid::from_raw(i32::try_from(*pid).ok()?))
        .filter(|pid| kill_process(*pid, signal).is_ok())
        .count();
    if signal == Signal::STOP {
        wait_until_suspended(pids);
    }
    receivers > 0
}

/// SIGSTOP takes effect only when the main thread leaves the kernel. While that waits for a lock or
/// a disk, the other threads run on.
fn wait_until_suspended(pids: &[u32]) {
    let deadline = Instant::now() + SUSPEND_TIMEOUT;
    while pids.iter().any(|pid| is_running(*pid)) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns whether the process exists, and is neither suspended nor a zombie.
fn is_running(pid: u32) -> bool {
    let Ok(stat) = std::fs::read_to_string(format!("/proc/{pid}/stat")) else {
        return false;
    };
    stat.rsplit_once(") ")
        .is_some_and(|(_, fields)| !fields.starts_with(['T', 't', 'Z', 'X']))
}

/// Returns the last `count` lines of `text`.
pub fn last_lines(text: &str, count: usize) -> String {
    text.lines()
        .skip(text.lines().count().saturating_sub(count))
        .collect::<Vec<_>>()
        .join("\n")
}

fn memory_file() -> Result<File> {
    Ok(File::from(rustix::fs::memfd_create(
        "output",
        rustix::fs::MemfdFlags::CLOEXEC,
    )?))
}

fn text(file: &mut File) -> Result<String> {
    file.rewind()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn describe(command: &Command) -> String {
    let args: Vec<_> = command
        .get_args()
        .map(|a| a.to_string_lossy().into_owned())
        .collect();
    format!(
        "{} {}",
        command.get_program().to_string_lossy(),
        args.join(" ")
    )
}

/// Waits for `child` to exit, without reaping it.
pub(crate) fn exited(stop: &StopSignal, child: &Child, limit: Duration) -> Result<bool> {
    stop.wait_fd(pidfd(child.id())?.as_fd(), limit)
}

pub(crate) fn pidfd(pid: u32) -> Result<OwnedFd> {
    let pid = i32::try_from(pid)
        .ok()
        .and_then(Pid::from_raw)
        .context("invalid process ID")?;
    Ok(pidfd_open(pid, PidfdFlags::empty())?)
}

pub(crate) fn kill_and_reap(child: &mut Child) {
    // Both calls fail only if the child has already exited.
    let _ = child.kill();
    let _ = child.wait();
}

/// A background program on a machine. Killed when dropped.
#[derive(Debug)]
pub struct LabProcess {
    // The nsenter process, which waits for the actual program.
    outer: Child,
    inner: OwnedFd,
    inner_pid: u32,
    stop: StopSignal,
    log: PathBuf,
}

impl LabProcess {
    /// Starts `command`, which enters a process namespace and forks there once, as nsenter does.
    pub(crate) fn start(stop: &StopSignal, mut command: Command, log: &Path) -> Result<LabProcess> {
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("cannot open the log {}", log.display()))?;
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .process_group(0);
        let mut outer = command
            .spawn()
            .with_context(|| format!("cannot start {}", describe(&command)))?;
        match inside(stop, &mut outer) {
            Ok((inner_pid, inner)) => Ok(LabProcess {
                outer,
                inner,
                inner_pid,
                stop: stop.clone(),
                log: log.to_owned(),
            }),
            Err(error) => {
                kill_and_reap(&mut outer);
                Err(error).with_context(|| {
                    format!(
                        "{} did not start, see {}",
                        describe(&command),
                        log.display()
                    )
                })
            }
        }
    }

    /// Process id as the host sees it.
    pub fn pid(&self) -> u32 {
        self.inner_pid
    }

    /// Returns the path of the program's log.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Sends a signal to the process.
    ///
    /// # Errors
    /// The process has already exited.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        pidfd_send_signal(&self.inner, signal).context("the process has already exited")?;
        if signal == Signal::STOP {
            wait_until_suspended(&[self.inner_pid]);
        }
        if signal == Signal::CONT {
            // nsenter stops itself when its child stops, so it must be resumed too.
            if let Ok(outer) = pidfd(self.outer.id()) {
                pidfd_send_signal(outer, signal)?;
            }
        }
        Ok(())
    }

    /// Waits up to `limit` for the process to exit. Returns `None` if it is still running.
    ///
    /// # Errors
    /// Interrupted, or the wait fails.
    pub fn wait(&mut self, limit: Duration) -> Result<Option<ExitStatus>> {
        if exited(&self.stop, &self.outer, limit)? {
            Ok(Some(self.outer.wait()?))
        } else {
            Ok(None)
        }
    }

    /// Returns whether the process is still running.
    pub fn running(&self) -> bool {
        !matches!(
            self.stop.wait_fd(self.inner.as_fd(), Duration::ZERO),
            Ok(true)
        )
    }
}

impl Drop for LabProcess {
    fn drop(&mut self) {
        let _ = pidfd_send_signal(&self.inner, Signal::KILL);
        kill_and_reap(&mut self.outer);
    }
}

/// The process that `outer` forked into the namespace.
fn inside(stop: &StopSignal, outer: &mut Child) -> Result<(u32, OwnedFd)> {
    let list = format!("/proc/{0}/task/{0}/children", outer.id());
    let found = stop.until(Duration::from_secs(10), || {
        if let Some(status) = outer.try_wait()? {
            bail!("the process exited immediately: {status}");
        }
        let children = std::fs::read_to_string(&list).unwrap_or_default();
        Ok(children
            .split_whitespace()
            .next()
            .and_then(|pid| pid.parse().ok()))
    })?;
    let pid: u32 = found.context("the process did not enter its namespaces within 10 s")?;
    // The parent has not reaped the child, so its PID cannot have been reused.
    Ok((pid, pidfd(pid)?))
}
