//! The file `fences`: the last result of `systole fence test` for each device.

use super::{DiskDirectory, FileContent, StateStore, WriterProcess, grants};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use systole_types::readiness::FenceTestResult;

/// The file name.
pub const FENCES: &str = "fences";

/// The results by the fingerprint of the device.
pub type FenceTestResults = BTreeMap<String, FenceTestResult>;

fn store(state_dir: &Path) -> StateStore<DiskDirectory> {
    StateStore::new(DiskDirectory::new(state_dir), WriterProcess::Command)
}

/// `None` if the file cannot be read or is damaged, so that a reader can keep what it knew.
pub fn read(state_dir: &Path) -> Option<FenceTestResults> {
    match store(state_dir).read(FENCES) {
        FileContent::Absent => Some(FenceTestResults::new()),
        FileContent::Bytes(bytes) => grants::parse(&bytes),
        FileContent::Unreadable(_) => None,
    }
}

/// Replaces the result of one device, and forgets its refusal.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn record(state_dir: &Path, fingerprint: String, result: FenceTestResult) -> io::Result<()> {
    let mut all = read(state_dir).unwrap_or_default();
    all.remove(&refusal_key(&fingerprint));
    all.insert(fingerprint, result);
    store(state_dir).replace(FENCES, grants::text(&all).as_bytes())
}

/// Why that device did not switch when the daemon last needed it.
pub fn refusal(all: &FenceTestResults, fingerprint: &str) -> Option<String> {
    if let FenceTestResult::Failed(why) = all.get(&refusal_key(fingerprint))? { Some(why.clone()) } else { None }
}

/// Records a refusal, or its end. It is kept apart from a failed test, because the daemon goes on trying such a device.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn record_refusal(state_dir: &Path, fingerprint: &str, why: Option<String>) -> io::Result<()> {
    let mut all = read(state_dir).unwrap_or_default();
    all.insert(refusal_key(fingerprint), why.map_or(FenceTestResult::Never, FenceTestResult::Failed));
    StateStore::new(DiskDirectory::new(state_dir), WriterProcess::Hands).replace(FENCES, grants::text(&all).as_bytes())
}

fn refusal_key(fingerprint: &str) -> String {
    format!("{fingerprint} refusal")
}
