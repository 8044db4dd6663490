//! Gives each period of writing a random `server_id`, so that a GTID names one transaction of one history.
//!
//! A primary that is restored from a snapshot uses its sequence numbers again. With a fixed ID, MariaDB and this
//! driver would take its new transactions for those that the replica already has.

use super::error::Result;
use super::instance::{MariaInstance, RuntimeFlag};
use super::session::{HEALTH_CHECK_TIMEOUT, MariaSession};
use super::settings;
use crate::protocol;
use crate::random::random;

/// Administrators give small numbers to their own replicas, and some clients read the ID as a signed number.
const ID_MIN: u32 = 1 << 24;
const ID_LIMIT: u32 = 1 << 31;

/// Begins a period on a server that takes no writes yet.
pub fn begin(primary: &mut MariaSession, was_replica: bool) -> Result<()> {
    // `mariadb-backup` records `gtid_current_pos`, which takes the writes of other IDs from `gtid_slave_pos`.
    // That is no reason to serve nobody, because the first commit corrects it.
    if !was_replica && let Err(error) = primary.copy_variable("gtid_binlog_pos", "gtid_slave_pos") {
        protocol::print(error);
    }
    let id = ID_MIN + u32::from_be_bytes(random()?) % (ID_LIMIT - ID_MIN);
    primary.execute(&format!("SET GLOBAL server_id = {id}"))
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
