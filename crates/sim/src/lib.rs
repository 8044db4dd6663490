//! A deterministic simulator of whole clusters, in one thread and in virtual time.
//!
//! The real core, encoder and decoder run through their public interfaces. This crate supplies the world around them
//! (nodes, links, agents and faults), and an oracle that checks invariants after every event. It runs random seeds, the
//! scenarios, `systole rehearse` and `systole plan`.
#![forbid(unsafe_code)]

mod acting;
pub mod agents;
mod asking;
pub mod brain;
mod carrying;
pub mod chronicle;
pub mod clock;
mod ending;
pub mod fault;
pub mod figure;
mod hosts;
pub mod hunt;
mod jobs;
pub mod kept;
mod leaders;
pub mod misfortune;
pub mod network;
pub mod node;
pub mod old_peer;
pub mod oracle;
mod outside;
mod parcel;
mod passing;
pub mod plan;
mod pulse;
mod queue;
pub mod random;
mod reader;
mod refused;
pub mod rehearse;
pub mod run;
pub mod scenario;
pub mod scope;
pub mod script;
mod serial;
mod services;
pub mod shrink;
pub mod tape;
pub mod totals;
pub mod world;

pub use fault::{InjectedCounts, SimFaultKind};
pub use misfortune::generate_script;
pub use oracle::{Invariant, InvariantViolation};
pub use plan::ClusterPlan;
pub use run::{RunReport, play, run, run_data, run_harmless, run_host_probe, run_interruption, run_ready};
pub use script::SimScript;
