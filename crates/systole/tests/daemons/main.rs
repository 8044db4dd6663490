//! End-to-end tests with real daemons on lab machines. They form one program, so that it is linked
//! once and the tests run in parallel. See pair.rs for the common fixture.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod chaos;
mod commands;
/// Benchmarks have no test harness, so this module's tests run here.
#[path = "../../benches/failover/comparison.rs"]
#[allow(dead_code)]
mod comparison;
mod failover;
mod fence;
mod hostile;
mod install;
mod interop;
mod json;
mod lifecycle;
mod monitoring;
mod network;
mod pair;
mod postgresql;
mod readiness;
mod resources;
mod rights;
mod routes;
mod site;
mod support;
mod upgrade;
mod witness;
