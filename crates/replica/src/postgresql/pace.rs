//! Decides by time whether commits can afford to wait for the replica.

use super::cluster::PgCluster;
use super::error::{Error, Result};
use super::observation::{PrimaryState, ReplicationObservation};
use super::session::SqlSession;
use crate::files;
use crate::wait::Deadline;
use std::time::{Duration, Instant};

/// A replica that reaches the primary's position within this time would not delay commits longer.
const NEAR: Duration = Duration::from_millis(500);
/// Less than the daemon's limit for an action, which it then repeats.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest that commits wait for a replica. `wal_sender_timeout` does the same for a silent one.
const SLOW: Duration = Duration::from_secs(3);
/// How long commits then do not wait for it.
const SUSPENSION: Duration = Duration::from_secs(20);
/// The runtime file whose time records when the replica was too slow.
const SUSPENDED: &str = "slow";

/// Waits until the replica is close behind, or has disconnected.
pub fn await_near(session: &SqlSession) -> Result<()> {
    let observe = || match ReplicationObservation::take(session)? {
        ReplicationObservation::Primary(primary) => Ok(primary),
        ReplicationObservation::Replica(_) => Err(Error::NotPrimary),
    };

    let deadline = Deadline::new("the replica to catch up", CATCH_UP_TIMEOUT);
    loop {
        let target = observe()?.flushed;
        let begun = Instant::now();
        while observe()?.awaits(target) {
            deadline.pause()?;
        }
        if begun.elapsed() <= NEAR {
            return Ok(());
        }
        deadline.pause()?;
    }
}

/// Whether the replica has recently held up commits.
pub fn is_suspended(cluster: &PgCluster) -> bool {
    files::is_newer_than(&cluster.runtime_file(SUSPENDED), SUSPENSION)
}

/// Follows the WAL of one observation until the replica has it. Suspends a replica that takes too
/// long while commits wait. Returns the latest observation.
pub fn follow(
    cluster: &PgCluster,
    session: &SqlSession,
    first: &PrimaryState,
    poll: Duration,
) -> Result<ReplicationObservation> {
    let begun = Instant::now();
    loop {
        std::thread::sleep(poll);
        let is_late = begun.elapsed() >= SLOW;
        let observation = ReplicationObservation::take(session)?;
        let ReplicationObservation::Primary(now) = &observation else {
            return Ok(observation);
        };
        if !now.awaits(first.flushed) || now.standby_names != first.standby_names {
            return Ok(observation);
        }
        if !is_late {
            continue;
        }

        // If nothing arrives, this server may be the one that fails, and needs its replica in sync.
        if now.delivered() > first.delivered()
            && session
                .value("EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')")?
        {
            cluster.stamp(SUSPENDED)?;
        }
        return Ok(observation);
    }
}
