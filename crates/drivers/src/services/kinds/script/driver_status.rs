//! The `status` of a replica script with protocol 2. A driver that gives no answer says nothing
//! about its service, so the last known role counts.

use super::{STATUS_UNKNOWN, StatusConvention, status_output};
use crate::process::capture::OutputCapture;
use crate::process::{CallError, FinishedProcess, describe_exit};
use crate::services::agent::AgentStatus;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use systole_replication::script::ReportLine;

/// The result of one call of `status`.
#[derive(Debug, PartialEq, Eq)]
pub enum DriverAnswer {
    Primary,
    Stopped,
    /// The service hangs, or cannot be queried.
    ServiceFailed(String),
    /// The script ran, but printed neither answer.
    Unclear(String),
    /// The driver is missing, cannot be loaded, has crashed, or cannot look at the service.
    CannotRun(String),
}

impl DriverAnswer {
    /// Interprets a call of `status`.
    pub fn of(call: &Result<FinishedProcess, CallError>) -> DriverAnswer {
        let finished = match call {
            Ok(finished) => finished,
            Err(error @ CallError::Deadline { .. }) => {
                return DriverAnswer::ServiceFailed(format!("the status check failed: {error}"));
            }
            Err(error) => {
                return DriverAnswer::CannotRun(format!("its driver cannot run: {error}"));
            }
        };

        let text = finished.output.text();
        let output = explanation(&text);
        let exit = describe_exit(finished.status);
        match (
            finished.status.code(),
            status_output::runs(&text, StatusConvention::Replica),
        ) {
            (Some(STATUS_UNKNOWN), _) => {
                DriverAnswer::ServiceFailed(format!("status is unknown{output}"))
            }
            (Some(0..=3), Some(true)) => DriverAnswer::Primary,
            (Some(0..=3), _) if status_output::says_stopped(&text) => DriverAnswer::Stopped,
            (Some(0..=3), _) => DriverAnswer::Unclear(format!(
                "its driver printed neither `running` nor `stopped` ({exit}){output}"
            )),
            _ => DriverAnswer::CannotRun(format!("its driver cannot run ({exit}){output}")),
        }
    }
}

/// Returns for how long the service has been unable to commit, if `status` has said that.
pub(super) fn stall(finished: &FinishedProcess) -> Option<Duration> {
    finished.output.text().lines().find_map(stall_in_line)
}

fn stall_in_line(line: &str) -> Option<Duration> {
    match ReportLine::parse(line)? {
        ReportLine::Stalled(seconds) => Some(Duration::from_secs(seconds)),
        _ => None,
    }
}

/// Returns the part of the output that is meant for people, as the end of a message.
fn explanation(text: &str) -> String {
    let mut rest = OutputCapture::default();
    for line in text.split_inclusive('\n') {
        if stall_in_line(line).is_none() {
            rest.push(line.as_bytes());
        }
    }
    rest.error_suffix()
}

/// Whether a replica may be the primary. A file in the run directory carries that over a restart of
/// the daemon, but not over a reboot, which leaves no primary.
#[derive(Debug)]
pub struct KnownRole {
    may_be_primary: AtomicBool,
    file: Option<PathBuf>,
}

impl KnownRole {
    /// Reads what an earlier daemon has left in `file`.
    pub fn restore(file: Option<PathBuf>) -> KnownRole {
        let may_be_primary = file
            .as_ref()
            .is_some_and(|file| file.try_exists().unwrap_or(true));
        KnownRole {
            may_be_primary: may_be_primary.into(),
            file,
        }
    }

    /// Records the role.
    pub fn set(&self, may_be_primary: bool) {
        if self.may_be_primary.swap(may_be_primary, Relaxed) != may_be_primary
            && let Some(file) = &self.file
        {
            // An empty file needs no space. If even that fails, the role is still known until the
            // daemon ends.
            let _ = if may_be_primary {
                std::fs::write(file, "")
            } else {
                std::fs::remove_file(file)
            };
        }
    }

    /// Learns from an answer, and returns the state of the service.
    pub fn interpret(&self, answer: DriverAnswer) -> AgentStatus {
        match answer {
            DriverAnswer::Primary => {
                self.set(true);
                AgentStatus::Running
            }
            DriverAnswer::Stopped => {
                self.set(false);
                AgentStatus::Stopped
            }
            DriverAnswer::ServiceFailed(why) => AgentStatus::Unknown(why),
            DriverAnswer::Unclear(why) | DriverAnswer::CannotRun(why)
                if self.may_be_primary.load(Relaxed) =>
            {
                AgentStatus::Degraded(why)
            }
            DriverAnswer::Unclear(_) => AgentStatus::Inconclusive,
            DriverAnswer::CannotRun(why) => AgentStatus::Absent(why),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    fn finished(code: i32, text: &str) -> FinishedProcess {
        let mut output = OutputCapture::default();
        output.push(text.as_bytes());
        FinishedProcess {
            status: ExitStatus::from_raw(code << 8),
            output,
            leftover: None,
        }
    }

    fn answer(code: i32, text: &str) -> DriverAnswer {
        DriverAnswer::of(&Ok(finished(code, text)))
    }

    #[test]
    fn length_of_a_stall_is_read_and_left_out_of_the_message() {
        let text = "stalled: 14\nthe disk hangs\n";
        assert_eq!(stall(&finished(4, text)), Some(Duration::from_secs(14)));
        assert_eq!(answer(4, text), answer(4, "the disk hangs\n"));
        assert_eq!(stall(&finished(4, "stalled: for ever\n")), None);
    }

    #[test]
    fn primary_counts_as_running_until_its_driver_says_stopped_even_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let state = |code, text| {
            KnownRole::restore(Some(directory.path().join("role"))).interpret(answer(code, text))
        };

        assert_eq!(state(0, "running"), AgentStatus::Running);
        for (code, text) in [
            (0, ""),
            (1, "Host is down"),
            (2, "Syntax error"),
            (3, ""),
            (101, "stopped"),
            (127, ""),
        ] {
            assert!(
                matches!(state(code, text), AgentStatus::Degraded(_)),
                "{code} {text}"
            );
        }
        assert!(matches!(state(4, "no answer"), AgentStatus::Unknown(_)));

        assert_eq!(state(3, "db is stopped."), AgentStatus::Stopped);
        assert!(matches!(state(127, "not found"), AgentStatus::Absent(_)));
    }
}
