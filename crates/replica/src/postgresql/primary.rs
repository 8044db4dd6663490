//! The script actions for the primary: `start` (promote), `stop` (demote), `alone` (commit without
//! the replica) and `both` (wait for the replica again).

use super::checks::disk;
use super::cluster::PgCluster;
use super::control::ControlFile;
use super::error::{Error, Result};
use super::observation::ReplicationObservation;
use super::pace;
use super::process::{self, Postmaster, PostmasterPhase, RecoveryProgress};
use super::recovery::{replay, watermark};
use super::role::ServerRole;
use super::server::{self, ServerLog, StartMode};
use super::session::{HEALTH_CHECK_TIMEOUT, QUERY_TIMEOUT, SqlSession};
use super::settings::{self, STANDBY_NAMES, SYNCHRONOUS};
use crate::error::IoContext;
use crate::files;
use crate::store::DataMarker;
use crate::wait::Deadline;
use rustix::process::Signal;
use std::time::Duration;

/// The name of the driver action that runs a checkpoint in the background after a promotion.
pub const CHECKPOINT_JOB: &str = "checkpoint";
/// The time allowed for a clean shutdown, which avoids a rewind. It is short because clients wait
/// while the server waits for a checkpoint, the archive and a replica that may be gone.
const STOP_GRACE: Duration = Duration::from_millis(400);
/// The time allowed for the clean shutdown of a standby that must restart. After an immediate one,
/// PostgreSQL syncs every file of the cluster, which takes minutes on a slow disk.
const STANDBY_STOP_GRACE: Duration = Duration::from_secs(10);
const PROOF_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns whether the server is up and out of recovery, without a connection.
pub fn is_in_production(cluster: &PgCluster) -> Result<bool> {
    Ok(process::phase(cluster) == Some(PostmasterPhase::Ready)
        && ControlFile::read(cluster)?.in_production)
}

/// Returns whether the server has come up, as a standby or otherwise.
pub fn was_started(cluster: &PgCluster) -> bool {
    matches!(
        process::phase(cluster),
        Some(PostmasterPhase::Ready | PostmasterPhase::ClosedStandby)
    )
}

/// Makes this server the primary. Refuses incomplete data.
pub fn start(cluster: &PgCluster) -> Result<()> {
    disk::refuse_restart(cluster)?;
    if !cluster.has_complete_data()? {
        return Err(Error::NothingToPromote);
    }
    watermark::verify_identity(cluster)?;
    server::await_comparison_launch(cluster);
    replay::prepare(cluster)?;
    // Check readiness before reading the control file: after a crash of the primary, that file is
    // out of date until the server is ready.
    let is_ready = process::phase(cluster) == Some(PostmasterPhase::Ready);
    let control = ControlFile::read(cluster)?;
    if is_ready && control.in_production {
        files::touch(&cluster.standby_signal())?;
        let keep_mb = ServerRole::read(cluster).and_then(|role| role.keep_mb());
        ServerRole::Primary { keep_mb }
            .apply(cluster, &SqlSession::local(cluster, QUERY_TIMEOUT)?)?;
    } else if (!is_ready || server::is_open_for_comparison(cluster))
        && !control.lowered_limits(&cluster.configuration()).is_empty()
    {
        // Only a standby that accepts queries can report where its WAL ends.
        if let Ok((_, replica)) = replay::finish(cluster) {
            watermark::verify(cluster, &control.wal, replica.replayed)?;
        }
        server::shut_down(cluster, STANDBY_STOP_GRACE)?;
        promote_closed(cluster)?;
    } else {
        match promote_hot(cluster, &control) {
            // The server runs but accepts no SQL session from us, so promote it without one.
            // PostgreSQL itself refuses the promotion if its data are inconsistent.
            Err(error) if error.is_refusal() || matches!(error, Error::Starved(_)) => {
                promote_closed(cluster)?
            }
            result => result?,
        }
    }
    cluster.data.clear(&[
        DataMarker::Origin,
        DataMarker::Replica,
        DataMarker::RebuildRequested,
    ])?;
    // Forget the highest recorded WAL position: if the last record was incomplete, the new timeline
    // may begin before that position.
    watermark::clear(cluster)?;
    server::end_comparison(cluster)?;
    settings::complete(cluster)?;
    cluster
        .verification_log()
        .forget()
        .unwrap_or_else(crate::protocol::print);
    cluster.start_job(CHECKPOINT_JOB)
}

fn promote_hot(cluster: &PgCluster, control: &ControlFile) -> Result<()> {
    let (session, replica) = replay::finish(cluster)?;
    replay::verify(control, &replica)?;
    watermark::verify(cluster, &control.wal, replica.replayed)?;
    // The peer's rewind replays from the last common checkpoint, so keep the WAL since then in
    // addition to the configured amount.
    let configuration = cluster.configuration();
    let mut sizes = configuration
        .entries
        .iter()
        .filter(|entry| entry.name == "wal_keep_size");
    let configured = sizes
        .rfind(|entry| entry.location.file != cluster.role_file())
        .and_then(|entry| megabytes(&entry.value));
    let keep_mb = configured.map(|size| size + (replica.replayed.bytes_after(control.redo) >> 20));
    ServerRole::Primary { keep_mb }.apply(cluster, &session)?;
    promote(cluster, || session.value("NOT pg_is_in_recovery()"))
}

