//! Reports on the server, and changes nothing in it.

pub mod audit;
pub mod monitor;
mod sync;
pub mod version;
