//! Decisions of the hands process. Like the core, they use no clock, IO or randomness, so the
//! simulator can run them.
//!
//! - [`route`]: when to read, claim and verify a `route=`.
#![forbid(unsafe_code)]

pub mod route;
