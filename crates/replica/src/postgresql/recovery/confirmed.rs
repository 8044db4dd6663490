//! Remembers how much of the primary's WAL its replica has confirmed.
//!
//! A replica that is restored from a snapshot can be promoted while this node is off. The commits that it has
//! lost then look like those that were waiting for it, and only this record keeps a rewind from discarding them.

use crate::account::as_root;
use crate::error::SystemError;
use crate::files;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::error::Result;
use crate::postgresql::observation::ReplicationObservation;
use crate::postgresql::session::{QUERY_TIMEOUT, SqlSession};
use crate::postgresql::wal::Lsn;
use std::path::PathBuf;

/// The action that updates the record. It runs in the background, because a slow disk must not delay
/// the report of a lost replica.
pub const JOB: &str = "record-confirmed";

fn path(cluster: &PgCluster) -> PathBuf {
    cluster.data.sibling("confirmed")
}

fn read(cluster: &PgCluster) -> Result<Option<Lsn>> {
    Ok(files::read_value(&path(cluster), Lsn::parse)?)
}

/// Takes the job's lock. Returns `None` if a job is running.
fn try_lock(cluster: &PgCluster) -> Result<Option<std::fs::File>> {
    match as_root(|| files::lock(&cluster.runtime_file("confirmed.lock"))) {
        Err(SystemError::Locked) => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// Starts the job if the record is out of date or damaged.
pub fn refresh(cluster: &PgCluster, observation: &ReplicationObservation) -> Result<()> {
    let Some(confirmed) = observation.confirmed_by_replica() else {
        return Ok(());
    };
    let is_running = try_lock(cluster)?.is_none();
    if is_running || read(cluster).is_ok_and(|known| known == Some(confirmed)) {
        return Ok(());
    }
    cluster.start_job(JOB)
}

/// Records the position that the replica has flushed.
pub fn record(cluster: &PgCluster) -> Result<()> {
    let Some(_lock) = try_lock(cluster)? else {
        return Ok(());
    };
    let observation = ReplicationObservation::take(&SqlSession::local(cluster, QUERY_TIMEOUT)?)?;
    if let Some(confirmed) = observation.confirmed_by_replica() {
        files::write(&path(cluster), confirmed.to_string(), 0o600)?;
    }
    Ok(())
}

/// Whether the peer once had WAL beyond `common`, where its WAL forks from the local one. A record that
/// cannot be read may have said so.
pub fn has_peer_gone_back(cluster: &PgCluster, common: Lsn) -> bool {
    !read(cluster).is_ok_and(|confirmed| confirmed <= Some(common))
}

/// Deletes the record, when the WAL that it describes is replaced or no longer replicated.
pub fn forget(cluster: &PgCluster) -> Result<()> {
    Ok(files::remove(&path(cluster))?)
}
