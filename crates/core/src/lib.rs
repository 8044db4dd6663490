//! The decision logic of Systole: membership, failure detection, quorum, and the placement of
//! resource groups.
//!
//! [`Cluster`] is a pure state machine that takes an [`Input`](systole_types::Input) and produces
//! [`Output`](systole_types::Output)s. It uses no clock, IO, threads or randomness, so the same
//! inputs at the same times give the same outputs on every host.
//!
//! | module | contents |
//! | --- | --- |
//! | [`cluster`] | the entry point, and the order in which the rules run |
//! | `node` | this node: links, outgoing heartbeats, operator commands, maintenance |
//! | [`peer`] | the other nodes: replay protection, failure detection, fencing |
//! | `group` | resource groups: states, placement, and the safety check before a start |
//! | [`quorum`] | votes, the lease, and the logic of the witness daemon |
//! | [`replica`] | write grants and the roles of replicas |
//! | `legacy` | the resource protocol of Linux-HA Heartbeat |
//! | [`status_tracker`] | status data that no decision depends on |
//! | [`record`] | the entries of a recording |
#![forbid(unsafe_code)]

pub(crate) mod clock;
pub mod cluster;
mod group;
mod legacy;
mod node;
pub mod peer;
pub mod quorum;
pub mod record;
pub mod replica;
mod small_map;
pub mod status_tracker;

pub use cluster::Cluster;
pub use quorum::witness::WitnessVoter;
