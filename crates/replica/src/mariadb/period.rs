//! Gives each period of writing a random `server_id`, so that a GTID names one transaction of one history.
//!
//! A primary that is restored from a snapshot uses its sequence numbers again. With a fixed ID, MariaDB and this
//! driver would take its new transactions for those that the replica already has.

use super::error::Result;
use super::gtid::GtidState;
use super::instance::{MariaInstance, RuntimeFlag};
use super::session::{HEALTH_CHECK_TIMEOUT, MariaSession};
use super::settings;
use crate::random::random;
use crate::{files, protocol};
use std::path::PathBuf;

/// Administrators give small numbers to their own replicas, and some clients read the ID as a signed number.
const ID_MIN: u32 = 1 << 24;
const ID_LIMIT: u32 = 1 << 31;

/// MariaDB has no timelines, because a promotion continues the sequence numbers. A second one is reported for a
/// log that ends in a period which no replica has followed, so that no longer log counts as its continuation.
const SHARED_TIMELINE: u32 = 1;
const OWN_TIMELINE: u32 = 2;

/// Returns the file with the ID of the current period, until a replica follows it.
fn unshared_file(instance: &MariaInstance) -> PathBuf {
    instance.store().sibling("unshared")
}

/// Begins a period on a server that takes no writes yet.
pub fn begin(
    instance: &MariaInstance,
    primary: &mut MariaSession,
    was_replica: bool,
) -> Result<()> {
    // `mariadb-backup` records `gtid_current_pos`, which takes the writes of other IDs from `gtid_slave_pos`.
    // That is no reason to serve nobody, because the first commit corrects it.
    if !was_replica && let Err(error) = primary.copy_variable("gtid_binlog_pos", "gtid_slave_pos") {
        protocol::print(error);
    }
    let id = ID_MIN + u32::from_be_bytes(random()?) % (ID_LIMIT - ID_MIN);
    // Without the record, a longer log of the peer wins, and this one is set aside.
    files::write(&unshared_file(instance), id.to_string(), 0o600).unwrap_or_else(protocol::print);
    primary.execute(&format!("SET GLOBAL server_id = {id}"))
}

/// Removes the record of the current period, once both nodes have that period.
pub fn forget(instance: &MariaInstance) -> Result<()> {
    Ok(files::remove(&unshared_file(instance))?)
}

/// Returns the timeline of the local log.
pub fn timeline(instance: &MariaInstance, history: &GtidState, identity: u32) -> Result<u32> {
    let unshared = files::read_value(&unshared_file(instance), |text| text.parse().ok())?;
    let is_own = history
        .ends()
        .any(|end| end.domain == identity && Some(end.server) == unshared);
    Ok(if is_own {
        OWN_TIMELINE
    } else {
        SHARED_TIMELINE
    })
}

/// Returns the ID that the local server has, or would start with.
pub fn own_server_id(instance: &MariaInstance, node: &str) -> Result<u32> {
    if RuntimeFlag::Primary.is_set()?
        && let Ok(mut session) = MariaSession::local(instance, HEALTH_CHECK_TIMEOUT)
    {
        return session.value("@@global.server_id");
    }
    Ok(settings::server_id(node))
}
