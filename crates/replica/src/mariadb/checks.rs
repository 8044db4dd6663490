//! Reports on the server.

pub mod audit;
pub mod backlog;
mod checksum;
mod definitions;
pub mod disk;
pub mod monitor;
mod sync;
pub mod variables;
pub mod verify;
pub mod version;
