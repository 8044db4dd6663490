//! Integration tests for the configuration parsers. They form one executable, so that it is linked
//! only once.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod arbitrary_input;
mod authkeys;
mod bounds;
// The fuzz targets share these sample hosts.
mod client_routes;
#[path = "../common/mod.rs"]
mod common;
mod directives;
mod fence;
mod fixing;
mod haresources;
mod names;
mod node_checks;
mod reload;
mod repeated;
mod replicas;
mod tokens;
mod tutorial;
mod volumes;
mod warnings;
