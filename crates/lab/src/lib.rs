//! Runs several machines in Linux namespaces on one host, for tests, benchmarks and `systole demo`. The lab treats
//! Systole as a black box: it controls power and cables, and observes addresses and HTTP responses.
#![forbid(unsafe_code)]

mod client;
mod demo;
mod direct;
mod download;
mod holders;
mod instrument;
mod lab;
mod member;
mod minio;
mod namespace;
mod netlink;
mod node;
mod nullmodem;
mod original;
mod pair;
mod prober;
mod process;
mod scratch;
mod skip;
pub mod status;
mod stop;
mod stranger;
mod switch;
mod timeline;
mod turn;

pub use client::LabClient;
pub use demo::{DemoOptions, demo};
pub use direct::{DirectCable, DirectEnd};
pub use download::Download;
pub use holders::AddressMonitor;
pub use instrument::raise_thread_priority;
pub use lab::Lab;
pub use member::DaemonNode;
pub use minio::{Minio, require_conda};
pub use node::{LabNode, LabProcessInfo, MachineSpec};
pub use nullmodem::{NullModem, SerialEnd};
pub use original::{LegacyHeartbeat, unpack};
pub use pair::{ADDRESS, CLIENT, LabPair, Logs, NAMES, NODE_ADDRESSES, PairOptions, PairSide};
pub use prober::HttpProber;
pub use process::{LabOutput, LabProcess, last_lines, signal};
pub use skip::{require_program, skip};
pub use status::StatusJson;
pub use stop::{Interrupted, StopSignal};
pub use stranger::{CapturedDatagram, PacketCapture, RogueHost};
pub use timeline::{RequestResult, ResponseGap, ResponseTimeline};
pub use turn::TestPermit;
