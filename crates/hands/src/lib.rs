//! The hands process: runs the resources, writes the logs and serves the control socket, at normal
//! priority.
//!
//! The real-time heart process makes the decisions and starts this process for all work that may
//! block. They exchange JSON lines over a socket, called the bridge. The resource drivers are in
//! `systole_drivers`.
//!
//! | modules | job |
//! | --- | --- |
//! | `lifecycle`, `lock`, `wiring` | start, serve and exit; wait for the previous process; create and connect the components |
//! | `inbox`, `outbox` | dispatch all input, including a reload; write to the bridge |
//! | `runner`, `peer_messages` | carry out the supervisor's actions, and monitor services; talk to the peers' hands processes |
//! | `control`, `web_unit`, `kept` | serve the commands; run the status page, and inform it during a restart |
//! | `switchover`, `routes` | carry out the steps of a move; keep each `route=` at its active node |
//! | `shared_observer`, `observe`, `checks` | hold the observer; carry out its checks; report other problems to it |
//! | `events`, `log`,  `notify`, `hooks` | report what happens |
//! | `persist` | write the state files |
#![forbid(unsafe_code)]

// Print macros that survive a closed pipe. Tests keep the standard ones, whose output the harness
// captures.
#[cfg(not(test))]
#[macro_use]
extern crate systole_host;

pub mod checks;
pub mod control;
pub mod events;

pub mod hooks;
mod inbox;

mod kept;
mod lifecycle;
mod lock;
pub mod log;
pub mod notify;
mod observe;
mod outbox;
pub mod peer_messages;
mod persist;
mod routes;
pub mod runner;
pub mod shared_observer;
mod switchover;
#[cfg(test)]
pub mod tests;
mod timeouts;
pub mod web_unit;
mod wiring;

pub use lifecycle::main;
