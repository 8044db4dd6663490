//! Judges whether clients are served, and whether the standby would serve. It has no clock, lock or IO,
//! and starts and stops nothing. docs/develop/architecture.md lists its rules.
//!
//! The hands process tells the [`Observer`] the time, the core's status, the peers' messages and the results
//! of checks. It asks what to check next, and what to send, report and save.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `machine`, `state`, `configure`, [`group`] | Hold the evidence, and adapt it to a configuration. |
//! | [`schedule`], [`rounds`] | Schedule the periodic checks, and the service probe. |
//! | [`address`], `report` | Judge the probes of each address. |
//! | [`clients`] | Decides whether clients are served, where the state of the services would mislead. |
//! | [`inventory`], [`profiles`] | Remember what the active node uses, and how it answers. |
//! | [`route`], `arp` | Judge the network between the clients and the nodes. |
//! | [`moves`], `served` | Remember what worked before a move, and where each group has run. |
//! | [`checks`], [`findings`], `split_brain` | Confirm results, and keep the unresolved problems. |
//! | `facts` | Exchanges what the peers need to know. |
//! | `status`, `notes` | Complete the status, and derive the line `Not verified:`. |
//! | [`incidents`], [`unanswered`], `notifications` | Measure outages, and decide when to notify. |
//! | [`saved`] | Defines the evidence that outlives the daemon. |
#![forbid(unsafe_code)]

pub mod address;
mod arp;
pub mod checks;
pub mod clients;
mod configure;
mod facts;
pub mod findings;
pub mod firewall;
pub mod group;
pub mod incidents;
pub mod inventory;
mod machine;
pub mod moves;
mod notes;
mod notifications;
pub mod profiles;
mod report;
pub mod rounds;
pub mod route;
pub mod saved;
pub mod schedule;
mod served;
mod split_brain;
mod state;
mod status;
#[cfg(test)]
mod tests;
pub mod unanswered;

pub use machine::{DaemonOrigin, Observer, ObserverEvent, ObserverMessage, ObserverSettings};
