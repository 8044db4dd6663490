//! Decides when a running service counts as failed. Each source of evidence has its own state
//! machine, which lives as long as the service is monitored. The first failure ends all of them.
//!
//! | evidence | judged by |
//! | --- | --- |
//! | the `status` action of a script or OCF agent | [`StatusMonitor`] |
//! | `check=`, and the default check of a web server | [`CheckMonitor`] |
//! | `needs=` and `prefers=`, which concern the node | [`NodeCheckMonitor`] |
//! | one slow or refused request to a web server | [`PendingRequest`] |
//! | a port that a move has closed | [`RefusedPort`] |
//! | the state of a systemd unit | [`UnitMonitor`] |
//! | a stop that somebody has requested | [`OutsideJobWait`], [`OutageCause`] |
//! | the containers of a Compose project | [`crate::containers`] |
//!
//! [`crate::groups::Supervisor::member_failed`] decides what follows from a failure.

mod check;
mod node_check;
mod outage;
mod request;
mod status;
mod unit;

#[cfg(test)]
mod tests;

pub use check::{CheckMonitor, CheckVerdict, FailedCheck};
pub use node_check::NodeCheckMonitor;
pub use outage::{OutageCause, OutsideJob, OutsideJobStep, OutsideJobWait};
pub use request::{PendingRequest, RefusedPort, ServerTraits, SilenceVerdict};
pub use status::{
    StatusDecision, StatusDisplay, StatusFault, StatusMonitor, StatusPolicy, StatusReading,
    StatusStep, StatusWarning,
};
pub use unit::{
    CrashRecord, ObservedTree, ObservedUnit, TransitionLimits, UnitActivity, UnitFault,
    UnitFaultKind, UnitMonitor,
};

use std::time::Duration;

/// The delay before the first check after a start, which shows whether the check suits the service,
/// and between checks that a starting or reloading service has failed.
pub const SHORT_PAUSE: Duration = Duration::from_secs(1);
/// A timeout that fires this late means that this node stalled, not that the service hangs.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);

/// Returns whether a timeout fired so late that this node, and not the service, is to blame.
pub fn has_stalled(elapsed: Duration, timeout: Duration) -> bool {
    elapsed > timeout + STALL_THRESHOLD
}
