//! Loads this node's UUID and generation at startup. The disk is accessed before the process becomes real-time.

use std::io;
use std::path::Path;
use systole_core::NodeIdentity;
use systole_host::machine::random;
use systole_host::state::{self, DiskDirectory, StateStore, WriterProcess};
use systole_sys::wait;
use systole_types::Uuid;

/// Loads or creates the identity, increments the generation, and loads the peers' state. Also returns warnings about
/// files that could not be read or written.
///
/// # Errors
/// Fails only if there is no randomness for a new UUID. Damaged files are replaced, because they must not keep a node
/// from starting.
pub fn load(dir: &Path) -> io::Result<(NodeIdentity, Vec<String>)> {
    load_at(dir, wait::wall_ms() / 1000)
}

fn load_at(dir: &Path, now_s: u64) -> io::Result<(NodeIdentity, Vec<String>)> {
    let store = StateStore::new(DiskDirectory::new(dir), WriterProcess::Heart);
    let (identity, warnings) = state::load(&store, dir, now_s, fresh_uuid)?;
    // Start even without randomness, at the cost of weaker replay protection.
    let sequence_seed = random().map_or(0, u32::from_ne_bytes);
    Ok((NodeIdentity { sequence_seed, ..identity }, warnings))
}

fn fresh_uuid() -> io::Result<Uuid> {
    let mut fresh: [u8; 16] = random()?;
    // Version 4, variant 1 (RFC 9562, section 5.4).
    fresh[6] = (fresh[6] & 0x0f) | 0x40;
    fresh[8] = (fresh[8] & 0x3f) | 0x80;
    Ok(Uuid(fresh))
}

#[cfg(test)]
mod tests;
