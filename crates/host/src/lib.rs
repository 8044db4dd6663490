//! Access to the local machine, shared by the daemon and the commands.
//!
//! - [`paths`] and [`config_files`] locate and load the configuration.
//! - [`state`] stores what must survive a restart or a power failure.
//! - [`links`] sends and receives heartbeats over UDP and serial links.
//! - [`machine`] inspects processes, sockets, interfaces and installed services.
//! - [`rate_limit`] limits repeated messages, and [`timer`] has the timeouts that tests can
//!   shorten.
#![forbid(unsafe_code)]

pub mod config_files;
pub mod links;
pub mod machine;
pub mod paths;
#[cfg(not(test))]
mod print;
pub mod rate_limit;
pub mod redact;
pub mod state;
pub mod timer;
