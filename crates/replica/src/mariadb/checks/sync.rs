//! Lets a primary find out whether its replica has every commit. MariaDB's own status is ON even
//! without a replica, so the primary asks the replica what it has received.

use super::released;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::finding::MariaFinding;
use crate::mariadb::instance::{MariaInstance, RuntimeFlag};
use crate::mariadb::observation::{ServerObservation, SyncEvidence, SyncVerdict, Upstream};
use crate::mariadb::recovery::watermark;
use crate::mariadb::session::{HEALTH_CHECK_TIMEOUT, MariaSession};
use crate::mariadb::{binlog, catch_up, peer};
use crate::protocol::DriverSyncState;
use crate::wait::Deadline;
use std::path::Path;
use std::time::Duration;

/// How long a replica gets to catch up before it is reported as behind.
const CATCH_UP: Duration = Duration::from_millis(100);
/// How long commits may wait for a replica that is still receiving.
const COMMIT_WAIT: Duration = Duration::from_secs(3);
/// How long the primary then stays standalone. One large transaction is often followed by more.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// A replication state, and the problems that were seen with it.
pub type SyncReport = (DriverSyncState, Vec<MariaFinding>);

/// Whether the replica is still reported as lost, which keeps the daemon from making commits wait.
fn is_pausing() -> bool {
    crate::files::is_newer_than(&RuntimeFlag::TooSlow.path(), RETRY_PAUSE)
}

/// A primary's view of its replica.
pub struct ReplicaWatch<'a> {
    pub instance: &'a MariaInstance,
    pub identity: u32,
    pub local: MariaSession,
    pub replica: Option<MariaSession>,
}

