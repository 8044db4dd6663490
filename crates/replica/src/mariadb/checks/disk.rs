//! Measures for how long the server's own disk has kept it from committing.
//!
//! The probe syncs InnoDB's log, as a commit does. Unlike a commit it waits neither for the replica
//! nor for a backup's lock, and adds nothing to the binary log. A probe that hangs stays in the
//! process list, where later actions read its age.

use crate::mariadb::error::{Error, Result};
use crate::mariadb::instance::{MariaInstance, RuntimeFlag};
use crate::mariadb::peer;
use crate::mariadb::session::{HEALTH_CHECK_TIMEOUT, MariaSession, literal};
use crate::{files, wait};
use std::time::Duration;

const PROBE: &str = "FLUSH LOCAL ENGINE LOGS";
const REPLY_WAIT: Duration = Duration::from_millis(200);
/// Longer than the freeze of a snapshot, and the pauses of a busy disk.
const HUNG_SECONDS: u64 = 12;
/// The time within which the daemon stops a failed group, and tries it again in place.
const RESTART: Duration = Duration::from_secs(300);

/// Returns the seconds for which a probe has been running, if one is.
fn probe_age(session: &mut MariaSession) -> Result<Option<u64>> {
    let probes = session.rows(&format!(
        "SELECT GREATEST(time, 0) AS age FROM information_schema.processlist WHERE info = {} ORDER BY time",
        literal(PROBE)
    ))?;
    probes.last().map(|probe| probe.get("age")).transpose()
}

/// Returns the age of a probe that hangs.
pub fn hung_seconds(session: &mut MariaSession) -> Result<Option<u64>> {
    Ok(probe_age(session)?.filter(|age| *age >= HUNG_SECONDS))
}

/// Whether a failover would help. Storage that the nodes share hangs on both.
pub fn works_on_replica(instance: &MariaInstance, primary: &mut MariaSession) -> Result<bool> {
    // The primary's hang may be what has ended the connection.
    let Some(host) = peer::replica_host(primary, instance.identity()?)? else {
        return Ok(true);
    };

    // An idle replica has nothing to sync in InnoDB's log.
    let synced = MariaSession::by_tcp(instance, &host, HEALTH_CHECK_TIMEOUT)
        .and_then(|mut replica| replica.execute("FLUSH LOCAL RELAY LOGS"));
    Ok(!matches!(synced, Err(Error::Silent)))
}

/// Starts a probe unless one is running.
pub fn probe(mut session: MariaSession) -> Result<()> {
    if probe_age(&mut session)?.is_some() {
        return Ok(());
    }
    wait::bounded(REPLY_WAIT, move || session.execute(PROBE)).unwrap_or(Ok(()))
}

/// Fails once after a hang. A restart in place would hang too, and keep the replica from taking
/// over.
pub fn refuse_restart() -> Result<()> {
    let has_just_hung = files::is_newer_than(&RuntimeFlag::DiskHung.path(), RESTART);
    RuntimeFlag::DiskHung.set(false)?;
    if has_just_hung {
        return Err(Error::DiskHung);
    }
    Ok(())
}
