//! Errors that prevent a switchover from keeping client connections open.

use crate::network::error::{AddressProbeError, NetworkError};
use crate::process::{CallError, ExitFailure};
use std::io;
use systole_types::NodeName;

/// The reason why open connections cannot be kept. The switchover itself goes ahead.
#[derive(Debug, thiserror::Error)]
pub enum HandoverError {
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Probe(#[from] AddressProbeError),
    #[error("{0} is not keeping its open connections alive; see the log on {0}")]
    PeerNotDraining(NodeName),
    #[error("cannot add the local route that keeps connections open during a switchover: {0}")]
    LocalRoute(NetworkError),
    #[error("cannot list the TCP connections in /proc: {0}")]
    ListConnections(io::Error),
    #[error("nft does not support the interface name {0}")]
    InterfaceName(String),
    #[error("the program nft is missing (install the package nftables)")]
    NftMissing,
    #[error(transparent)]
    NftCheck(#[from] systole_io::process::ProcessError),
    #[error(transparent)]
    NftCall(#[from] CallError),
    #[error(transparent)]
    NftFailed(#[from] ExitFailure),
    #[error(
        "the kernel rejects the nftables rules that keep connections open during a switchover: {output}"
    )]
    RulesRejected { output: String },
    #[error(
        "only root can test whether connections stay open during a switchover; run `sudo systole check`"
    )]
    NeedsRoot,
}
