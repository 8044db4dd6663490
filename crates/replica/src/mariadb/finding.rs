//! The problems that the MariaDB driver reports, each with its cause and fix.

use super::checks::backlog::FailoverDelay;
use super::trust::Protection;
pub use crate::names::some_names;
use crate::protocol::{DriverSeverity, Finding, RiskKey};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// A problem of the server, its settings or its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MariaFinding {
    #[error("MariaDB is not set up for Systole. Run: systole replica setup")]
    NotSetUp,
    #[error(
        "version {0} can lose commits in a crash. Upgrade to MariaDB 10.6.19, 10.11.9, 11.4.3 or later."
    )]
    UnsafeVersion(String),
    #[error(
        "Systole does not support MariaDB's option {0}. Remove it from /etc/mysql, and restart MariaDB."
    )]
    Unsupported(String),
    #[error(
        "MariaDB's configuration overrides {0}, which Systole needs. Remove that line from /etc/mysql."
    )]
    Overridden(String),
    #[error("MariaDB would not start with its configuration. Correct /etc/mysql: {0}")]
    InvalidConfiguration(String),
    #[error("{0} is missing or outdated. Run: systole replica setup")]
    Outdated(PathBuf),
    #[error(
        "TCP port {0} is in use. Set MariaDB's extra_port to a free port, the same on both nodes."
    )]
    PortInUse(u16),
    #[error("MariaDB already replicates from {0}. End that first: STOP SLAVE; RESET SLAVE ALL")]
    ForeignUpstream(String),
    #[error(
        "MariaDB has {name}={actual}, so commits can be lost or fail. Run in MariaDB: SET GLOBAL {name}={wanted}"
    )]
    Setting {
        name: String,
        actual: String,
        wanted: String,
    },
    #[error(
        "MariaDB's {name} differs between the nodes. Make it equal in /etc/mysql: `{local}` here, `{peer}` on the primary."
    )]
    Differs {
        name: String,
        local: String,
        peer: String,
    },
    #[error(
        "this node has MariaDB {local}, and the primary {peer}. Install the same release series on both."
    )]
    OtherSeries { local: String, peer: String },
    #[error(
        "tables that are not InnoDB can lose rows in a crash. Run ALTER TABLE ... ENGINE=InnoDB for: {0}"
    )]
    NotInnoDb(String),
    #[error(
        "MEMORY tables break replication, because each restart or copy empties them on the replica. Run ALTER TABLE ... ENGINE=InnoDB on the primary for: {0}"
    )]
    MemoryTables(String),
    #[error(
        "accounts can write to the standby despite read_only. Run REVOKE READ_ONLY ADMIN ON *.* FROM {0}"
    )]
    BypassesReadOnly(String),
    #[error(
        "someone wrote to the standby's MariaDB, so it differs from the primary. Run on the standby: systole replica rebuild mariadb-replica"
    )]
    ErrantWrites,
    #[error(
        "MariaDB's accounts differ between the nodes. Run on the standby: systole replica rebuild mariadb-replica"
    )]
    AccountsDiffer,
    #[error(
        "the replica does not apply what it receives. Run in the standby's MariaDB: START SLAVE SQL_THREAD"
    )]
    ApplierStopped,
    #[error(
        "the replica cannot apply a transaction. If this lasts, run `systole replica rebuild mariadb-replica` on the standby. {0}"
    )]
    ApplierBroken(String),
    #[error(
        "the replica has skipped a transaction, and may lack rows. Run on the standby: systole replica rebuild \
         mariadb-replica"
    )]
    Skipped,
    #[error(
        "the replica lacks a plugin that the primary has. Run in MariaDB on the standby: INSTALL SONAME '{0}'"
    )]
    MissingPlugin(String),
    #[error(
        "the replica applies commits {0} s late; a failover would wait {1}. Look for a backup or a lock in SHOW PROCESSLIST on the standby."
    )]
    ApplierLags(u64, FailoverDelay),
    #[error(
        "the replica has to repeat a change of tables that took {0} s on the primary; a failover would wait for up to that long. This ends by itself."
    )]
    LongStatement(u64),
    #[error(
        "the replica skips or delays transactions ({0}). Remove that setting, then run on the standby: systole replica rebuild mariadb-replica"
    )]
    Filtered(String),
    #[error(
        "the replica is connected, but confirms nothing. Check the standby's disk and the network."
    )]
    Stalled,
    #[error(
        "KILL has made MariaDB confirm {0} waiting commit(s), which a failover can lose. Restore the replica or the witness."
    )]
    Released(u64),
    #[error(
        "the replica has held commits up for seconds, so they do not wait for it for a while. Split large transactions, or check the standby's disk and the network."
    )]
    TooSlow,
    #[error(
        "the replica confirms commits from memory. If both nodes crash, only the primary can resume."
    )]
    ConfirmsFromMemory,
    #[error("the replica's gate lets no commit through. Systole starts a new one: {0}")]
    GateFailed(String),
    #[error(
        "the replica has {0} of commits to apply, so it receives no more until it has done that. Make room on the standby, or look for a backup or a lock in SHOW PROCESSLIST there."
    )]
    RelayLogsTooLarge(String),
    #[error(
        "the group [systole] in /etc/mysql takes only confirm=disk or confirm=memory. Correct it."
    )]
    UnknownChoice,
    #[error(
        "the standby crashed while it confirmed commits from memory, and must catch up with the primary. If that cannot return, accept the loss of its last commits with: rm {0}"
    )]
    MayLackCommits(PathBuf),
    #[error(
        "RESET MASTER has erased the primary's log, so the replica is copied again. To free space, use PURGE BINARY LOGS."
    )]
    LogReset,
    #[error(
        "a third server confirms commits in place of the standby. Set rpl_semi_sync_slave_enabled=0 on it, and reconnect it."
    )]
    ForeignReplica,
    #[error(
        "the peer's MariaDB is down, hangs, or cannot be reached on TCP port {port}. See `systole status` there: {cause}"
    )]
    CannotQueryPeer { port: u16, cause: String },
    #[error("cannot query MariaDB. If this lasts, run `systole replica setup`: {0}")]
    CannotQuery(String),
    #[error("the tables and accounts of MariaDB could not be checked this time: {0}")]
    Unchecked(String),
    #[error(
        "Systole cannot log in to MariaDB at 127.0.0.1:{port}. Check bind-address, and run `systole replica setup`: {cause}"
    )]
    NoReservedLogin { port: u16, cause: String },
    #[error("the disk of {0} is full or nearly full. Make room there.")]
    DiskFull(PathBuf),
    #[error(
        "MariaDB's scheduled events do not run on the primary. Run ALTER EVENT ... ENABLE for: {0}"
    )]
    EventsDisabled(String),
    #[error("lost commits cannot be detected: {0}")]
    NoWatermark(String),
    #[error("MariaDB's configuration could not be checked this time: {0}")]
    OptionsUnchecked(String),
    #[error(
        "Systole has updated MariaDB's settings. They apply after the next switchover, or on the standby after: systemctl restart mariadb"
    )]
    RestartPending,
    #[error("cannot maintain MariaDB's settings or binary logs: {0}")]
    UpkeepFailed(String),
    #[error(
        "MariaDB's binary logs take {0}, and are filling the disk. Make room, and look for a slow replica in SHOW PROCESSLIST."
    )]
    LogsTooLarge(String),
    #[error("tables without a primary key replicate slowly when they grow. Add one to: {0}")]
    NoKey(String),
    #[error(
        "a full copy of MariaDB would be a slow dump, which TRUNCATE or ALTER TABLE can break. Run: apt-get install mariadb-backup"
    )]
    NoBackupProgram,
    #[error("the last physical copy for the standby failed: {0}")]
    CopyFailed(String),
    #[error(
        "MariaDB's replication is encrypted and follows a key rotation only when the standby is upgraded too."
    )]
    AwaitsUpgrade,
    #[error(
        "MariaDB's replication may be unencrypted until both servers have started with TLS. After an upgrade, the next switchover does that."
    )]
    NotEncrypted,
    #[error(
        "MariaDB's replication admits every host, because ha.cf does not name the standby's address. Add a ucast line for {0}"
    )]
    AdmitsAnyHost(String),
    #[error(
        "cannot update the replication accounts, so an old key may still be valid for MariaDB: {0}"
    )]
    AccountsOutdated(String),
    #[error(
        "MariaDB's time zone is `{local}` here, `{peer}` on the primary. Use `timedatectl set-timezone` or default_time_zone, and restart MariaDB."
    )]
    OtherTimeZone { local: String, peer: String },
    #[error(
        "one UPDATE of a large table without an index can delay a failover for hours. Add a primary key to: {0}"
    )]
    LargeWithoutIndex(String),
    #[error(
        "tables differ between the nodes. To take the primary's rows, run `systole replica rebuild mariadb-replica` on the standby: {0}"
    )]
    TablesDiffer(String),
    #[error(
        "the primary has damaged tables. If the standby can read them, move the group, then rebuild the former primary's replica: {0}"
    )]
    DamagedOnPrimary(String),
    #[error(
        "not all tables could be compared with the primary's. Run `systole replica verify` on the standby at a quiet time: {0}"
    )]
    NotCompared(String),
    #[error(
        "only the primary's MariaDB admits remote clients. On the standby, set bind-address, run `systole replica setup`, and restart MariaDB."
    )]
    LocalClientsOnly,
    #[error(
        "MariaDB cannot commit, because its disk does not finish a write. Check that disk, and see: dmesg"
    )]
    DiskHangs,
    #[error(
        "MariaDB cannot verify its peer, so someone who redirects the traffic can log in. Upgrade both nodes and switch over once. \
         A certificate of your own must name the node's address, and come from the ssl_ca of both nodes."
    )]
    NotVerified,
    #[error(
        "MariaDB's replica cannot verify the primary, which does not know the address {0} as its own. Add a ucast line for it on the primary."
    )]
    AddressNotCertified(String),
    #[error(
        "a replica of MariaDB {0} can log in without TLS when it disconnects, which someone who redirects the traffic can use. \
         Upgrade to 10.11.13, 11.4.7, 11.8.2 or later."
    )]
    UnverifiedDisconnect(String),
}

