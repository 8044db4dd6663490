//! Runs several machines in Linux namespaces on one host, for tests, benchmarks and `systole demo`.
//! The lab treats Systole as a black box: it controls power and cables, and observes addresses and
//! HTTP responses.
//!
//! Start with [`LabPair`], the usual two-node setup, or build another from a [`Lab`].
//!
//! - `lab`, `node`, `member`, `pair`, `client`: the machines and the software on them.
//! - `throwaway`: a machine that boots systemd.
//! - `network`: the switch and the cables.
//! - `measure`, `status`: outages, address ownership and the daemon's own status.
//! - `namespace`, `process`, `scratch`, `stop`: process control and cleanup.
//! - `legacy`, `minio`: third-party servers to test against.
//! - `built`, `permit`, `skip`: the programs under test, and the scheduling and skipping of tests.
#![forbid(unsafe_code)]

mod built;
mod client;
pub mod demo;
mod lab;
mod legacy;
mod measure;
mod member;
mod minio;
mod namespace;
mod network;
mod node;
mod pair;
mod permit;
mod process;
mod scratch;
pub mod skip;
pub mod status;
mod stop;
#[cfg(feature = "testing")]
pub mod throwaway;

pub use built::built_program;
pub use client::LabClient;
pub use demo::{DemoOptions, demo};
pub use lab::Lab;
pub use legacy::{LegacyHeartbeat, unpack};
pub use measure::addresses::AddressMonitor;
pub use measure::download::Download;
pub use measure::priority::raise_thread_priority;
pub use measure::prober::HttpProber;
pub use measure::timeline::{RequestResult, ResponseGap, ResponseTimeline};
pub use member::DaemonNode;
pub use minio::{Minio, require_conda};
pub use namespace::Namespace;
pub use network::direct::{DirectCable, DirectEnd};
pub use network::nullmodem::{NullModem, SerialEnd};
pub use network::rogue_host::{CapturedDatagram, PacketCapture, RogueHost};
pub use node::{LabNode, LabProcessInfo, MachineSpec};
pub use pair::{ADDRESS, CLIENT, LabPair, Logs, NAMES, NODE_ADDRESSES, PairOptions, PairSide};
pub use permit::TestPermit;
pub use process::{LabOutput, LabProcess, last_lines, signal};
pub use skip::{require_program, skip};
pub use status::StatusJson;
pub use stop::{Interrupted, StopSignal};
