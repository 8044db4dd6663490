//! Decisions of the hands process. Like the core, they use no clock, IO or randomness, so the
//! simulator can run them.
//!
//! - [`containers`]: when to restart the containers of a Compose project.
//! - [`groups`]: which resources to start and stop for a job, after a failure and after an edit.
//! - [`maintenance`]: whether a node may act on a group by itself.
//! - [`route`]: when to read, claim and verify a `route=`.
#![forbid(unsafe_code)]

pub mod containers;
pub mod groups;
pub mod maintenance;
pub mod route;