impl ReplicaWatch<'_> {
    /// Observes both servers until the state is clear.
    pub fn assess(&mut self) -> Result<SyncReport> {
        // An unreadable watermark is reported, but is no evidence against a running primary.
        let (had, unreadable) = match watermark::read() {
            Ok(had) => (had, None),
            Err(error) => (0, Some(MariaFinding::NoWatermark(error.to_string()))),
        };
        let first = ServerObservation::take(&mut self.local)?;
        let (state, finding) = if first.logged.sequence(self.identity) >= had {
            self.decide(&first)?
        } else {
            // The daemon calls no other action on a primary that is already standalone.
            if RuntimeFlag::Standalone.is_set()? {
                watermark::skip_used_numbers(&mut self.local, self.identity)?;
            }
            (DriverSyncState::Disconnected, Some(MariaFinding::LogReset))
        };
        if RuntimeFlag::InSync.is_set()? {
            // A primary that is failing must not make its replica stale.
            self.instance.require_room()?;
            if state != DriverSyncState::InSync {
                self.local.execute("DO 0")?;
            }
        }
        RuntimeFlag::InSync.set(state == DriverSyncState::InSync)?;

        let mut findings = Vec::new();
        if state == DriverSyncState::InSync {
            released::reset(&first);
        } else if first.is_synchronous() && !RuntimeFlag::Standalone.is_set()? {
            findings.extend(released::finding(&first));
        }
        findings.extend(finding);
        findings.extend(unreadable);
        findings.extend(first.primary_findings());
        Ok((state, findings))
    }

    /// Returns the replica's upstream, if it confirms commits.
    fn ask(&mut self) -> Result<Option<Upstream>> {
        let mut session = match self.replica.take() {
            Some(session) => session,
            None => {
                let Some(host) = peer::replica_host(&mut self.local, self.identity)? else {
                    return Ok(None);
                };
                let mut session = MariaSession::by_tcp(self.instance, &host, HEALTH_CHECK_TIMEOUT)?;
                if !ServerObservation::take(&mut session)?.sends_confirmations {
                    return Ok(None);
                }
                session
            }
        };
        let upstream = Upstream::observe(&mut session)?;
        self.replica = Some(session);
        Ok(upstream.filter(|upstream| upstream.is_receiving))
    }

    fn decide(
        &mut self,
        first: &ServerObservation,
    ) -> Result<(DriverSyncState, Option<MariaFinding>)> {
        let lost = |finding| Ok((DriverSyncState::Disconnected, finding));
        let deadline = Deadline::new("the replica", Duration::MAX);
        let target = first.logged.sequence(self.identity);
        let was_in_sync = RuntimeFlag::InSync.is_set()?;
        let mut first_offset = None;
        let mut now = first.clone();
        // Taken before each observation, so that a stall of this process is not held against the replica.
        let mut waited = Duration::ZERO;
        while now.confirming_replicas == 1 {
            let port = self.instance.port;
            let unasked = |error: Error| {
                Some(MariaFinding::CannotQueryPeer {
                    port,
                    cause: error.to_string(),
                })
            };
            let (upstream, finding) = match self.ask() {
                Ok(None) => break,
                Ok(Some(upstream)) if upstream.defect().is_some() => {
                    return lost(upstream.defect());
                }
                Ok(Some(upstream)) => (upstream, None),
                // A replica that refuses the login is alive, and commits still wait for it.
                Err(error) if was_in_sync && error.is_refusal() => {
                    (Upstream::default(), unasked(error))
                }
                Err(error) => return lost(unasked(error)),
            };
            let received = upstream.received.sequence(self.identity);
            let evidence = SyncEvidence {
                is_standalone: RuntimeFlag::Standalone.is_set()?,
                is_synchronous: first.is_synchronous() && now.is_synchronous(),
                was_in_sync,
                has_caught_up: received >= target,
                has_received_more: *first_offset.get_or_insert(upstream.read_up_to.1)
                    != upstream.read_up_to.1,
                commits_are_stuck: now.waiting_commits > 0
                    && now.confirmed_commits == first.confirmed_commits,
            };
            match evidence.verdict() {
                SyncVerdict::InSync => {
                    if !was_in_sync
                        && let Some(replica) = &mut self.replica
                        && let Err(error) = catch_up::sync_received(replica, &upstream)
                    {
                        return lost(unasked(error));
                    }
                    watermark::raise(received.min(target));
                    return Ok((DriverSyncState::InSync, finding));
                }
                SyncVerdict::Bypassed => break,
                SyncVerdict::Behind if evidence.is_standalone && is_pausing() => {
                    return lost(Some(MariaFinding::TooSlow));
                }
                SyncVerdict::Behind if evidence.has_caught_up || deadline.elapsed() >= CATCH_UP => {
                    return Ok((
                        DriverSyncState::Behind {
                            bytes: self.unsent_bytes(&upstream)?,
                        },
                        finding,
                    ));
                }
                SyncVerdict::Undecided if evidence.has_received_more && waited >= COMMIT_WAIT => {
                    // Only a new file has the current time.
                    RuntimeFlag::TooSlow.set(false)?;
                    RuntimeFlag::TooSlow.set(true)?;
                    return lost(Some(MariaFinding::TooSlow));
                }
                _ if waited >= HEALTH_CHECK_TIMEOUT => return lost(Some(MariaFinding::Stalled)),
                _ => {
                    deadline.pause()?;
                    waited = deadline.elapsed();
                    now = ServerObservation::take(&mut self.local)?;
                }
            }
        }
        lost(None)
    }

    fn unsent_bytes(&self, upstream: &Upstream) -> Result<u64> {
        let (file, offset) = &upstream.read_up_to;
        let logs = binlog::list(&self.instance.directory, binlog::BINARY)?;
        let unsent = logs
            .iter()
            .filter(|path| binlog::number(path) >= binlog::number(Path::new(file)));

        let mut bytes = 0_u64;
        for path in unsent {
            bytes += crate::files::metadata(path)?.map_or(0, |log| log.len());
        }
        Ok(bytes.saturating_sub(*offset))
    }
}
