//! Measures for how long the server's own disk has kept it from committing.
//!
//! The probe is a commit that waits neither for the replica nor for a table's lock. It starts only
//! while another process is writing, so an idle server adds nothing to its WAL archive. A
//! probe that hangs stays in `pg_stat_activity`, where later actions read its age.

use crate::account::as_root;
use crate::files;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::error::{Error, Result};
use crate::postgresql::peer;
use crate::postgresql::session::SqlSession;
use std::time::Duration;

const PROBE: &str = "SET application_name = 'systole disk probe'; SET synchronous_commit = local;
    SELECT pg_logical_emit_message(true, 'systole', '')";
const PROBES: &str =
    "pg_stat_activity WHERE application_name = 'systole disk probe' AND usename = session_user";
/// A temporary slot is one of the few things that a replica can be made to sync. It ends with its session.
const REPLICA_PROBE: &str =
    "SELECT pg_create_physical_replication_slot('systole_disk_probe', false, true)";
const REPLICA_PROBES: &str =
    "SELECT FROM pg_stat_activity WHERE usename = session_user AND state = 'active'
    AND query LIKE 'SELECT pg_create_physical%' AND query_start < now() - interval '2 s'";
const REPLY_WAIT: Duration = Duration::from_millis(200);
/// Longer than the freeze of a snapshot, and the pauses of a busy disk.
const HUNG_SECONDS: u64 = 15;
/// The runtime file whose time records when the primary failed because of its disk.
const HUNG: &str = "disk-hung";
/// The time within which the daemon stops a failed group, and tries it again in place.
const RESTART: Duration = Duration::from_secs(300);

/// Returns the age of a probe that hangs.
pub fn hung_seconds(session: &SqlSession) -> Result<Option<u64>> {
    session.value(&format!(
        "SELECT max(extract(epoch FROM now() - backend_start))::bigint FROM {PROBES} AND state = 'active'
         AND wait_event_type IS DISTINCT FROM 'Lock' AND backend_start < now() - interval '{HUNG_SECONDS} s'"
    ))
}

/// Starts a probe if the server is writing, unless one is running.
pub fn probe(mut session: SqlSession) -> Result<()> {
    // The creation of a file has no wait event.
    let is_due: bool = session.value(&format!(
        "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'IO' AND wait_event !~ 'Read|Prefetch'
             OR state = 'active' AND backend_xid IS NOT NULL AND wait_event IS NULL) AND NOT EXISTS (SELECT FROM {PROBES})"
    ))?;
    if !is_due {
        return Ok(());
    }

    // psql needs time to start and to log in.
    if !session.is_fallback() {
        session.timeout = REPLY_WAIT;
    }
    match session.execute(PROBE) {
        Err(Error::Silent(_)) => Ok(()),
        result => result,
    }
}

/// Whether the replica cannot write either.
pub fn hangs_on_replica(cluster: &PgCluster, host: &str) -> bool {
    let probed = peer::connect(cluster, host).and_then(|replica| {
        // Further probes would use up the replica's connections.
        if replica.value(&format!("EXISTS ({REPLICA_PROBES})"))? {
            return Ok(true);
        }
        replica.execute(REPLICA_PROBE).map(|()| false)
    });
    matches!(probed, Ok(true) | Err(Error::Silent(_)))
}

/// Makes the next [`refuse_restart`] fail.
pub fn record_hang(cluster: &PgCluster) -> Result<()> {
    cluster.stamp(HUNG)
}

/// Forgets a hang, because the disk works again.
pub fn forget_hang(cluster: &PgCluster) -> Result<()> {
    Ok(as_root(|| files::remove(&cluster.runtime_file(HUNG)))?)
}

/// Whether the primary has just failed because of its disk.
pub fn has_just_hung(cluster: &PgCluster) -> bool {
    files::is_newer_than(&cluster.runtime_file(HUNG), RESTART)
}

/// Fails once after a hang. A restart in place would hang too, and keep the replica from taking
/// over.
pub fn refuse_restart(cluster: &PgCluster) -> Result<()> {
    if !has_just_hung(cluster) {
        return Ok(());
    }
    forget_hang(cluster)?;
    Err(Error::DiskHung)
}
