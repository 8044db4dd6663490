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

pub use client::Client;
pub use demo::{DemoOptions, demo};
pub use direct::{DirectCable, DirectEnd};
pub use download::Download;
pub use holders::Holders;
pub use instrument::goes_first;
pub use lab::Lab;
pub use member::Member;
pub use minio::{Minio, require_conda};
pub use node::{Machine, Node, Seen};
pub use nullmodem::{NullModem, SerialEnd};
pub use original::{Original, unpack};
pub use pair::{ADDRESS, CARDS, CLIENT, Logs, NAMES, Pair, Side, Wiring};
pub use prober::Prober;
pub use process::{Finished, Process, last_lines, signal};
pub use skip::{require_program, skip};
pub use status::Status;
pub use stop::{Interrupted, Stop};
pub use stranger::{Datagram, Ear, Stranger};
pub use timeline::{Answer, Gap, Timeline};
pub use turn::Turn;
