//! Applies the relay log, which may have the only copy of confirmed commits.
//!
//! MariaDB deletes that log when a replication thread starts while both are stopped, so none is ever started here.

use crate::command::ExternalProgram;
use crate::files;
use crate::mariadb::binlog::{self, LogScan, RELAY};
use crate::mariadb::error::{Error, Result};
use crate::mariadb::gtid::GtidState;
use crate::mariadb::instance::MariaInstance;
use crate::mariadb::observation::{Applier, Upstream};
use crate::mariadb::server::SLOW_STEP;
use crate::mariadb::session::{self, MariaSession};
use crate::mariadb::settings::STANDBY;
use crate::protocol::StepProgress;
use crate::store::DataMarker;
use crate::wait::Deadline;

fn scan(instance: &MariaInstance) -> Result<LogScan> {
    Ok(LogScan::of(&binlog::list(&instance.directory, RELAY))?)
}

/// Returns the history that a promotion would end with. `session` is `None` if the server is down.
pub fn history(instance: &MariaInstance, mut session: Option<&mut MariaSession>) -> Result<GtidState> {
    let upstream = session.as_deref_mut().map(Upstream::observe).transpose()?.flatten();
    let received = match upstream {
        _ if !instance.store().has(DataMarker::Replica) => Vec::new(),
        Some(upstream) if upstream.applier == Applier::Running => upstream.received.ends().collect(),
        _ => scan(instance)?.transactions.iter().map(|transaction| transaction.gtid).collect(),
    };
    let mut history = match session {
        Some(session) => session.value("@@gtid_binlog_state")?,
        None => LogScan::newest(&instance.directory)?.state,
    };
    received.into_iter().for_each(|gtid| history.add(gtid));
    Ok(history)
}

/// Stops confirming commits. KILL closes the connection at once, whereas STOP SLAVE waits for a silent primary.
pub fn disconnect(session: &mut MariaSession) -> Result<()> {
    session.kill_threads("command = 'Slave_IO'")
}

/// Disconnects from the primary, and applies every complete transaction that was received.
pub fn drain(instance: &MariaInstance, session: &mut MariaSession) -> Result<()> {
    disconnect(session)?;
    let mut deadline = Deadline::new("the replica to apply its relay log", SLOW_STEP);
    let mut progress = StepProgress::new("applying the relay log");
    let identity = instance.identity()?;
    loop {
        // Their locks can hold the applier up.
        session.disconnect_clients()?;
        session.apply(&STANDBY)?;
        let Some(upstream) = Upstream::observe(session)? else { break };
        let applied: GtidState = session.value("@@gtid_binlog_state")?;
        if upstream.applier != Applier::Running || upstream.filter.is_some() {
            session.execute("STOP SLAVE SQL_THREAD")?;
            break;
        }
        if applied.continues(&upstream.received) && upstream.received.sequence(identity) > 0 {
            return session.execute("STOP SLAVE SQL_THREAD");
        }
        if upstream.received.sequence(identity) == 0 {
            // Someone has switched to replication by file and offset, where only the log tells what was received.
            session.execute("STOP SLAVE SQL_THREAD")?;
        }
        let left = upstream.received.sequence(identity).saturating_sub(applied.sequence(identity));
        let left = format!("{left} transactions left");
        progress.update(&left);
        deadline.extend_on(&left);
        deadline.pause()?;
    }
    replay(instance, session, identity)
}

fn replay(instance: &MariaInstance, session: &mut MariaSession, identity: u32) -> Result<()> {
    let applied: GtidState = session.value("@@gtid_binlog_state")?;
    let pending = scan(instance)?.missing_from(&applied);
    let Some(last) = pending.transactions.last() else { return Ok(()) };
    let ours = pending.transactions.iter().filter(|transaction| transaction.gtid.domain == identity);
    for (previous, transaction) in (applied.sequence(identity)..).zip(ours) {
        if transaction.gtid.sequence != previous + 1 {
            return Err(Error::RelayGap(previous));
        }
    }
    let file = instance.store().sibling("replay");
    pending.export(&file)?;
    // All rows of one statement arrive in one packet.
    let packet: u64 = session.value("@@global.max_allowed_packet")?;
    session.apply(&[("max_allowed_packet", "1073741824")])?;
    let client = session::client(&instance.socket).arg("--init-command=SET max_statement_time = 0, tx_read_only = 0");
    let replayed =
        ExternalProgram::unprivileged("mariadb-binlog").arg("--no-defaults").arg(&file).pipe_into(client, drop);
    session.execute(&format!("SET GLOBAL max_allowed_packet = {packet}"))?;
    files::remove(&file)?;
    replayed?;
    let applied: GtidState = session.value("@@gtid_binlog_state")?;
    if applied.contains(last.gtid) { Ok(()) } else { Err(Error::RelayGap(applied.sequence(identity))) }
}

/// Forgets the upstream and deletes the relay log. Its transactions must be applied here, or be on the primary.
pub fn discard(instance: &MariaInstance, session: &mut MariaSession) -> Result<()> {
    if Upstream::observe(session)?.is_some() {
        session.execute("STOP SLAVE")?;
        session.execute("RESET SLAVE ALL")?;
    }
    // The server does not know the files from before its start.
    files::remove(&instance.directory.join(RELAY).with_extension("index"))?;
    Ok(binlog::list(&instance.directory, RELAY).iter().try_for_each(|path| files::remove(path))?)
}
