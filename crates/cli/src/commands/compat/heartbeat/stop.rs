//! Stops the daemon and waits for it to exit, even if nothing reaps it (as in a container without
//! an init process).

use super::start;
use rustix::process::{Signal, pidfd_send_signal};
use std::os::fd::{AsFd, OwnedFd};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::running;
use systole_host::paths::Paths;
use systole_sys::spawn::pidfd;
use systole_sys::wait::{PollFd, PollFlags, poll};

/// Each service may take a minute or more to stop, and they stop one after the other.
const STOP_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs `heartbeat -k`.
pub fn run(paths: &Paths) -> ExitCode {
    let Some(pid) = running::pid(&paths.run_dir) else {
        println!("INFO: Heartbeat already stopped.");
        return ExitCode::SUCCESS;
    };
    if let Some(manager) = ServiceManager::of(pid) {
        return start::delegate_to(manager, "stop");
    }
    if running::is_stopped(pid) {
        eprintln!(
            "heartbeat: process {pid} is suspended (SIGSTOP) and cannot be stopped. Run `kill -CONT {pid}` and \
             try again. If the peer has taken over, this node releases its groups when it resumes"
        );
        return ExitCode::from(1);
    }
    match end(paths, pid) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => {
            let seconds = STOP_TIMEOUT.as_secs();
            eprintln!(
                "heartbeat: process {pid} is still running {seconds} s after SIGTERM; check its log"
            );
            ExitCode::from(1)
        }
        Err(error) => {
            eprintln!("heartbeat: process {pid} cannot be stopped: {error}");
            ExitCode::from(1)
        }
    }
}

/// Sends SIGTERM and returns true if the process exits in time. A pidfd also reports the exit of an
/// unreaped process.
fn end(paths: &Paths, pid: u32) -> std::io::Result<bool> {
    let process: OwnedFd = pidfd(pid)?;
    // The pid may have been reused before the pidfd was opened.
    if running::pid(&paths.run_dir) != Some(pid) {
        return Ok(true);
    }
    pidfd_send_signal(&process, Signal::TERM)?;
    let until = Instant::now() + STOP_TIMEOUT;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let ended = poll(
            &mut [PollFd::from_borrowed_fd(process.as_fd(), PollFlags::IN)],
            Some(left),
        )? > 0;
        if ended || left.is_zero() {
            return Ok(ended);
        }
    }
}
