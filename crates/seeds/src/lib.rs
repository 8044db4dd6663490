//! Searches for failures with the simulator. No installed program contains this crate.
//!
//! - [`generate`] derives a cluster and its faults from a seed, and [`run`] plays and judges them.
//! - [`kind`] lists the kinds of seeds, and [`regressions`] the seeds that once failed.
//! - [`hunt`] runs many seeds, and [`shrink`] minimises a failing one.
//! - [`scope`] searches small situations exhaustively.
//! - [`record`] writes recordings, and [`speed`] measures the simulator.
#![forbid(unsafe_code)]

pub mod generate;
pub mod hunt;
pub mod kind;
pub mod record;
pub mod regressions;
pub mod run;
pub mod scope;
pub mod shrink;
pub mod speed;
