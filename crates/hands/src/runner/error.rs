//! Errors of starting and stopping a member of a group. They become text in the job's outcome.

use std::net::IpAddr;
use systole_drivers::network::NetworkError;
use systole_drivers::services::agent::ActionFailure;

/// The reason why a member did not start.
#[derive(Debug, thiserror::Error)]
pub enum MemberStartError {
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Ipv6(#[from] Ipv6Unavailable),
    #[error(transparent)]
    Action(#[from] ActionFailure),
    #[error("start succeeded, but the service is not running and has no process left")]
    Exited,
}

/// The reason why a member may still be running after its stop.
#[derive(Debug, thiserror::Error)]
pub enum MemberStopError {
    #[error(transparent)]
    Action(#[from] ActionFailure),
    #[error("stop succeeded, but the service is still running")]
    StillRunning,
    #[error("stop succeeded, but the status check did not confirm it: {status}")]
    Unconfirmed { status: String },
}

/// The reason why the kernel rejects an IPv6 address.
#[derive(Debug, thiserror::Error)]
pub enum Ipv6Unavailable {
    #[error(
        "{ip} needs IPv6, which is off on {interface}; run `sysctl net/ipv6/conf/{interface}/disable_ipv6=0`"
    )]
    Disabled { ip: IpAddr, interface: String },
    #[error(
        "{ip} needs IPv6, which {interface} lacks. Check that its MTU is at least 1280, and that the kernel option \
         ipv6.disable is not set"
    )]
    Unsupported { ip: IpAddr, interface: String },
}
