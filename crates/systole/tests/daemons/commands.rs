//! Commands and their documentation.

mod demo;
mod diff;
pub(crate) mod documents;
mod first_use;
mod heartbeat_tools;
mod import;
mod interrupted;
mod saved_files;
pub(crate) mod terminal;
mod why;
