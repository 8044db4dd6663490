//! Acts on the outside world for the hands process. The core decides; these drivers carry out its
//! requests and report the results.
//!
//! | Modules | Purpose |
//! | --- | --- |
//! | [`executor`], [`work`] | Start, stop and inspect resource groups, and report to the main loop. |
//! | [`kinds`] | Start, stop, observe and check each kind of resource, behind one contract. |
//! | [`agent`] | Apply the settings that all kinds share, and run programs. |
//! | `monitor`, `services`, `follow` | Check the health of services, publish their state, and run leader checks. |
//! | [`ports`], [`web`] | Find the ports of services, and make a client's request to web servers. |
//! | [`inventory`] | List what running services use, and look for the same on a standby. |
//! | [`network`] | Manage service addresses, ARP probes and connection draining. |
//! | [`client_route`] | Read, claim and verify a `route=`. |
//! | [`fence`] | Operate and poll fence devices. |
//! | [`replica`] | Run replica scripts. |
//! | [`witness_store`] | Access a witness in a directory, an S3 bucket or etcd. |
//! | [`requests`], [`peer_messages`] | Exchange messages with the heart process and with peers. |
//! | [`http`], [`lines`], [`task`], [`tick`] | Shared helpers for HTTP, streams and async tasks. |
//! | `testing` | Test fixtures, behind the feature of that name. |
#![forbid(unsafe_code)]

pub mod client_route;
pub mod executor;
pub mod fence;
pub mod group_checks;
pub mod http;
pub mod lines;
mod monitor;
pub mod network;
pub mod peer_messages;
pub mod probe;
pub mod process;
pub mod requests;
pub mod services;
pub mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tick;
pub mod witness_store;
pub mod work;
