//! The file `fences`: the last result of `systole fence test` for each device.
//! Not here: the test (ctl/fence.rs), what follows from it (hands/fence/keeper.rs).

use super::{Directory, Found, Store, Writer, rights};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use systole_core::readiness::SwitchTest;

pub const FENCES: &str = "fences";

/// The results by the fingerprint of the device.
pub type SwitchTests = BTreeMap<String, SwitchTest>;

fn store(state_dir: &Path) -> Store<Directory> {
    Store::new(Directory::new(state_dir), Writer::Command)
}

/// `None` if the file cannot be read or is damaged, so that a reader can keep what it knew.
pub fn read(state_dir: &Path) -> Option<SwitchTests> {
    match store(state_dir).read(FENCES) {
        Found::Absent => Some(SwitchTests::new()),
        Found::Bytes(bytes) => rights::parse(&bytes),
        Found::Unreadable(_) => None,
    }
}

/// Replaces the result of one device.
///
/// # Errors
/// Of the file system.
pub fn record(state_dir: &Path, fingerprint: String, result: SwitchTest) -> io::Result<()> {
    let mut all = read(state_dir).unwrap_or_default();
    all.insert(fingerprint, result);
    store(state_dir).replace(FENCES, rights::text(&all).as_bytes())
}
