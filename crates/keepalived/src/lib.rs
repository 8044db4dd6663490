//! Reads keepalived's configuration, and converts it to Systole's.
#![forbid(unsafe_code)]

mod addresses;
mod host;
pub mod syntax;

pub use addresses::{VirtualAddress, virtual_addresses};
pub use host::{Host, LocalHost};
pub use syntax::{Location, ReadError};
