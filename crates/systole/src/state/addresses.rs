//! The file `addresses`: what the host names of ha.cf last resolved to.
//! See hands/host_names.rs for the writer.

use super::{Directory, Found, Store, Writer, rights};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::Path;

const FILE: &str = "addresses";

/// The addresses by host name.
pub type HostAddresses = BTreeMap<String, Vec<IpAddr>>;

fn store(state_dir: &Path) -> Store<Directory> {
    Store::new(Directory::new(state_dir), Writer::Hands)
}

/// Reads the addresses. A missing or damaged file counts as empty.
pub fn read(state_dir: &Path) -> HostAddresses {
    match store(state_dir).read(FILE) {
        Found::Bytes(bytes) => rights::parse(&bytes).unwrap_or_default(),
        Found::Absent | Found::Unreadable(_) => HostAddresses::new(),
    }
}

/// Replaces the stored addresses.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write(state_dir: &Path, all: &HostAddresses) -> io::Result<()> {
    store(state_dir).replace(FILE, rights::text(all).as_bytes())
}
