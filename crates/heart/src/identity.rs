//! Loads this node's UUID and generation at startup. The disk is accessed before the process
//! becomes real-time.

use std::io;
use std::path::Path;
use systole_host::machine::random;
use systole_host::state::{self, DiskDirectory, StateStore, WriterProcess};
use systole_sys::wait;
use systole_types::NodeIdentity;
use systole_types::Uuid;

/// Loads or creates the identity, increments the generation, and loads the peers' state. Also
/// returns warnings about files that could not be read or written.
///
/// # Errors
/// Fails only if there is no randomness for a new UUID. Damaged files are replaced, because they
/// must not keep a node from starting.
pub fn load(dir: &Path) -> io::Result<(NodeIdentity, Vec<String>)> {
    load_at(dir, wait::wall_ms() / 1000)
}

fn load_at(dir: &Path, now_s: u64) -> io::Result<(NodeIdentity, Vec<String>)> {
    let store = StateStore::new(DiskDirectory::new(dir), WriterProcess::Heart);
    let (identity, warnings) = state::load(&store, dir, now_s, fresh_uuid)?;
    // Start even without randomness, at the cost of weaker replay protection.
    let sequence_seed = random().map_or(0, u32::from_ne_bytes);
    Ok((
        NodeIdentity {
            sequence_seed,
            ..identity
        },
        warnings,
    ))
}

fn fresh_uuid() -> io::Result<Uuid> {
    let mut fresh: [u8; 16] = random()?;
    // Version 4, variant 1 (RFC 9562, section 5.4).
    fresh[6] = (fresh[6] & 0x0f) | 0x40;
    fresh[8] = (fresh[8] & 0x3f) | 0x80;
    Ok(Uuid(fresh))
}

#[cfg(test)]
mod tests {
    //! Tests of loading the node's UUID and generation, with a real directory and clock.
    #![allow(clippy::unwrap_used)]

    use super::{load, load_at};
    use systole_types::Generation;

    #[test]
    fn an_identity_is_made_once_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (first, warnings) = load(dir.path()).unwrap();
        let (second, _) = load(dir.path()).unwrap();
        assert!(warnings.is_empty(), "{warnings:?}");
        assert_eq!(first.uuid, second.uuid);
        assert!(second.generation > first.generation);
        assert_ne!(
            second.sequence_seed, first.sequence_seed,
            "drawn at each start; once in four thousand million they are equal"
        );
        assert_eq!(
            std::fs::read(dir.path().join("hb_uuid")).unwrap(),
            first.uuid.0
        );
    }

    #[test]
    fn heartbeats_own_files_are_enough_and_keep_their_form() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("hb_uuid"), b"sixteen of bytes").unwrap();
        std::fs::write(dir.path().join("hb_generation"), "     1795368773\n").unwrap();
        let (identity, warnings) = load_at(dir.path(), 0).unwrap();
        assert_eq!(
            (&identity.uuid.0, identity.generation),
            (b"sixteen of bytes", Generation(1_795_368_774))
        );
        assert!(warnings.is_empty(), "{warnings:?}");
        assert_eq!(
            std::fs::read(dir.path().join("hb_generation")).unwrap(),
            b"     1795368774\n"
        );
        // Legacy Heartbeat ran here for a while, so its generation file has a higher number than
        // ours.
        std::fs::write(dir.path().join("hb_generation"), "     1795368799\n").unwrap();
        assert_eq!(
            load_at(dir.path(), 0).unwrap().0.generation,
            Generation(1_795_368_800)
        );
    }

    #[test]
    fn a_directory_that_cannot_be_written_warns_and_goes_on() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("no-directory");
        std::fs::write(&file, b"").unwrap();
        let (_, warnings) = load(&file).unwrap();
        assert_eq!(warnings.len(), 1);
        assert!(
            warnings[0].starts_with("cannot write to ") && warnings[0].contains("Free disk space"),
            "{warnings:?}"
        );
    }
}
