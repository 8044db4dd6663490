//! Tests that run several cores against each other in virtual time, over links that can be cut.
//!
//! They need crafted inputs, internal state or many seeds. See scenarios/ for behaviour that users
//! can observe.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod addresses;
mod blocked;
mod chaos;
mod decisions;
mod detection;
mod failures;
mod follow;
mod guarded;
mod handlers;
mod legacy;
mod lifecycle;
mod maintenance;
mod numbering;
mod operator;
mod overrides;
mod overtaken;
mod quorum;
mod reload;
mod replies;
mod services;
mod warm;
mod world;
