//! Finds out whether a crash may have cost the rows of a table without transactions.
//!
//! The log names the written tables only until crash recovery cuts it, and only a running server knows their engines.

use crate::error::IoContext;
use crate::files;
use crate::mariadb::binlog::LogScan;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::instance::MariaInstance;
use crate::mariadb::session::{MariaSession, USER_SCHEMAS, identifier};
use crate::store::DataMarker;
use std::collections::BTreeSet;
use std::path::PathBuf;

fn path(instance: &MariaInstance) -> PathBuf {
    instance.store().sibling("crashed-tables")
}

/// Returns `None` unless the server has crashed.
fn read(instance: &MariaInstance) -> Result<Option<BTreeSet<String>>> {
    Ok(files::read_value(&path(instance), |text| {
        serde_json::from_str(text).ok()
    })?)
}

/// Records what the logs of a crashed server have written, or marks its data as suspect at once.
pub fn record(instance: &MariaInstance, scan: &LogScan) -> Result<()> {
    let is_flagged = scan
        .transactions
        .iter()
        .any(|entry| entry.changes_unprotected_rows());
    // Unlike the list, the marker can be written on a full disk.
    if is_flagged || extend(instance, &scan.written_tables).is_err() {
        instance.store().set(DataMarker::Suspect)?;
    }
    Ok(())
}

fn extend(instance: &MariaInstance, written: &BTreeSet<String>) -> Result<()> {
    let known = read(instance)?.unwrap_or_default();
    let path = path(instance);
    let text = serde_json::to_vec(&(&known | written)).context("write", &path)?;
    Ok(files::write(&path, text, 0o600)?)
}

/// Marks the data as suspect if the crash has affected such a table, or if the record is unreadable.
pub fn judge(instance: &MariaInstance, session: &mut MariaSession) -> Result<()> {
    let is_suspect = match read(instance) {
        Ok(None) => return Ok(()),
        Ok(Some(written)) => is_any_affected(session, &written)?,
        Err(_) => true,
    };
    if is_suspect {
        instance.store().set(DataMarker::Suspect)?;
    }
    forget(instance)
}

fn is_any_affected(session: &mut MariaSession, written: &BTreeSet<String>) -> Result<bool> {
    let tables = session.rows(&format!(
        "SELECT table_schema AS db, table_name AS name, engine IN ('MyISAM', 'Aria') AS has_files
         FROM information_schema.tables
         WHERE {USER_SCHEMAS} AND (table_type = 'SEQUENCE' OR NOT engine <=> 'InnoDB')"
    ))?;
    for table in tables {
        let (database, name) = (table.text("db"), table.text("name"));
        if written.contains(&format!("{database}.{name}")) {
            return Ok(true);
        }
        // DDL writes no row event, and does not sync the files that it creates.
        if table.text("has_files") == "1" && !can_open(session, database, name)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn can_open(session: &mut MariaSession, database: &str, table: &str) -> Result<bool> {
    let (database, table) = (identifier(database), identifier(table));
    match session.execute(&format!("SELECT 1 FROM {database}.{table} LIMIT 0")) {
        Ok(()) => Ok(true),
        Err(Error::Server { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Deletes the record, because the data are promoted or replaced.
pub fn forget(instance: &MariaInstance) -> Result<()> {
    Ok(files::remove(&path(instance))?)
}
