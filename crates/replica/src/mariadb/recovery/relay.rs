//! Applies the relay log, which may have the only copy of confirmed commits.
//!
//! MariaDB deletes that log when a replication thread starts while both are stopped, so its own
//! threads are never started again. A second replication connection, without a receiver, applies a
//! copy instead.

use super::interrupted_ddl::InterruptedDdl;
use super::{position_table, standstill};
use crate::files;
use crate::mariadb::binlog::{self, LogScan, RELAY};
use crate::mariadb::checks::own_writes;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::finding::MariaFinding;
use crate::mariadb::gate;
use crate::mariadb::gtid::GtidState;
use crate::mariadb::instance::MariaInstance;
use crate::mariadb::observation::{Applier, ServerObservation, Upstream};
use crate::mariadb::server::SLOW_STEP;
use crate::mariadb::session::{MariaSession, QUERY_TIMEOUT};
use crate::mariadb::settings::{RequiredSetting, STANDBY};
use crate::protocol::StepProgress;
use crate::store::DataMarker;
use crate::wait::Deadline;

/// The error of a receiver whose position the primary no longer has.
pub const CANNOT_SEND_LOG: u16 = 1236;
/// The name of the second connection. MariaDB derives its file names from it.
const REPLAY: &str = "replay";
const APPLIERS: &str = "slave_parallel_threads";
/// One applier syncs for each commit, and falls behind a primary that syncs for whole groups. This
/// mode runs only those transactions together that the primary has committed together.
const PARALLEL: [RequiredSetting; 2] = [("slave_parallel_mode", "conservative"), (APPLIERS, "32")];

/// Gives a stopped replica parallel appliers, unless the user has configured some.
pub fn prepare_appliers(replica: &mut MariaSession) -> Result<()> {
    if replica.variables([APPLIERS])?.get::<u32>(APPLIERS)? > 0 {
        return Ok(());
    }
    replica.apply(&PARALLEL)
}

fn scan(instance: &MariaInstance) -> Result<LogScan> {
    Ok(LogScan::of(&binlog::list(&instance.directory, RELAY)?)?)
}

/// Returns what a replica has applied. `RESET MASTER` erases the binary log's record of that, but
/// not the applier's.
fn applied(session: &mut MariaSession) -> Result<GtidState> {
    session.value("CONCAT_WS(',', NULLIF(@@gtid_binlog_state, ''), NULLIF(@@gtid_slave_pos, ''))")
}

/// Makes the binary log of a stopped replica end where its data do. A log that lacks transactions
/// is of no use to the peer, so it is replaced by an empty one.
pub fn restore_log_position(session: &mut MariaSession) -> Result<()> {
    let applied = applied(session)?;
    if !session
        .value::<GtidState>("@@gtid_binlog_state")?
        .continues(&applied)
    {
        let ends: Vec<_> = applied
            .ends()
            .map(|end| format!("{}-{}-{}", end.domain, end.server, end.sequence))
            .collect();
        session.execute("RESET MASTER")?;
        session.execute(&format!(
            "SET GLOBAL gtid_binlog_state = '{}'",
            ends.join(",")
        ))?;
    }
    Ok(())
}

/// Returns the history that a promotion would end with. `session` is `None` if the server is down.
pub fn history(
    instance: &MariaInstance,
    mut session: Option<&mut MariaSession>,
) -> Result<GtidState> {
    let upstream = session
        .as_deref_mut()
        .map(Upstream::observe)
        .transpose()?
        .flatten();
    let received = match upstream {
        _ if !instance.store().has(DataMarker::Replica)? => Vec::new(),
        Some(upstream) if upstream.applier == Applier::Running => {
            upstream.received.ends().collect()
        }
        _ => scan(instance)?
            .transactions
            .iter()
            .map(|transaction| transaction.gtid)
            .collect(),
    };
    let mut history = match session {
        Some(session) if instance.store().has(DataMarker::Replica)? => applied(session)?,
        Some(session) => session.value("@@gtid_binlog_state")?,
        None => LogScan::newest(&instance.directory)?.state,
    };
    received.into_iter().for_each(|gtid| history.add(gtid));
    Ok(history)
}