/// Parses a setting whose default unit is the megabyte.
fn megabytes(value: &str) -> Option<u64> {
    let number = value.trim_end_matches(char::is_alphabetic);
    let factor = match value.strip_prefix(number)? {
        "" | "MB" => 1,
        "GB" => 1 << 10,
        "TB" => 1 << 20,
        _ => return None,
    };
    Some(u64::from(number.trim().parse::<u32>().ok()?) * factor)
}

/// Restarts the server with `hot_standby` off, and promotes it without an SQL session. In that mode
/// no query or pause can delay WAL replay.
fn promote_closed(cluster: &PgCluster) -> Result<()> {
    server::shut_down(cluster, Duration::ZERO)?;
    ServerRole::Primary { keep_mb: None }.write(cluster)?;
    expect_at_start(cluster, SYNCHRONOUS)?;
    server::ensure_running(cluster, StartMode::ClosedStandby)?;
    promote(cluster, || is_in_production(cluster))
}

fn expect_at_start(cluster: &PgCluster, names: &str) -> Result<()> {
    if cluster.value_at_start(STANDBY_NAMES)? == names {
        Ok(())
    } else {
        Err(Error::NotApplied(STANDBY_NAMES))
    }
}

fn promote(cluster: &PgCluster, is_promoted: impl Fn() -> Result<bool>) -> Result<()> {
    let log = ServerLog::from_here(cluster);
    // Request the promotion as `pg_ctl promote` does: create the file `promote`, then signal the
    // postmaster.
    let request = cluster.data.join("promote");
    std::fs::File::create(&request).context("create", &request)?;
    let mut deadline = Deadline::new("the promotion", server::RECOVERY_STALL);
    loop {
        // Send SIGUSR1 on every pass: it also wakes PostgreSQL's startup process, which may have
        // gone to sleep before reading the primary's settings.
        Postmaster::find(cluster)
            .ok_or_else(|| log.start_failure())?
            .signal(Signal::USR1);
        if !cluster.standby_signal().exists() && is_promoted()? {
            return Ok(files::touch(&cluster.standby_signal())?);
        }
        if deadline.elapsed() > Duration::from_secs(1) {
            deadline.extend_on(
                &RecoveryProgress::observe(cluster)
                    .map(|recovery| recovery.segment)
                    .unwrap_or_default(),
            );
        }
        deadline.pause()?;
    }
}

/// Records the new timeline in the control file, where the peer's `pg_rewind` reads it.
pub fn checkpoint(cluster: &PgCluster) -> Result<()> {
    // Wait before the checkpoint, which would otherwise delay the step after a failover that lets
    // commits proceed without the replica.
    std::thread::sleep(Duration::from_secs(1));
    SqlSession::local(cluster, server::CLEAN_SHUTDOWN)?.execute("CHECKPOINT")
}

/// Demotes the primary. Does nothing to the user's original server if the daemon has not started it
/// since setup.
pub fn stop(cluster: &PgCluster) -> Result<()> {
    if is_origin(cluster) || !demote(cluster)? {
        return Ok(());
    }
    if let Some(unit) = cluster.unit()
        && !cluster.is_being_upgraded()
        && !disk::has_just_hung(cluster)
    {
        // Restart the server as a standby. systemd refuses this while another job is stopping the
        // unit.
        unit.reset();
        let _ = unit
            .systemctl("restart")
            .args(["--no-block", "--job-mode=fail"])
            .output();
    }
    Ok(())
}

/// Returns whether the server is still the user's original primary, on which the daemon has not run
/// `start` since setup.
pub fn is_origin(cluster: &PgCluster) -> bool {
    // An origin is exempt from `stop`, so a marker that cannot be read does not count.
    cluster.data.has(DataMarker::Origin).unwrap_or(false)
        && !ServerRole::read(cluster).is_some_and(|role| role.is_primary())
}

/// Returns false only for a server that is certainly in recovery, or would start in it.
pub fn may_be_primary(cluster: &PgCluster) -> bool {
    ServerRole::read(cluster).is_some_and(|role| role.is_primary())
        || cluster.has_complete_data().unwrap_or(true) && !cluster.standby_signal().exists()
        || is_in_production(cluster).unwrap_or(true)
}

/// Stops the server if it may be a primary. Returns whether it did so.
pub fn demote(cluster: &PgCluster) -> Result<bool> {
    if !may_be_primary(cluster) {
        return Ok(false);
    }
    // Even an immediate shutdown writes to the disk.
    if disk::has_just_hung(cluster) {
        process::kill(cluster, Duration::ZERO)?;
    } else if process::end(cluster, STOP_GRACE)? == process::Remains::StuckInKernel {
        disk::record_hang(cluster)?;
    }
    ServerRole::clear(cluster)?;
    match cluster.has_complete_data() {
        Ok(true) => files::touch(&cluster.standby_signal())?,
        Ok(false) => {}
        // The server is down, and a broken disk must not prevent the failover.
        Err(error) => crate::protocol::print(error),
    }
    Ok(true)
}

