//! Access to the local machine: paths, configuration files, the state directory, interfaces and heartbeat links.
#![forbid(unsafe_code)]

pub mod config_files;
pub mod links;
pub mod machine;
pub mod paths;
#[cfg(not(test))]
mod print;
pub mod rate_limit;
pub mod state;
pub mod timer;
