//! Sets the server's replication role, such as primary or replica, through a configuration file in
//! `/run`, and verifies that the server has applied it.
//!
//! The file's first line names the role. Earlier releases wrote the same names, so a running server
//! survives an upgrade of Systole.

use super::cluster::PgCluster;
use super::conf::{PgConfiguration, quote};
use super::error::{Error, Result};
use super::process;
use super::session::SqlSession;
use super::settings::{self, STANDBY_NAMES, SYNCHRONOUS};
use super::wal::Lsn;
use crate::account::as_root;
use crate::files;
use crate::reserved::ReservedFile;
use crate::wait::Deadline;
use std::time::Duration;

const RELOAD_TIMEOUT: Duration = Duration::from_secs(20);
/// If a reload has had no effect after this time, the configuration is searched for overriding
/// lines.
const REPAIR_AFTER: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: &str = "wal_retrieve_retry_interval";
const KEEP_SIZE: &str = "wal_keep_size";

/// The replication role, stored as settings in the role file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerRole {
    /// A standby without an upstream server.
    Detached,
    Replica {
        conninfo: String,
    },
    /// A primary whose commits are configured to wait for the replica. `keep_mb` raises
    /// `wal_keep_size` until the peer has rejoined.
    Primary {
        keep_mb: Option<u64>,
    },
    Standalone {
        keep_mb: Option<u64>,
    },
    /// A primary whose commits are verified to wait for the replica from the WAL position `since`
    /// onwards.
    Synchronous {
        since: Lsn,
    },
}

impl ServerRole {
    /// Returns the role that streams from the server at `conninfo`.
    pub fn replica_of(conninfo: &str) -> ServerRole {
        ServerRole::Replica {
            conninfo: format!(
                "{conninfo} application_name=systole options='-c wal_sender_timeout=3s'"
            ),
        }
    }

    /// Parses the role file. Returns `None` if it is missing or invalid.
    pub fn read(cluster: &PgCluster) -> Option<ServerRole> {
        let settings = PgConfiguration::read(&[cluster.role_file()], None);
        let keep_mb = settings.number(KEEP_SIZE);
        match files::read_text(cluster.role_file()).ok()?.lines().next()? {
            "# copy" => Some(ServerRole::Detached),
            "# follower" => Some(ServerRole::Replica {
                conninfo: settings.get("primary_conninfo")?.to_owned(),
            }),
            "# writer" => Some(ServerRole::Primary { keep_mb }),
            "# writer, alone" => Some(ServerRole::Standalone { keep_mb }),
            "# writer, both" => Some(ServerRole::Synchronous {
                since: Lsn::parse(settings.get("systole.mark")?)?,
            }),
            _ => None,
        }
    }

    /// Removes the role file.
    pub fn clear(cluster: &PgCluster) -> Result<()> {
        Ok(as_root(|| ReservedFile(cluster.role_file()).remove())?)
    }

    /// Reserves space in `/run`, so that the role file can be rewritten even when that file system
    /// is full.
    pub fn reserve(cluster: &PgCluster) {
        // Ignore errors: the audit reports a full /run.
        let _ = as_root(|| ReservedFile(cluster.role_file()).reserve());
    }

    /// Removes the role file, and frees the space reserved for it in `/run`.
    pub fn release(cluster: &PgCluster) -> Result<()> {
        ServerRole::clear(cluster)?;
        Ok(as_root(|| ReservedFile(cluster.role_file()).release())?)
    }

    /// Whether the role is not one of the standby roles.
    pub fn is_primary(&self) -> bool {
        !matches!(self, ServerRole::Detached | ServerRole::Replica { .. })
    }

    /// Returns the `wal_keep_size` in megabytes that a new primary uses until the peer has
    /// rejoined.
    pub fn keep_mb(&self) -> Option<u64> {
        match self {
            ServerRole::Primary { keep_mb } | ServerRole::Standalone { keep_mb } => *keep_mb,
            _ => None,
        }
    }

    fn defining_setting(&self) -> (&'static str, String) {
        match self {
            ServerRole::Detached => ("primary_conninfo", String::new()),
            ServerRole::Replica { conninfo } => ("primary_conninfo", conninfo.clone()),
            ServerRole::Primary { .. } => (STANDBY_NAMES, SYNCHRONOUS.to_owned()),
            ServerRole::Standalone { .. } => (STANDBY_NAMES, String::new()),
            ServerRole::Synchronous { since } => ("systole.mark", since.to_string()),
        }
    }

    /// Writes the role and requests a reload, without waiting for its effect.
    pub fn write(&self, cluster: &PgCluster) -> Result<()> {
        let (name, tuning): (_, &[_]) = match self {
            // Keep all WAL for the comparison with the peer, and log in English so that the driver
            // can find the cause of a failed start.
            ServerRole::Detached => ("copy", &[(KEEP_SIZE, "1TB"), ("lc_messages", "C")]),
            ServerRole::Replica { .. } => ("follower", &[(RETRY_INTERVAL, "1s")]),
            // Keep the retry interval short, because a promotion can be delayed by one interval.
            ServerRole::Primary { .. } => ("writer", &[(RETRY_INTERVAL, "10ms")]),
            ServerRole::Standalone { .. } => ("writer, alone", &[]),
            ServerRole::Synchronous { .. } => ("writer, both", &[]),
        };
        let mut settings = vec![self.defining_setting()];
        settings.extend(
            tuning
                .iter()
                .map(|(name, value)| (*name, (*value).to_owned())),
        );
        settings.extend(self.keep_mb().map(|size| (KEEP_SIZE, size.to_string())));
        let lines: String = settings
            .iter()
            .map(|(name, value)| format!("{name} = {}\n", quote(value)))
            .collect();
        as_root(|| ReservedFile(cluster.role_file()).write(&format!("# {name}\n{lines}")))?;
        process::reload(cluster);
        Ok(())
    }

    /// Writes the role file, and waits until the server has applied it. Configuration lines that
    /// prevent this are commented out.
    pub fn apply(&self, cluster: &PgCluster, session: &SqlSession) -> Result<()> {
        self.write(cluster)?;
        let (name, expected) = self.defining_setting();
        let deadline = Deadline::new("a reload", RELOAD_TIMEOUT);
        let mut next_repair = REPAIR_AFTER;
        while session.setting(name)? != expected {
            if deadline.elapsed() >= next_repair {
                next_repair *= 2;
                repair(cluster, session)?;
            }
            deadline.pause().map_err(|_| Error::NotApplied(name))?;
        }
        Ok(())
    }
}

fn repair(cluster: &PgCluster, session: &SqlSession) -> Result<()> {
    settings::complete(cluster)?;
    settings::disable_conflicts(cluster)?;
    for line in settings::rejected_lines(session)?
        .iter()
        .filter(|line| line.blocks_reload)
    {
        line.location.disable()?;
    }
    process::reload(cluster);
    Ok(())
}
