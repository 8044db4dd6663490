//! The role of the server: a configuration file below `/run`, and the proof that the server has applied it.
//!
//! The file's first line names the role. Earlier releases wrote the same names, so a running server survives an upgrade of Systole.

use super::cluster::Cluster;
use super::conf::{Configuration, quote};
use super::error::{Error, Result};
use super::process;
use super::session::Session;
use super::settings::{self, STANDBY_NAMES, SYNCHRONOUS};
use super::wal::Lsn;
use crate::account::as_root;
use crate::files;
use crate::reserved::ReservedFile;
use crate::wait::Deadline;
use std::time::Duration;

const RELOAD_TIMEOUT: Duration = Duration::from_secs(20);
/// If a reload has had no effect after this time, the configuration is searched for overriding lines.
const REPAIR_AFTER: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: &str = "wal_retrieve_retry_interval";
const KEEP_SIZE: &str = "wal_keep_size";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Role {
    /// A standby without an upstream server.
    Detached,
    Replica {
        conninfo: String,
    },
    /// A primary whose commits are configured to wait. `keep_mb` raises `wal_keep_size` until the peer has rejoined.
    Primary {
        keep_mb: Option<u64>,
    },
    Standalone {
        keep_mb: Option<u64>,
    },
    /// A primary whose commits are proven to wait since that position.
    Synchronous {
        since: Lsn,
    },
}

impl Role {
    pub fn read(cluster: &Cluster) -> Option<Role> {
        let settings = Configuration::read(&[cluster.role_file()], None);
        let keep_mb = settings.number(KEEP_SIZE);
        match files::read_text(cluster.role_file()).ok()?.lines().next()? {
            "# copy" => Some(Role::Detached),
            "# follower" => Some(Role::Replica { conninfo: settings.get("primary_conninfo")?.to_owned() }),
            "# writer" => Some(Role::Primary { keep_mb }),
            "# writer, alone" => Some(Role::Standalone { keep_mb }),
            "# writer, both" => Some(Role::Synchronous { since: Lsn::parse(settings.get("systole.mark")?)? }),
            _ => None,
        }
    }

    pub fn clear(cluster: &Cluster) -> Result<()> {
        Ok(as_root(|| ReservedFile(cluster.role_file()).remove())?)
    }

    /// Reserves the space for later changes of role.
    pub fn reserve(cluster: &Cluster) {
        // Ignore errors: the audit reports a full /run.
        let _ = as_root(|| ReservedFile(cluster.role_file()).reserve());
    }

    /// Clears the role, and frees the reserved space.
    pub fn release(cluster: &Cluster) -> Result<()> {
        Role::clear(cluster)?;
        Ok(as_root(|| ReservedFile(cluster.role_file()).release())?)
    }

    pub fn is_primary(&self) -> bool {
        !matches!(self, Role::Detached | Role::Replica { .. })
    }

    pub fn keep_mb(&self) -> Option<u64> {
        match self {
            Role::Primary { keep_mb } | Role::Standalone { keep_mb } => *keep_mb,
            _ => None,
        }
    }

    fn defining_setting(&self) -> (&'static str, String) {
        match self {
            Role::Detached => ("primary_conninfo", String::new()),
            Role::Replica { conninfo } => ("primary_conninfo", conninfo.clone()),
            Role::Primary { .. } => (STANDBY_NAMES, SYNCHRONOUS.to_owned()),
            Role::Standalone { .. } => (STANDBY_NAMES, String::new()),
            Role::Synchronous { since } => ("systole.mark", since.to_string()),
        }
    }

    /// Writes the role and requests a reload, without waiting for its effect.
    pub fn write(&self, cluster: &Cluster) -> Result<()> {
        let (name, tuning): (_, &[_]) = match self {
            // The WAL is needed for the comparison with the peer, and the log for the cause of a failed start.
            Role::Detached => ("copy", &[(KEEP_SIZE, "1TB"), ("lc_messages", "C")]),
            Role::Replica { .. } => ("follower", &[(RETRY_INTERVAL, "1s")]),
            // Keep the retry interval short, because a promotion can be delayed by one interval.
            Role::Primary { .. } => ("writer", &[(RETRY_INTERVAL, "10ms")]),
            Role::Standalone { .. } => ("writer, alone", &[]),
            Role::Synchronous { .. } => ("writer, both", &[]),
        };
        let mut settings = vec![self.defining_setting()];
        settings.extend(tuning.iter().map(|(name, value)| (*name, (*value).to_owned())));
        settings.extend(self.keep_mb().map(|size| (KEEP_SIZE, size.to_string())));
        let lines: String = settings.iter().map(|(name, value)| format!("{name} = {}\n", quote(value))).collect();
        as_root(|| ReservedFile(cluster.role_file()).write(&format!("# {name}\n{lines}")))?;
        process::reload(cluster);
        Ok(())
    }

    /// Writes the role and reads it back from the server. Lines that keep it from taking effect are commented out.
    pub fn apply(&self, cluster: &Cluster, session: &Session) -> Result<()> {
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

fn repair(cluster: &Cluster, session: &Session) -> Result<()> {
    settings::complete(cluster)?;
    settings::disable_conflicts(cluster)?;
    for line in settings::rejected_lines(session)?.iter().filter(|line| line.blocks_reload) {
        line.place.disable()?;
    }
    process::reload(cluster);
    Ok(())
}