impl MariaFinding {
    /// Says why a replica does not verify its primary at `host`.
    pub fn of_unverified(protection: &Protection, host: &str) -> MariaFinding {
        match protection {
            Protection::Verified { anchor: None } => Self::AddressNotCertified(host.to_owned()),
            _ => Self::NotVerified,
        }
    }
}

impl Finding for MariaFinding {
    fn is_backlog(&self) -> bool {
        matches!(self, Self::ApplierLags(..) | Self::LongStatement(_))
    }

    fn key(&self) -> Option<RiskKey<'_>> {
        match self {
            Self::Differs { name, .. } => Some(RiskKey::Setting(name)),
            Self::OtherTimeZone { .. } => Some(RiskKey::Setting("time_zone")),
            Self::LocalClientsOnly => Some(RiskKey::Setting("bind_address")),
            Self::NotInnoDb(_) => Some(RiskKey::Tables("engine")),
            Self::MemoryTables(_) => Some(RiskKey::Tables("memory")),
            Self::LargeWithoutIndex(_) => Some(RiskKey::Tables("index")),
            _ => None,
        }
    }

    fn severity(&self) -> DriverSeverity {
        match self {
            Self::NotCompared(_)
            | Self::RestartPending
            | Self::NoKey(_)
            | Self::NoBackupProgram
            | Self::CopyFailed(_)
            | Self::AwaitsUpgrade
            | Self::NotEncrypted
            | Self::NotVerified
            | Self::UnverifiedDisconnect(_)
            | Self::AddressNotCertified(_)
            | Self::AdmitsAnyHost(_)
            | Self::ConfirmsFromMemory
            | Self::BypassesReadOnly(_)
            | Self::Unchecked(_)
            | Self::OptionsUnchecked(_) => DriverSeverity::Note,
            Self::ErrantWrites
            | Self::Skipped
            | Self::MayLackCommits(_)
            | Self::AccountsDiffer
            | Self::ApplierStopped
            | Self::ApplierBroken(_)
            | Self::ApplierLags(..)
            | Self::LongStatement(_)
            | Self::Filtered(_)
            | Self::CannotQuery(_)
            | Self::DiskFull(_) => DriverSeverity::Blocker,
            _ => DriverSeverity::Risk,
        }
    }
}
