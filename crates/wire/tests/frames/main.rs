//! Tests with captured Heartbeat frames and with random ones, in one program to save link time.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod arbitrary;
mod captures;
mod properties;
