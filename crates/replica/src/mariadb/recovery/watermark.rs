//! The last transaction that both nodes were seen to have. It exposes restored data and deleted
//! logs until a reboot, after which the daemon compares the nodes.

use crate::files;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::gtid::{GtidState, SEQUENCE_JUMP};
use crate::mariadb::instance::runtime_file;
use crate::mariadb::session::MariaSession;
use std::path::Path;

const FILE: &str = "watermark";

/// Returns the recorded sequence number, or 0 if there is no record.
pub fn read() -> Result<u64> {
    read_from(&runtime_file(FILE))
}

fn read_from(path: &Path) -> Result<u64> {
    Ok(files::read_value(path, |text| text.parse().ok())?.unwrap_or(0))
}

/// Records a sequence number. If `/run` is full, the older one stays valid.
pub fn raise(sequence: u64) {
    // This also replaces a damaged record.
    if !read().is_ok_and(|had| had >= sequence) {
        let _ = files::write(&runtime_file(FILE), sequence.to_string(), 0o600);
    }
}

/// Fails if data that end at `has` lack a recorded transaction.
pub fn verify(has: u64) -> Result<()> {
    let had = read()?;
    if has >= had {
        Ok(())
    } else {
        Err(Error::LostCommits {
            has,
            had,
            watermark: runtime_file(FILE),
        })
    }
}

/// After `RESET MASTER`, a primary reuses sequence numbers, and its replica could resume at the
/// wrong transaction. This lets a standalone primary jump far ahead, so that the replica misses its
/// position and takes a full copy.
pub fn skip_used_numbers(session: &mut MariaSession, identity: u32) -> Result<()> {
    // `fit` reports an unreadable record. It must not keep the primary from committing.
    let Ok(had) = read() else {
        return Ok(());
    };
    if session
        .value::<GtidState>("@@gtid_binlog_state")?
        .sequence(identity)
        < had
    {
        session.execute(&format!(
            "SET gtid_seq_no = {}",
            had.saturating_add(SEQUENCE_JUMP)
        ))?;
        // Any logged statement would do.
        session.execute("FLUSH PRIVILEGES")?;
    }
    Ok(())
}

/// Forgets the record.
pub fn clear() -> Result<()> {
    Ok(files::remove(&runtime_file(FILE))?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_missing_watermark_is_zero() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE);
        assert_eq!(read_from(&path).unwrap(), 0);
        files::write(&path, "12", 0o600).unwrap();
        assert_eq!(read_from(&path).unwrap(), 12);

        files::write(&path, "", 0o600).unwrap();
        assert!(read_from(&path).is_err());
        assert!(read_from(directory.path()).is_err());
    }
}
