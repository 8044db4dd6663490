//! The types that cross the boundary of the core: inputs, outputs, jobs and recordings.

pub(crate) mod cause;
pub(crate) mod command;
pub(crate) mod decision;
pub mod input;
pub mod job;
pub(crate) mod network;
pub mod output;
pub mod record;
pub(crate) mod signals;
