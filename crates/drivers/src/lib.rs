//! Acts on the outside world for the hands process: runs and monitors services, manages service addresses, and operates fence devices, replicas and witness stores.
#![forbid(unsafe_code)]

pub mod agent;
pub mod curl;
pub mod executor;
pub mod fence;
mod follow;
pub mod lines;
mod monitor;
pub mod native;
pub mod network;
pub mod peer_messages;
pub mod replica;
pub mod requests;
mod services;
pub mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tick;
pub mod witness_store;
pub mod work;