/// Fails unless this server is the primary. Completes a `start` that was interrupted after the
/// promotion, and returns the megabytes of WAL kept for the peer.
fn require_primary(cluster: &PgCluster) -> Result<Option<u64>> {
    watermark::verify_identity(cluster)?;
    if !is_in_production(cluster)? {
        return Err(Error::NotPrimary);
    }
    files::touch(&cluster.standby_signal())?;
    cluster
        .data
        .clear(&[DataMarker::Origin, DataMarker::Replica])?;
    Ok(ServerRole::read(cluster).and_then(|role| role.keep_mb()))
}

/// Lets commits complete without the replica.
pub fn alone(cluster: &PgCluster) -> Result<()> {
    let role = ServerRole::Standalone {
        keep_mb: require_primary(cluster)?,
    };
    // Clients' commits are blocked waiting for the replica, so write the new settings and request a
    // reload before running any query.
    role.write(cluster)?;
    match SqlSession::local(cluster, HEALTH_CHECK_TIMEOUT) {
        Ok(session) => role.apply(cluster, &session)?,
        Err(error) if error.is_refusal() => {
            settings::disable_conflicts(cluster)?;
            process::reload(cluster);
            expect_at_start(cluster, "")?
        }
        Err(error) => return Err(error),
    }

    // The write grant protects these commits too, so a full disk is no reason to fail.
    cluster
        .data
        .set(DataMarker::Standalone)
        .unwrap_or_else(crate::protocol::print);
    Ok(())
}

/// Returns whether the replica was seen in sync, and no configuration change since could have let a
/// commit bypass it. Used instead of an observation while the server refuses our sessions.
pub fn has_stayed_synchronous(cluster: &PgCluster) -> bool {
    let Some(ServerRole::Synchronous { since }) = ServerRole::read(cluster) else {
        return false;
    };
    watermark::read(cluster).is_ok_and(|reached| reached >= Some(since))
        && cluster.configuration().get(STANDBY_NAMES) == Some(SYNCHRONOUS)
        && is_in_production(cluster).unwrap_or(false)
}

/// Makes commits wait for the replica.
pub fn both(cluster: &PgCluster) -> Result<()> {
    let keep_mb = require_primary(cluster)?;
    let session = match SqlSession::local(cluster, PROOF_TIMEOUT) {
        Err(error) if error.is_refusal() && has_stayed_synchronous(cluster) => return Ok(()),
        session => session?,
    };
    if let Some(role @ ServerRole::Synchronous { .. }) = ServerRole::read(cluster) {
        return role.apply(cluster, &session);
    }
    if let Some(ServerRole::Standalone { .. }) = ServerRole::read(cluster) {
        pace::await_near(&session)?;
    }
    ServerRole::Primary { keep_mb }.apply(cluster, &session)?;
    prove_that_commits_wait(cluster, &session)?;
    cluster.data.clear(&[DataMarker::Standalone])?;
    let ReplicationObservation::Primary(primary) = ReplicationObservation::take(&session)? else {
        return Err(Error::NotPrimary);
    };
    ServerRole::Synchronous {
        since: primary.flushed,
    }
    .apply(cluster, &session)
}

/// Verifies that commits wait for the replica: one session commits, and another sees it waiting.
/// `pg_stat_replication` is no proof, because commits wait only once the checkpointer has read the
/// setting, which may be much later.
fn prove_that_commits_wait(cluster: &PgCluster, watcher: &SqlSession) -> Result<()> {
    let name = format!("systole probe {}", std::process::id());
    let commits = format!(
        "DO $$ BEGIN SET application_name = '{name}'; SET synchronous_commit = on; SET log_min_messages = panic;
         FOR attempt IN 1..3000 LOOP
             PERFORM pg_logical_emit_message(true, 'systole', ''); COMMIT; PERFORM pg_sleep(0.001);
         END LOOP; END $$"
    );
    let committer = SqlSession::local(cluster, PROOF_TIMEOUT)?;
    std::thread::Builder::new()
        .spawn(move || committer.execute(&commits))
        .context("start", "a thread")?;
    let probe = format!("FROM pg_stat_activity WHERE application_name = '{name}'");
    watcher.execute(&format!(
        "DO $$ BEGIN FOR attempt IN 1..3000 LOOP
             IF EXISTS (SELECT {probe} AND wait_event = 'SyncRep') THEN PERFORM pg_terminate_backend(pid) {probe}; RETURN; END IF;
             PERFORM pg_sleep(0.001); COMMIT;
         END LOOP; RAISE 'commits do not wait for the replica yet'; END $$"
    ))
}

#[cfg(test)]
#[test]
fn sizes_are_read_with_their_units() {
    assert_eq!(
        ["64", "64MB", "2 GB", "1.5GB", "GB"].map(megabytes),
        [Some(64), Some(64), Some(2048), None, None]
    );
}
