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
/// How often the wait looks for a suspension. A SIGSTOP shows only when the process leaves the
/// kernel, which can be long after it was sent.
const SUSPENSION_CHECK: Duration = Duration::from_secs(1);

/// The outcome of a request to stop the daemon.
enum Ending {
    Exited,
    Suspended,
    TimedOut,
}

/// Runs `heartbeat -k`.
pub fn run(paths: &Paths) -> ExitCode {
    let Some(pid) = running::pid(&paths.run_dir) else {
        println!("INFO: Heartbeat already stopped.");
        return ExitCode::SUCCESS;
    };
    if let Some(manager) = ServiceManager::of(pid) {
        return start::delegate_to(manager, "stop");
    }
    match end(paths, pid) {
        Ok(Ending::Exited) => return ExitCode::SUCCESS,
        Ok(Ending::Suspended) => eprintln!(
            "heartbeat: process {pid} is suspended (SIGSTOP) and cannot be stopped. Run `kill -CONT {pid}` and \
             try again. If the peer has taken over, this node releases its groups when it resumes"
        ),
        Ok(Ending::TimedOut) => {
            let seconds = STOP_TIMEOUT.as_secs();
            eprintln!(
                "heartbeat: process {pid} is still running {seconds} s after SIGTERM; check its log"
            );
        }
        Err(error) => eprintln!("heartbeat: process {pid} cannot be stopped: {error}"),
    }
    ExitCode::from(1)
}

/// Sends SIGTERM and waits for the process to exit. A pidfd also reports the exit of an unreaped
/// process.
fn end(paths: &Paths, pid: u32) -> std::io::Result<Ending> {
    if running::is_stopped(pid) {
        return Ok(Ending::Suspended);
    }
    let process: OwnedFd = pidfd(pid)?;
    // The pid may have been reused before the pidfd was opened.
    if running::pid(&paths.run_dir) != Some(pid) {
        return Ok(Ending::Exited);
    }
    pidfd_send_signal(&process, Signal::TERM)?;

    let until = Instant::now() + STOP_TIMEOUT;
    while Instant::now() < until {
        let exit = PollFd::from_borrowed_fd(process.as_fd(), PollFlags::IN);
        if poll(&mut [exit], Some(SUSPENSION_CHECK))? > 0 {
            return Ok(Ending::Exited);
        }
        if running::is_stopped(pid) {
            return Ok(Ending::Suspended);
        }
    }
    Ok(Ending::TimedOut)
}
