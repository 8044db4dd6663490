//! The built-in Apache driver. It avoids the init script, which sleeps for a second in both start
//! and stop.
//!
//! Apache runs in the foreground, so its pid is known at once and every start-up error is a child
//! exit with a message. It outlives this process, and is found again by its pid file.

mod contract;
mod layout;

pub use layout::{CONFIGURATIONS, LayoutError};

use crate::process::{ProcessLock, async_fd};
use crate::services::agent::{ActionFailure, ActionOutput, AgentAction, AgentStatus};
use crate::task::poll_until;
use layout::ApacheLayout;
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Resource, Signal};
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use systole_host::machine::listening;
use systole_host::machine::processes::{ProcessStat, has_trusted_owner};
use systole_io::files;
use tokio::sync::Mutex;

/// The polling interval during a start. Debian's Apache is ready after about 20 ms.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The part of the stop timeout that is reserved for SIGKILL.
const FOR_KILL: Duration = Duration::from_secs(2);
/// The delay before retrying when monitoring cannot be set up.
const UNREADABLE: Duration = Duration::from_secs(1);
/// The limit on open files, the same as apache2ctl sets.
const OPEN_FILES: u64 = 8192;

/// One Apache instance.
#[derive(Debug)]
pub struct ApacheDriver {
    configuration: Option<String>,
    layout: Mutex<Option<Arc<ApacheLayout>>>,
    /// Whether SIGTERM was sent. Remaining processes are then about to exit, and do not count as
    /// running.
    stopping: AtomicBool,
}

impl From<LayoutError> for ActionFailure {
    fn from(error: LayoutError) -> ActionFailure {
        ActionFailure::from(error.to_string())
    }
}

impl ApacheDriver {
    /// The first argument, if any, is the configuration file.
    pub fn new(arguments: &[String]) -> ApacheDriver {
        let configuration = arguments.first().filter(|file| !file.is_empty()).cloned();
        ApacheDriver {
            configuration,
            layout: Mutex::new(None),
            stopping: AtomicBool::new(false),
        }
    }

    async fn layout(&self) -> Result<Arc<ApacheLayout>, LayoutError> {
        let mut known = self.layout.lock().await;
        if let Some(layout) = known.as_ref().filter(|layout| layout.is_current()) {
            return Ok(Arc::clone(layout));
        }
        let new = Arc::new(ApacheLayout::read(self.configuration.as_deref()).await?);
        Ok(Arc::clone(known.insert(new)))
    }

    /// Returns the current layout, or the cached one if the settings have become unreadable while
    /// Apache may be running.
    async fn last_layout(&self) -> Result<Arc<ApacheLayout>, LayoutError> {
        match self.layout().await {
            Err(why) => self.layout.lock().await.clone().ok_or(why),
            layout => layout,
        }
    }

    /// Waits until Apache's main process has exited, and returns a message that says so.
    pub async fn ended(&self) -> String {
        let mut known = None;
        loop {
            let Ok(layout) = self.layout().await else {
                // The settings may be being edited, which does not affect the running server.
                tokio::time::sleep(UNREADABLE).await;
                continue;
            };
            let Ok(found) = main_process(&layout) else {
                tokio::time::sleep(UNREADABLE).await;
                continue;
            };
            let Some(MainProcess { pid, handle }) = found else {
                return match known {
                    Some(pid) => format!("its main process {pid} has exited"),
                    None => "it is not running".to_owned(),
                };
            };
            known = Some(pid.as_raw_pid());
            match async_fd::register(handle) {
                // Check again after the exit, because an operator may have restarted Apache.
                Ok(handle) => drop(handle.readable().await),
                Err(_) => tokio::time::sleep(UNREADABLE).await,
            }
        }
    }

    /// Reports running if the process in the pid file, or the one on Apache's port, is a live
    /// Apache.
    pub async fn status(&self) -> AgentStatus {
        let layout = match self.last_layout().await {
            Ok(layout) => layout,
            Err(_) if !layout::is_installed() => return AgentStatus::Stopped,
            Err(error) => return AgentStatus::Unknown(error.to_string()),
        };

        match main_process(&layout) {
            Err(error) => AgentStatus::Unknown(error.to_string()),
            Ok(None) => AgentStatus::Stopped,
            Ok(Some(_)) if self.stopping.load(Ordering::Relaxed) => {
                AgentStatus::Partial("it is still shutting down".to_owned())
            }
            Ok(Some(_)) => AgentStatus::Running,
        }
    }

