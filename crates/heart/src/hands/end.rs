//! Why the hands process ended. Its successor logs that, because the heart process writes no log.

use std::fmt;
use std::process::ExitStatus;

/// The reason why the hands process ended while the daemon kept running.
#[derive(Debug)]
pub enum EndCause {
    /// It exited, crashed or was killed by another program.
    Exited(ExitStatus),
    /// It did not answer a liveness check.
    Hung {
        seconds: u64,
        /// The kernel function in which its main thread slept, if it did.
        blocked_in: Option<String>,
    },
    NotReading,
    InvalidMessage,
}

impl EndCause {
    /// Describes a process that has not answered for `for_ns`, and is still alive.
    pub fn hung(pid: Option<u32>, for_ns: u64) -> EndCause {
        EndCause::Hung {
            seconds: for_ns / 1_000_000_000,
            blocked_in: pid.and_then(wait_channel),
        }
    }
}

/// Returns the kernel function in which a process sleeps. Unlike `stat` or `stack`, this file is
/// read without a lock that a blocked process could hold.
fn wait_channel(pid: u32) -> Option<String> {
    let function = std::fs::read_to_string(format!("/proc/{pid}/wchan")).ok()?;
    // The kernel reports 0 for a process that runs or waits for a processor.
    (!function.is_empty() && function != "0").then_some(function)
}

impl fmt::Display for EndCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const CHECK_LOAD: &str =
            "It has been restarted; if this recurs, check this node's load and disks.";

        write!(f, "The process that runs the resources ")?;
        match self {
            EndCause::Exited(status) => write!(f, "exited unexpectedly ({status})."),
            EndCause::Hung {
                seconds,
                blocked_in,
            } => {
                write!(
                    f,
                    "did not answer for {seconds} s and was killed. {CHECK_LOAD}"
                )?;
                match blocked_in {
                    Some(function) => {
                        write!(f, " It was waiting in the kernel function {function}.")
                    }
                    None => Ok(()),
                }
            }
            EndCause::NotReading => write!(
                f,
                "stopped reading its messages and was killed. {CHECK_LOAD}"
            ),
            EndCause::InvalidMessage => write!(
                f,
                "sent an invalid message and was killed. Please report this bug."
            ),
        }
    }
}
