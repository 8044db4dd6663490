//! Integration tests for the configuration parsers. They form one executable, so that it is linked only once.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod anything;
mod authkeys;
mod bounds;
// The fuzz targets share these sample hosts.
#[path = "../common/mod.rs"]
mod common;
mod copies;
mod directives;
mod fence;
mod haresources;
mod mending;
mod names;
mod tokens;
mod tutorial;
mod warnings;