/// Stops confirming commits. KILL closes the connection at once, whereas STOP SLAVE waits for a
/// silent primary.
pub fn disconnect(session: &mut MariaSession) -> Result<()> {
    session.kill_threads("command = 'Slave_IO'")
}

/// Disconnects from the primary, and applies every complete transaction that was received.
pub fn drain(instance: &MariaInstance, session: &mut MariaSession) -> Result<()> {
    disconnect(session)?;
    session.apply(&STANDBY)?;
    standstill::prevent_during(instance, || apply_received(instance, session))
}

fn apply_received(instance: &MariaInstance, session: &mut MariaSession) -> Result<()> {
    let mut deadline = Deadline::new("the replica to apply its relay log", SLOW_STEP);
    let mut progress = StepProgress::new("applying the relay log");
    let identity = instance.identity()?;
    while let Some(upstream) = Upstream::observe(session)? {
        let applied = applied(session)?;
        if upstream.applier != Applier::Running || upstream.filter.is_some() {
            session.execute("STOP SLAVE SQL_THREAD")?;
            break;
        }
        if applied.continues(&upstream.received) && upstream.received.sequence(identity) > 0 {
            return session.execute("STOP SLAVE SQL_THREAD");
        }
        if upstream.received.sequence(identity) == 0 || upstream.is_applier_idle {
            // Waiting cannot help, or replication was switched to file and offset. The log itself
            // tells what is left.
            session.execute("STOP SLAVE SQL_THREAD")?;
        }
        // Their locks can hold the applier up.
        session.disconnect_clients()?;
        let left = upstream
            .received
            .sequence(identity)
            .saturating_sub(applied.sequence(identity));
        let left = format!("{left} transactions left");
        progress.update(&left);
        deadline.extend_on(&left);
        deadline.pause()?;
    }

    position_table::restore(instance, session)?;
    loop {
        let replayed = replay(instance, session, identity);
        // The log itself may have dropped the table. The next attempt begins after that statement.
        if !position_table::restore(instance, session)? {
            return replayed;
        }
    }
}

fn replay(instance: &MariaInstance, session: &mut MariaSession, identity: u32) -> Result<()> {
    end_replay(instance, session)?;
    complete_interrupted_ddl(instance, session, identity)?;
    let pending = pending_transactions(instance, session, identity)?;
    apply(instance, session, &pending)
}

/// Applies the relay log up to the last statement that crash recovery has finished, if there is one.
fn complete_interrupted_ddl(
    instance: &MariaInstance,
    session: &mut MariaSession,
    identity: u32,
) -> Result<()> {
    let interrupted = InterruptedDdl::find(instance, &ServerObservation::take(session)?)?;
    if interrupted.is_empty() {
        return Ok(());
    }
    let mut pending = pending_transactions(instance, session, identity)?;
    let accounted = interrupted.adapt(&mut pending)?;
    if accounted.is_empty() {
        return Ok(());
    }

    apply(instance, session, &pending)?;
    // The peer must not repeat those statements either. It needs nothing that precedes them, because
    // its crash recovery never rolls back past DDL.
    own_writes::restart_log(instance, session, &accounted)
}

/// Returns the transactions of the relay log that are not applied yet.
fn pending_transactions(
    instance: &MariaInstance,
    session: &mut MariaSession,
    identity: u32,
) -> Result<LogScan> {
    let applied = applied(session)?;
    let mut pending = scan(instance)?.missing_from(&applied);
    let replicated: GtidState = session.value("@@gtid_slave_pos")?;
    // After RESET MASTER, the history lacks the earlier primaries.
    pending.transactions.retain(|entry| {
        entry.gtid.domain != identity || entry.gtid.sequence > replicated.sequence(identity)
    });
    let ours = pending
        .transactions
        .iter()
        .filter(|transaction| transaction.gtid.domain == identity);
    for (previous, transaction) in (applied.sequence(identity)..).zip(ours) {
        if transaction.gtid.sequence != previous + 1 {
            return Err(Error::RelayGap(previous));
        }
    }
    Ok(pending)
}

