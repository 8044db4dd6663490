//! Judges whether clients are served, and whether the standby would serve. It has no clock, lock or IO,
//! and starts and stops nothing.
//!
//! The hands process tells the [`Observer`] the time, the core's status, the peers' messages and the results
//! of probes. It asks what to probe next, and what to report and save.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `machine`, [`configure`], [`group`] | Hold the evidence, and adapt it to a configuration. |
//! | [`rounds`] | Schedules the service probe. |
//! | [`address`] | Judges the probes of one address. |
//! | [`inventory`] | Remembers what the active node uses, and how this node differs. |
//! | `served` | Remembers where each group has run. |
//! | [`checks`] | Confirms the results of a node's checks of itself. |
//! | [`report`], `notes` | Derive findings, outages and the line `Not verified:`. |
//! | [`saved`] | Defines the evidence that outlives the daemon. |
#![forbid(unsafe_code)]

pub mod address;
pub mod checks;
pub mod configure;
pub mod group;
pub mod incidents;
pub mod inventory;
mod machine;
mod notes;
pub mod report;
pub mod rounds;
pub mod saved;
mod served;
#[cfg(test)]
mod tests;

pub use machine::{Observer, ObserverSettings};
