//! Recognises a replica that differs only because a restart has emptied its MEMORY tables.
//!
//! MariaDB logs that as a write of its own when a client opens the table, and cannot apply a change
//! to the lost rows.

use super::relay;
use crate::mariadb::binlog::{self, BINARY, LogScan};
use crate::mariadb::checks::audit;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::finding::MariaFinding;
use crate::mariadb::gtid::GtidState;
use crate::mariadb::instance::MariaInstance;
use crate::mariadb::observation::{Applier, Upstream};
use crate::mariadb::peer::MariaPeer;
use crate::mariadb::server;
use crate::mariadb::session::{MariaSession, QUERY_TIMEOUT};
use crate::store::DataMarker;
use systole_replication::rejoin::{LogRelation, Outcome};

/// Corrects the outcome of a step of a rejoin, if it would set such data aside.
pub fn reconsider(
    instance: &MariaInstance,
    peer: &mut MariaPeer,
    outcome: Outcome<Error>,
) -> Outcome<Error> {
    let is_broken = match outcome {
        Outcome::Broken(_) => true,
        Outcome::Compared(LogRelation::Diverged { .. }) => false,
        _ => return outcome,
    };
    // Data that cannot be examined are set aside, which loses nothing.
    examine(instance, peer, is_broken)
        .ok()
        .flatten()
        .unwrap_or(outcome)
}

fn examine(
    instance: &MariaInstance,
    peer: &mut MariaPeer,
    is_broken: bool,
) -> Result<Option<Outcome<Error>>> {
    let store = instance.store();
    if !store.has(DataMarker::Replica)? {
        return Ok(None);
    }

    let mut session = server::is_alive(instance)?
        .then(|| MariaSession::local(instance, QUERY_TIMEOUT))
        .transpose()?;
    if let Some(session) = &mut session
        && let Some(Upstream {
            applier: Applier::Broken(error),
            ..
        }) = Upstream::observe(session)?
    {
        // MariaDB names the table nowhere else.
        let is_named = |table: &String| error.contains(&format!(" {table};"));
        if !audit::memory_tables(session)?.iter().any(is_named) {
            return Ok(None);
        }

        // A copy would start with empty tables too, and break again.
        let unconverted = audit::memory_tables(&mut peer.session)?
            .into_iter()
            .find(is_named);
        if let Some(table) = unconverted
            && !store.has(DataMarker::RebuildRequested)?
        {
            return Ok(Some(Outcome::Failed(
                MariaFinding::MemoryTables(table).into(),
            )));
        }
    } else if is_broken {
        return Ok(None);
    }

    let ours = relay::history(instance, session.as_mut())?;
    let theirs = peer.session.value("@@gtid_binlog_state")?;
    // The primary has every commit, but its log cannot bring the rows back.
    Ok(with_emptying(instance, theirs)?
        .continues(&ours)
        .then_some(Outcome::Compared(LogRelation::OutOfReach)))
}

/// Extends a history by the local transactions that have emptied a table, up to any other write.
fn with_emptying(instance: &MariaInstance, mut history: GtidState) -> Result<GtidState> {
    for log in binlog::list(&instance.directory, BINARY)? {
        for entry in LogScan::of(&[log])?.transactions {
            let previous = history.sequence(entry.gtid.domain);
            if entry.empties_memory_table && previous.checked_add(1) == Some(entry.gtid.sequence) {
                history.add(entry.gtid);
            }
        }
    }
    Ok(history)
}
