//! Lets a returning replica catch up before commits wait for it.
//!
//! A replica syncs each event of its relay log, so it receives far more slowly than a standalone
//! primary commits. The primary suspends those syncs while its commits do not wait, and has them
//! made up for before it calls the replica in sync. The daemon runs one action at a time, which
//! keeps these steps in order.

use super::confirmation::FROM_MEMORY;
use super::error::{Error, Result};
use super::gtid::GtidState;
use super::instance::{MariaInstance, RuntimeFlag};
use super::observation::Upstream;
use super::session::{HEALTH_CHECK_TIMEOUT, MariaSession};
use super::settings::{RELAY_SYNC, SUSPENDED_SYNCS};
use super::{access, peer};
use crate::wait::Deadline;
use std::time::{Duration, Instant};

/// A replica that reaches the primary's position within this time would not delay commits longer.
const NEAR: Duration = Duration::from_millis(300);
/// Less than the daemon's limit for an action, which it then repeats.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);
const ACCESS_DENIED: u16 = 1227;

/// Sessions on a standalone primary and on its replica.
pub struct ReturningReplica<'a> {
    primary: &'a mut MariaSession,
    replica: MariaSession,
    identity: u32,
}

impl<'a> ReturningReplica<'a> {
    /// Returns `None` unless this primary is standalone, and its replica is connected.
    pub fn find(
        instance: &MariaInstance,
        primary: &'a mut MariaSession,
    ) -> Result<Option<ReturningReplica<'a>>> {
        if !RuntimeFlag::Standalone.is_set()? {
            return Ok(None);
        }
        let identity = instance.identity()?;
        let Some(host) = peer::replica_host(primary, identity)? else {
            return Ok(None);
        };

        Ok(Some(ReturningReplica {
            primary,
            replica: MariaSession::by_tcp(instance, &host, HEALTH_CHECK_TIMEOUT)?,
            identity,
        }))
    }

    /// Suspends the syncs of the relay log.
    pub fn hurry(&mut self) -> Result<()> {
        if self.replica.variables([RELAY_SYNC])?.text(RELAY_SYNC) == FROM_MEMORY {
            return Ok(());
        }

        RuntimeFlag::RelayUnsynced.set(true)?;
        match self.replica.apply(&[(RELAY_SYNC, SUSPENDED_SYNCS)]) {
            // Version 0.4 did not grant this. The grant reaches the replica with its backlog.
            Err(Error::Server {
                code: ACCESS_DENIED,
                ..
            }) => access::allow_relay_settings(self.primary),
            result => result,
        }
    }

    /// Waits until the replica is close behind, or has disconnected.
    pub fn await_near(&mut self) -> Result<()> {
        let deadline = Deadline::new("the replica to catch up", CATCH_UP_TIMEOUT);
        loop {
            let target = self
                .primary
                .value::<GtidState>("@@gtid_binlog_pos")?
                .sequence(self.identity);
            let began = Instant::now();
            let mut is_near = true;

            while self.has_yet_to_receive(target)? {
                if is_near && began.elapsed() > NEAR {
                    is_near = false;
                    self.hurry()?;
                }
                deadline.pause()?;
            }
            if is_near {
                return Ok(());
            }
        }
    }

    fn has_yet_to_receive(&mut self, sequence: u64) -> Result<bool> {
        let upstream = Upstream::observe(&mut self.replica)?;
        Ok(upstream.is_some_and(|upstream| {
            upstream.is_receiving && upstream.received.sequence(self.identity) < sequence
        }))
    }
}

/// Ends the suspension, and syncs what the replica has received meanwhile.
pub fn resume_syncs(replica: &mut MariaSession) -> Result<()> {
    // The flag outlasts an interruption between the two steps, and the value a reboot of this node.
    if replica.variables([RELAY_SYNC])?.text(RELAY_SYNC) == SUSPENDED_SYNCS {
        RuntimeFlag::RelayUnsynced.set(true)?;
        replica.apply(&[(RELAY_SYNC, "1")])?;
    }

    if RuntimeFlag::RelayUnsynced.is_set()? {
        // MariaDB syncs each relay log that it closes.
        replica.execute("FLUSH LOCAL RELAY LOGS")?;
        RuntimeFlag::RelayUnsynced.set(false)?;
    }
    Ok(())
}