/// Has the second connection apply a copy of these transactions.
fn apply(instance: &MariaInstance, session: &mut MariaSession, pending: &LogScan) -> Result<()> {
    if pending.transactions.is_empty() {
        return Ok(());
    }
    let mut end = GtidState::default();
    pending
        .transactions
        .iter()
        .for_each(|transaction| end.add(transaction.gtid));
    let name = format!("{RELAY}-{REPLAY}.000001");
    let file = instance.directory.join(&name);
    pending.export(&file)?;
    files::write(&file.with_extension("index"), format!("./{name}\n"), 0o600)?;
    session.disconnect_clients()?;
    let mut replayer = MariaSession::local(instance, QUERY_TIMEOUT)?;
    replayer.execute(&format!("SET default_master_connection = '{REPLAY}'"))?;
    replayer.execute(&format!(
        "CHANGE MASTER TO MASTER_HOST = 'unused.invalid', MASTER_USE_GTID = no,
             RELAY_LOG_FILE = '{name}', RELAY_LOG_POS = 4"
    ))?;
    // Parallel appliers crash the server on a log that does not name the primary's file.
    replayer.execute(&format!("SET GLOBAL {REPLAY}.slave_parallel_mode = none"))?;
    replayer.execute("START SLAVE SQL_THREAD")?;
    wait_until_applied(&mut replayer, &end).and(end_replay(instance, session))
}

/// Removes the second connection and its copy of the log, also after an interruption.
fn end_replay(instance: &MariaInstance, session: &mut MariaSession) -> Result<()> {
    if session
        .rows("SHOW ALL SLAVES STATUS")?
        .iter()
        .any(|row| row.text("Connection_name") == REPLAY)
    {
        session.execute(&format!("STOP SLAVE '{REPLAY}'"))?;
        session.execute(&format!("RESET SLAVE '{REPLAY}' ALL"))?;
    }
    remove_logs(instance, &format!("{RELAY}-{REPLAY}"))
}

fn remove_logs(instance: &MariaInstance, base: &str) -> Result<()> {
    files::remove(&instance.directory.join(base).with_extension("index"))?;
    Ok(binlog::list(&instance.directory, base)?
        .iter()
        .try_for_each(|path| files::remove(path))?)
}

/// Waits until running replication has applied `end`. Fails if it cannot get there.
pub fn wait_until_applied(session: &mut MariaSession, end: &GtidState) -> Result<()> {
    let mut deadline = Deadline::new("the replica to catch up", SLOW_STEP);
    while !applied(session)?.continues(end) {
        let upstream = Upstream::observe(session)?;
        if let Some(Upstream {
            receiver_error: (CANNOT_SEND_LOG, cause),
            ..
        }) = upstream
        {
            return Err(Error::LogUnavailable(cause));
        }
        match upstream.map(|upstream| upstream.applier) {
            Some(Applier::Running) => {}
            Some(Applier::Broken(error)) => return Err(MariaFinding::ApplierBroken(error).into()),
            Some(Applier::Stopped) | None => return Err(MariaFinding::ApplierStopped.into()),
        }
        position_table::end_deadlock(session)?;
        deadline.extend_on(&session.value::<String>("@@gtid_slave_pos")?);
        deadline.pause()?;
    }
    Ok(())
}

/// Forgets the upstream, stops the gate and deletes the relay log. Its transactions must be applied
/// here, or be on the primary.
pub fn discard(instance: &MariaInstance, session: &mut MariaSession) -> Result<()> {
    if Upstream::observe(session)?.is_some() {
        session.execute("STOP SLAVE")?;
        session.execute("RESET SLAVE ALL")?;
    }
    gate::stop(instance)?;
    // The server does not know the files from before its start.
    remove_logs(instance, RELAY)
}
