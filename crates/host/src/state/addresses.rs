//! The file `addresses`: what the host names of ha.cf last resolved to.
//! See hands/src/checks/host_names.rs for the writer.

use super::{DiskDirectory, FileContent, StateStore, WriterProcess, grants};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::Path;

const FILE: &str = "addresses";

/// The addresses by host name.
pub type HostAddresses = BTreeMap<String, Vec<IpAddr>>;

fn store(state_dir: &Path) -> StateStore<DiskDirectory> {
    StateStore::new(DiskDirectory::new(state_dir), WriterProcess::Hands)
}

/// Reads the addresses. A missing or damaged file counts as empty.
pub fn read(state_dir: &Path) -> HostAddresses {
    match store(state_dir).read(FILE) {
        FileContent::Bytes(bytes) => grants::parse(&bytes).unwrap_or_default(),
        FileContent::Absent | FileContent::Unreadable(_) => HostAddresses::new(),
    }
}

/// Replaces the stored addresses.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write(state_dir: &Path, all: &HostAddresses) -> io::Result<()> {
    store(state_dir).replace(FILE, grants::text(all).as_bytes())
}
