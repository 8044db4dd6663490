//! End-to-end tests with real daemons on lab machines. They form one program, so that it is linked once and the tests
//! run in parallel. See pair.rs for the common fixture.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod asked;
mod browser;
mod cables;
mod chaos;
mod cluster;
/// Benchmarks have no test harness, so this module's tests run here.
#[path = "../../benches/failover/comparison.rs"]
#[allow(dead_code)]
mod comparison;
mod continuity;
mod debian;
mod demo;
mod detection;
mod diff;
mod disks;
mod documents;
mod fence;
mod first_use;
mod follow;
mod halfway;
mod host_names;
mod hostile;
mod http;
mod install;
mod interop;
mod json;
mod media;
mod moves;
mod names;
mod night;
mod old_curl;
mod order;
mod pair;
mod peers;
mod pictures;
mod postgresql;
mod provider;
mod pulse;
mod reach;
mod readiness;
mod reconcile;
mod recording;
mod reload;
mod replica;
mod restart;
mod rivals;
mod sealed;
mod services;
mod shared;
mod signs;
mod stalls;
mod starting;
mod state;
mod switch;
mod terminal;
mod told;
mod unit;
mod upgrade;
mod warm;
mod web;
mod why;
mod wire;
mod witness;
