//! `systole-replica DATABASE [INSTANCE] VERB`: the database drivers behind the replica scripts in
//! `resource.d`.
//!
//! The daemon decides which node may be primary and when it may commit without its replica. A
//! driver carries that out and reports what the database really does. Any action (`VERB`) may be
//! killed and repeated. Only `postgresql/` and `mariadb/` know a particular database.
#![forbid(unsafe_code)]

mod account;
mod clock;
mod command;
mod error;
mod files;
mod identity;
mod mariadb;
mod mirror;
mod mounts;
mod names;
mod postgresql;
mod protocol;
mod random;
mod reserved;
mod store;
mod switchover;
mod tls;
mod unit;
mod verification;
mod volume;
mod wait;

use std::process::ExitCode;

/// The parsers of external input, for the fuzz targets.
pub mod parsers {
    pub use crate::mariadb::binlog::{LogScan, MAGIC};
    pub use crate::mariadb::gtid::GtidState;
    pub use crate::mirror::wire;
    pub use crate::postgresql::conf::{assignment, quote};
    pub use crate::postgresql::page::compare as compare_pages;
    pub use crate::postgresql::wal::Lsn;
    pub use crate::volume::{CopyDescription, DeviceStatus, Manifest};
}

/// Runs the action that the command line names.
pub fn run() -> ExitCode {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let arguments: Vec<String> = std::env::args_os()
        .skip(1)
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["mariadb", verb] => mariadb::run(verb),
        ["mariadb", ..] => {
            protocol::fail("usage: mariadb-replica VERB. It takes no argument in haresources.")
        }
        ["postgresql", verb] => postgresql::run(None, verb),
        ["postgresql", cluster, verb] => postgresql::run(Some(cluster), verb),
        ["mirror", ref directories @ .., verb] => mirror::run(directories, verb),
        ["volume", name, verb] => volume::run(name, verb),
        [mirror::SNAPSHOT, target] => mirror::snapshot(target),
        [command @ (mirror::SERVE | mirror::PAIR)] => mirror::serve(command),
        _ => protocol::fail("usage: postgresql-replica [VERSION/CLUSTER] VERB"),
    }
}
