//! The identity and the position of this node as an in-sync primary, remembered until it follows the peer or reboots.
//!
//! The daemon restarts a failed primary in place. If somebody has put a backup or a snapshot there meanwhile, only this shows it.
//! After a reboot the daemon compares the positions of both nodes instead.

use crate::account::as_root;
use crate::files;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::control::ControlFile;
use crate::postgresql::error::{Error, Result};
use crate::postgresql::wal::{Lsn, Wal};

const FILE: &str = "reached";
const IDENTITY: &str = "identity";

/// Returns the recorded WAL position, if there is one.
pub fn read(cluster: &PgCluster) -> Option<Lsn> {
    Lsn::parse(&files::read_text(cluster.runtime_file(FILE)).ok()?)
}

/// Records the database's identity, and `flushed` if it is beyond the recorded position. Ignores errors.
pub fn raise(cluster: &PgCluster, flushed: Lsn) {
    if !cluster.runtime_file(IDENTITY).exists()
        && let Ok(control) = ControlFile::read(cluster)
    {
        let _ = as_root(|| files::write(&cluster.runtime_file(IDENTITY), control.identity, 0o644));
    }
    if read(cluster) < Some(flushed) {
        // An older value is still true, so a full /run is no reason to fail a health check.
        let _ = as_root(|| files::write(&cluster.runtime_file(FILE), flushed.to_string(), 0o644));
    }
}

/// Forgets the position and the database that it belongs to.
pub fn clear(cluster: &PgCluster) -> Result<()> {
    Ok(as_root(|| [FILE, IDENTITY].iter().try_for_each(|name| files::remove(&cluster.runtime_file(name))))?)
}

/// Fails if the data directory holds another database, as after `initdb`.
pub fn verify_identity(cluster: &PgCluster) -> Result<()> {
    let Ok(known) = files::read_text(cluster.runtime_file(IDENTITY)) else { return Ok(()) };
    if ControlFile::read(cluster).is_ok_and(|control| control.identity != known) {
        Err(Error::OtherDatabase)
    } else {
        Ok(())
    }
}

/// Fails if the local WAL ends before a whole record that this node had flushed.
pub fn verify(cluster: &PgCluster, wal: &Wal, end: Lsn) -> Result<()> {
    match read(cluster) {
        Some(reached) if !wal.is_partial_record(end, reached) => Err(Error::WentBack { end, reached }),
        _ => Ok(()),
    }
}
