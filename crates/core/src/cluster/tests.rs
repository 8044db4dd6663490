//! Tests that run several cores against each other in virtual time, over links that can be cut.
//!
//! They need crafted inputs, internal state or many seeds. See scenarios/ for behaviour that users can observe.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod cables;
mod chaos;
mod crashes;
mod deciding;
mod early;
mod failures;
mod follow;
mod guarded;
mod handlers;
mod leaving;
mod leftover;
mod maintenance;
mod numbering;
mod old;
mod operator;
mod outlook;
mod overtaken;
mod power;
mod quorum;
mod reach;
mod renamed;
mod restart;
mod rights;
mod services;
mod signs;
mod standing;
mod starting;
mod unstopped;
mod warm;
mod wire;
mod world;
