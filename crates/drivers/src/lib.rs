//! Acts on the outside world for the hands process. The drivers carry out single requests, and report
//! the results. Each module uses only those in the rows below its own.
//!
//! | Modules | Purpose |
//! | --- | --- |
//! | [`probe`] | Examine services, as a client or as their standby. |
//! | [`services`], [`client_route`] | Start, stop and watch services and replicas; read, claim and verify a `route=`. |
//! | [`network`], [`fence`], [`witness_store`] | Manage service addresses; operate fence devices; access a witness store. |
//! | [`http`] | Make requests. |
//! | [`process`] | Run programs. |
//! | [`reports`], [`requests`] | Send messages to the main loop, and to the heart process. |
//! | [`lines`], [`task`], [`tick`] | Helpers for streams and async tasks. |
//! | `testing` | Test fixtures, behind the feature of that name. |
#![forbid(unsafe_code)]

pub mod client_route;
pub mod fence;
pub mod http;
pub mod lines;
pub mod network;
pub mod probe;
pub mod process;
pub mod reports;
pub mod requests;
pub mod services;
pub mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tick;
pub mod witness_store;