    /// Starts Apache and waits until it accepts connections.
    ///
    /// # Errors
    /// Fails if Apache exits, or does not listen in time and is killed.
    pub async fn start(
        &self,
        within: Duration,
        process_lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        let layout = self.layout().await?;
        if is_running(&layout) {
            if !self.stopping.load(Ordering::Relaxed) {
                return Ok(ActionOutput::default());
            }
            self.stop(within).await?;
        }
        kill_orphaned_workers(&layout);
        // If old workers survive, the start fails with "address in use".
        poll_until(FOR_KILL, POLL_INTERVAL, || {
            orphaned_workers(&layout).is_empty()
        })
        .await;
        let running = layout
            .call(within)?
            .run_until(process_lock, move |pid| is_ready(layout, pid))
            .await;
        running
            .map(|()| ActionOutput::default())
            .map_err(|why| ActionFailure::of(AgentAction::Start, &why))
    }

    /// Sends SIGTERM to the main process, which stops its workers, and then SIGKILL to any that
    /// remain.
    ///
    /// # Errors
    /// Fails if a process survives SIGKILL.
    pub async fn stop(&self, within: Duration) -> Result<ActionOutput, ActionFailure> {
        let layout = self.last_layout().await?;
        // If the process cannot be looked up, the status after the stop reports that.
        if let Ok(Some(MainProcess { pid, handle })) = main_process(&layout) {
            self.stopping.store(true, Ordering::Relaxed);
            let _ = rustix::process::pidfd_send_signal(&handle, Signal::TERM);
            // A process paused by SIGSTOP handles SIGTERM only after SIGCONT.
            let _ = rustix::process::kill_process_group(pid, Signal::CONT);
            let timeout = within.saturating_sub(FOR_KILL).max(within / 2);
            if !ended(handle, timeout).await {
                let _ = rustix::process::kill_process_group(pid, Signal::KILL);
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
        }
        kill_orphaned_workers(&layout);
        if !poll_until(FOR_KILL, POLL_INTERVAL, || {
            !is_running(&layout) && orphaned_workers(&layout).is_empty()
        })
        .await
        {
            return Err(format!(
                "stop failed: processes of {} are still running after SIGKILL",
                layout.program.display()
            )
            .into());
        }
        self.stopping.store(false, Ordering::Relaxed);
        // Remove the pid file, which is left behind after SIGKILL. After SIGTERM Apache removes the
        // file itself.
        let _ = std::fs::remove_file(&layout.pid_file);
        Ok(ActionOutput::default())
    }
}

/// The number in the pid file, which may belong to another process by now.
fn written_pid(layout: &ApacheLayout) -> std::io::Result<Option<Pid>> {
    let text = files::read_text(&layout.pid_file).map_err(std::io::Error::other)?;
    let number = text.and_then(|text| text.trim().parse().ok());
    Ok(number.filter(|pid| *pid > 0).and_then(Pid::from_raw))
}

/// Whether the process runs `program`, even if a package upgrade has deleted the file.
fn is_apache(pid: i32, program: &Path) -> bool {
    let Ok(exe) = std::fs::read_link(format!("/proc/{pid}/exe")) else {
        return false;
    };
    let exe = exe.to_string_lossy();
    Path::new(exe.strip_suffix(" (deleted)").unwrap_or(&exe)) == program
}

/// Whether the process can be the main process. Any user can run Apache's program, also on its port
/// if that is above 1023, so the owner counts too.
fn is_privileged_apache(pid: i32, program: &Path) -> bool {
    is_apache(pid, program) && has_trusted_owner(pid)
}

/// Whether the process is exiting. It loses its executable before its sockets, so it may still hold
/// the port.
fn is_dying(pid: i32) -> bool {
    let gone = |error: std::io::Error| error.kind() == ErrorKind::NotFound;
    std::fs::read_link(format!("/proc/{pid}/exe")).is_err_and(gone)
}

struct MainProcess {
    pid: Pid,
    handle: OwnedFd,
}

/// Returns the main process. The pidfd is opened before the executable is checked, so that a reused
/// pid is never signalled.
fn main_process(layout: &ApacheLayout) -> std::io::Result<Option<MainProcess>> {
    let by_file = written_pid(layout).and_then(|pid| open_if_apache(pid, layout));
    if let Ok(Some(_)) = by_file {
        return by_file;
    }

    match open_if_apache(by_port(layout), layout)? {
        None => by_file,
        found => Ok(found),
    }
}

fn open_if_apache(pid: Option<Pid>, layout: &ApacheLayout) -> std::io::Result<Option<MainProcess>> {
    let Some(pid) = pid else {
        return Ok(None);
    };
    let handle = match rustix::process::pidfd_open(pid, PidfdFlags::empty()) {
        Ok(handle) => handle,
        // The number is unused, or belongs to a thread.
        Err(Errno::SRCH | Errno::INVAL | Errno::NOENT) => return Ok(None),
        Err(error) => return Err(error.into()),
    };

    let is_main = is_privileged_apache(pid.as_raw_pid(), &layout.program);
    Ok(is_main.then_some(MainProcess { pid, handle }))
}

/// Returns whether the main process is known to run.
fn is_running(layout: &ApacheLayout) -> bool {
    matches!(main_process(layout), Ok(Some(_)))
}

/// Finds an Apache on our port that was started with a different pid file. Only process group
/// leaders count, because the workers of a killed Apache hold the port too.
fn by_port(layout: &ApacheLayout) -> Option<Pid> {
    let at = layout.listen().filter(|at| listening::is_taken(*at))?;
    let sockets = listening::sockets(at);
    let leads = |stat: &ProcessStat| {
        stat.group == stat.pid && is_privileged_apache(stat.pid, &layout.program)
    };
    let found = ProcessStat::all()
        .into_iter()
        .filter(leads)
        .find(|stat| listening::has(stat.pid, &sockets));
    found.and_then(|stat| Pid::from_raw(stat.pid))
}

/// Returns the Apache workers whose main process was killed. They keep serving, and their port
/// blocks a new start.
fn orphaned_workers(layout: &ApacheLayout) -> Vec<i32> {
    let Ok(Some(main)) = written_pid(layout) else {
        return Vec::new();
    };
    if rustix::process::test_kill_process_group(main).is_err() {
        return Vec::new();
    }
    let of_group = ProcessStat::all()
        .into_iter()
        .filter(|stat| stat.group == main.as_raw_pid());
    of_group
        .map(|stat| stat.pid)
        .filter(|pid| is_apache(*pid, &layout.program) || is_dying(*pid))
        .collect()
}

fn kill_orphaned_workers(layout: &ApacheLayout) {
    if !is_running(layout) {
        for pid in orphaned_workers(layout)
            .into_iter()
            .filter_map(Pid::from_raw)
        {
            let _ = rustix::process::kill_process(pid, Signal::KILL);
        }
    }
}

/// Waits for a process to exit. Returns false on timeout.
async fn ended(handle: OwnedFd, within: Duration) -> bool {
    let Ok(handle) = async_fd::register(handle) else {
        return false;
    };
    tokio::time::timeout(within, handle.readable())
        .await
        .is_ok_and(|ready| ready.is_ok())
}

/// Waits until Apache accepts connections. It writes its pid file after opening its sockets, so a
/// matching pid rules out another program on the port.
async fn is_ready(layout: Arc<ApacheLayout>, pid: i32) {
    allow_open_files(pid);
    let listen = layout.listen();
    loop {
        if matches!(written_pid(&layout), Ok(Some(written)) if written.as_raw_pid() == pid) {
            let Some(address) = listen else { return };
            // Keep waiting only on "connection refused". Any other error means that this node
            // cannot reach the address: loopback is down, or the address is added later.
            if !tokio::net::TcpStream::connect(address)
                .await
                .is_err_and(|e| e.kind() == ErrorKind::ConnectionRefused)
            {
                return;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn allow_open_files(pid: i32) {
    let old = rustix::process::getrlimit(Resource::Nofile);
    let wanted = old.maximum.map_or(OPEN_FILES, |most| most.min(OPEN_FILES));
    if old.current.is_some_and(|now| now < wanted) {
        let new = rustix::process::Rlimit {
            current: Some(wanted),
            maximum: old.maximum,
        };
        // If raising the limit on open files fails or comes too late, Apache merely supports fewer
        // connections.
        let _ = rustix::process::prlimit(Pid::from_raw(pid), Resource::Nofile, new);
    }
}

#[cfg(test)]
mod tests;
