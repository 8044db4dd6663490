//! The decision logic of Systole: membership, failure detection, quorum, and the placement of resource groups.
//!
//! [`Cluster`] is a pure state machine that takes an [`Input`](systole_types::Input) and produces [`Output`](systole_types::Output)s. It uses no clock, IO, threads
//! or randomness, so the same inputs at the same times give the same outputs on every host.
#![forbid(unsafe_code)]

pub(crate) mod clock;
pub mod cluster;
mod group;
mod legacy;
mod node;
pub mod observer;
pub mod peer;
pub mod quorum;
pub mod record;
pub mod replica;
mod small_map;

pub use cluster::Cluster;
pub use node::NodeIdentity;
pub use quorum::witness::WitnessVoter;
