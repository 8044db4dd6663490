//! Finds the tables whose definition has changed since they were last compared. DDL is replicated as
//! a statement, so `ADD COLUMN ... DEFAULT UUID()` gives each node other rows. A restore with
//! `sql_log_bin=0` creates its tables on the primary alone.

use crate::error::{IoContext, SystemError};
use crate::files;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::gate;
use crate::mariadb::instance::{MariaInstance, runtime_file};
use crate::mariadb::observation::Upstream;
use crate::mariadb::recovery::relay;
use crate::mariadb::session::MariaSession;
use crate::mariadb::table::Table;
use crate::store::DataMarker;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

/// The statements of a migration within this time share one comparison.
const INTERVAL: Duration = Duration::from_secs(60);
/// Allows for a primary whose clock is behind.
const CLOCK_MARGIN_SECONDS: i64 = 60;

/// The moment up to which changes of definitions have been dealt with.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct SchemaMark {
    /// See [`schema_version`].
    schema_changes: u64,
    /// Seconds since 1970.
    time: i64,
    /// See [`unlogged_creations`].
    #[serde(default)]
    unlogged_creations: Option<i64>,
}

impl SchemaMark {
    fn path(instance: &MariaInstance) -> PathBuf {
        instance.store().sibling("altered")
    }

    /// Before the first comparison, this is the moment when the node became a replica.
    fn read(instance: &MariaInstance) -> Result<SchemaMark> {
        let parse = |text: &str| serde_json::from_str(text).ok();
        match files::read_value(&SchemaMark::path(instance), parse) {
            Ok(Some(mark)) => return Ok(mark),
            Ok(None) | Err(SystemError::Damaged(_)) => {}
            Err(error) => return Err(error.into()),
        }

        let marker = files::metadata(instance.store().marker_path(DataMarker::Replica))?;
        Ok(SchemaMark {
            schema_changes: 0,
            time: marker.map_or(0, |marker| marker.mtime()),
            unlogged_creations: None,
        })
    }

    /// Records that the changes up to this mark have been compared.
    pub fn save(self, instance: &MariaInstance) -> Result<()> {
        let path = SchemaMark::path(instance);
        let json = serde_json::to_vec(&self).context("write", &path)?;
        Ok(files::write(&path, json, 0o600)?)
    }
}

/// Deletes the mark, because the data or their role change.
pub fn forget(instance: &MariaInstance) -> Result<()> {
    Ok(files::remove(&SchemaMark::path(instance))?)
}

/// Returns a number that changes whenever the replica may have executed DDL.
///
/// MariaDB's count begins at 0 with each start, and omits what a rejoin replays. Both are followed by
/// a new gate, so counting from its start time gives numbers that do not recur.
pub fn schema_version(instance: &MariaInstance, replica: &mut MariaSession) -> Result<u64> {
    let origin = gate::start_nanoseconds(instance)?.unwrap_or(0);
    Ok(origin.wrapping_add(ddl_count(replica)?))
}

/// Counts the DDL that the replica has begun since its start.
fn ddl_count(replica: &mut MariaSession) -> Result<u64> {
    let status = replica.rows("SHOW SLAVE STATUS")?;
    status
        .first()
        .ok_or(Error::ReplicaDisconnected)?
        .get("Slave_DDL_Groups")
}

/// Returns how many more tables the primary has created than the replica. Only a change of that number
/// means something, because each server counts from its own start.
fn unlogged_creations(primary: &mut MariaSession, replica: &mut MariaSession) -> Result<i64> {
    const COUNT: &str = "variable_value FROM information_schema.global_status \
        WHERE variable_name = 'COM_CREATE_TABLE'";
    let (theirs, ours): (i64, i64) = (primary.value(COUNT)?, replica.value(COUNT)?);
    Ok(theirs.wrapping_sub(ours))
}

/// Returns whether a comparison is due, and if so records that it starts.
pub fn claim_turn(
    instance: &MariaInstance,
    primary: &mut MariaSession,
    replica: &mut MariaSession,
) -> Result<bool> {
    let started = runtime_file("altered.started");
    if files::is_newer_than(&started, INTERVAL)
        || files::is_newer_than(&instance.store().marker_path(DataMarker::Replica), INTERVAL)
    {
        return Ok(false);
    }
    let mark = SchemaMark::read(instance)?;
    if schema_version(instance, replica)? == mark.schema_changes
        && Some(unlogged_creations(primary, replica)?) == mark.unlogged_creations
    {
        return Ok(false);
    }
    files::write(&started, "", 0o600)?;
    Ok(true)
}

/// Waits for running DDL. Returns the changed tables, and the mark to save once they are compared.
pub fn tables(
    instance: &MariaInstance,
    primary: &mut MariaSession,
    replica: &mut MariaSession,
) -> Result<(Vec<Table>, SchemaMark)> {
    let last = SchemaMark::read(instance)?;
    let schema_changes = schema_version(instance, replica)?;
    let time = replica.value("UNIX_TIMESTAMP()")?;
    if ddl_count(replica)? > 0 {
        let upstream = Upstream::observe(replica)?.ok_or(Error::ReplicaDisconnected)?;
        relay::wait_until_applied(replica, &upstream.received)?;
    }
    let mark = SchemaMark {
        schema_changes,
        time,
        unlogged_creations: Some(unlogged_creations(primary, replica)?),
    };

    let mut altered = Vec::new();
    for table in Table::all(replica)? {
        if table.is_defined_since(&instance.directory, last.time)? {
            altered.push(table);
        }
    }
    if mark.unlogged_creations != last.unlogged_creations {
        let since = last.time.saturating_sub(CLOCK_MARGIN_SECONDS);
        for table in Table::created_since(primary, since)? {
            if !altered.contains(&table) {
                altered.push(table);
            }
        }
    }
    Ok((altered, mark))
}

/// Returns the names of the tables that DDL has left alone after `mark`, or `None` if there was no DDL.
pub fn untouched_since(
    instance: &MariaInstance,
    replica: &mut MariaSession,
    mark: SchemaMark,
) -> Result<Option<Vec<String>>> {
    if schema_version(instance, replica)? == mark.schema_changes {
        return Ok(None);
    }

    let mut names = Vec::new();
    for table in Table::all(replica)? {
        if !table.is_defined_since(&instance.directory, mark.time)? {
            names.push(table.to_string());
        }
    }
    Ok(Some(names))
}
