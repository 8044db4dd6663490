//! The errors of notification delivery. No variant contains the secret part of a webhook URL.

use std::process::ExitStatus;
use std::time::Duration;
use systole_drivers::process::describe_exit;

/// Why a notification was not delivered.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    #[error("no response within {} s", .0.as_secs())]
    Timeout(Duration),
    /// The mailer or the script could not be run, or the server could not be reached.
    #[error("{0}")]
    Transport(String),
    #[error(
        "the webhook returned HTTP {status} and has moved to {server}: update `#@ notify` in ha.cf"
    )]
    Moved { status: u16, server: String },
    #[error("the webhook returned HTTP {status} ({reason})")]
    Rejected { status: u16, reason: String },
    #[error("the webhook returned HTTP {0}")]
    HttpStatus(u16),
    #[error("the script is not run: {0}")]
    ScriptRefused(String),
    #[error("the script failed with {}{output}", describe_exit(*status))]
    ScriptFailed { status: ExitStatus, output: String },
}

impl DeliveryError {
    pub(super) fn transport(error: impl std::fmt::Display) -> DeliveryError {
        DeliveryError::Transport(format!("{error:#}"))
    }
}
