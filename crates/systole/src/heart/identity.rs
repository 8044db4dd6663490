//! The identity of this node in this life, from the state directory (crate::state), the wall clock and chance. Read and written before heart becomes real-time.

use crate::machine::random;
use crate::state::{self, Directory, Store, Writer};
use std::io;
use std::path::Path;
use systole_core::{Identity, Uuid};
use systole_sys::wait;

/// Loads or makes the identity, one generation further, with what is known of the peers. The strings are warnings: what
/// could not be read or kept on disk.
///
/// # Errors
/// Only when there is no randomness for a new identity; damaged files are replaced, because a node that does not
/// start because a number is missing helps nobody.
pub fn load(dir: &Path) -> io::Result<(Identity, Vec<String>)> {
    load_at(dir, wait::wall_ms() / 1000)
}

fn load_at(dir: &Path, now_s: u64) -> io::Result<(Identity, Vec<String>)> {
    let store = Store::new(Directory::new(dir), Writer::Heart);
    let (identity, warnings) = state::load(&store, dir, now_s, fresh_uuid)?;
    // A node that cannot draw starts all the same; recordings may then fit to its life.
    let chance = random().map_or(0, u32::from_ne_bytes);
    Ok((Identity { chance, ..identity }, warnings))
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
