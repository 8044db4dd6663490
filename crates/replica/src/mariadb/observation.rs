//! What a server reports about replication, and the pure decisions that follow from it.
//!
//! Nothing here uses `SHOW MASTER STATUS` or `SHOW BINARY LOGS`, which hang while commits wait.

use super::checks::backlog::FailoverDelay;
use super::error::Result;
use super::finding::MariaFinding;
use super::gate;
use super::gtid::{Gtid, GtidState};
use super::session::{MariaSession, SqlRow};
use super::settings::{
    DURABLE, FROM_MEMORY, GATED_SYNCS, RELAY_SYNC, RequiredSetting, SEMI_SYNC, STANDBY, WAITING,
};

/// A replica that applies commits this late would delay a switchover.
pub const LAG_SECONDS: u64 = 10;
const FILTERS: &str = "Replicate_Do_DB Replicate_Ignore_DB Replicate_Do_Table Replicate_Ignore_Table \
    Replicate_Wild_Do_Table Replicate_Wild_Ignore_Table Replicate_Rewrite_DB Replicate_Ignore_Server_Ids \
    Replicate_Do_Domain_Ids Replicate_Ignore_Domain_Ids SQL_Delay";

/// The state of the thread that applies the relay log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Applier {
    #[default]
    Running,
    Stopped,
    Broken(String),
}

/// A replica's connection to its primary, from `SHOW SLAVE STATUS`.
#[derive(Debug, Clone, Default)]
pub struct Upstream {
    /// Usually the gate. [`gate::primary_host`] has the primary's address.
    pub host: String,
    pub port: u16,
    pub is_receiving: bool,
    pub receiver_error: (u16, String),
    /// The last complete transactions in the relay log.
    pub received: GtidState,
    /// The file and offset in the primary's binary log.
    pub read_up_to: (String, u64),
    /// The file and offset in the relay log.
    pub applied_up_to: (String, u64),
    pub applier: Applier,
    /// The applier has reached the end of what was received.
    pub is_applier_idle: bool,
    pub lag_seconds: u64,
    /// The name of a setting that skips or delays transactions.
    pub filter: Option<&'static str>,
}

impl Upstream {
    /// Returns `None` if replication is not configured.
    pub fn observe(session: &mut MariaSession) -> Result<Option<Upstream>> {
        let Some(row) = session.rows("SHOW SLAVE STATUS")?.pop() else {
            return Ok(None);
        };
        Ok(Some(Upstream {
            host: row.get("Master_Host")?,
            port: row.get("Master_Port")?,
            is_receiving: row.text("Slave_IO_Running") == "Yes"
                && !row.text("Master_Log_File").is_empty(),
            receiver_error: (row.get("Last_IO_Errno")?, row.get("Last_IO_Error")?),
            received: row.get("Gtid_IO_Pos")?,
            read_up_to: (row.get("Master_Log_File")?, row.get("Read_Master_Log_Pos")?),
            applied_up_to: (row.get("Relay_Log_File")?, row.get("Relay_Log_Pos")?),
            applier: match (row.text("Slave_SQL_Running"), row.text("Last_SQL_Errno")) {
                ("Yes", _) => Applier::Running,
                (_, "0") => Applier::Stopped,
                _ => Applier::Broken(without_statement(row.text("Last_SQL_Error")).to_owned()),
            },
            is_applier_idle: row.text("Relay_Master_Log_File") == row.text("Master_Log_File")
                && row.text("Exec_Master_Log_Pos") == row.text("Read_Master_Log_Pos"),
            lag_seconds: row.get("Seconds_Behind_Master").unwrap_or(0),
            filter: FILTERS
                .split(' ')
                .find(|name| !matches!(row.text(name), "" | "0")),
        }))
    }

    /// Whether the replica connects through its gate.
    pub fn is_gated(&self) -> bool {
        gate::is_at(&self.host, self.port)
    }

    /// Reports a filter that may have dropped confirmed commits for good. A delay drops none.
    pub fn skipping(&self) -> Option<MariaFinding> {
        self.filter
            .filter(|name| *name != "SQL_Delay")
            .map(|name| MariaFinding::Filtered(name.to_owned()))
    }

    /// Returns why a promotion might lack commits, although the replica goes on confirming them.
    pub fn defect(&self) -> Option<MariaFinding> {
        match &self.applier {
            Applier::Broken(error) => Some(MariaFinding::ApplierBroken(error.clone())),
            _ => self
                .filter
                .map(|name| MariaFinding::Filtered(name.to_owned())),
        }
    }
}

/// Cuts the failed statement off an error of the applier, because it may contain a password.
fn without_statement(error: &str) -> &str {
    error
        .split_once(" Query:")
        .map_or(error, |(cause, _)| cause)
}

/// The settings, history and semi-synchronous state of a server.
#[derive(Debug, Clone, Default)]
pub struct ServerObservation {
    pub variables: SqlRow,
    /// The transactions in the binary log.
    pub logged: GtidState,
    /// The last transactions that came by replication.
    pub replicated: GtidState,
    pub commits_wait: bool,
    pub sends_confirmations: bool,
    pub confirming_replicas: u64,
    pub waiting_commits: u64,
    pub confirmed_commits: u64,
    /// The commits that have succeeded without the replica's confirmation.
    pub released_commits: u64,
}

impl ServerObservation {
    /// Reads the status before the history, so that every commit that did not wait is part of the
    /// history.
    pub fn take(session: &mut MariaSession) -> Result<ServerObservation> {
        let rows = session.rows("SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync%'")?;
        let status = SqlRow(
            rows.iter()
                .map(|row| (row.text("Variable_name").into(), row.text("Value").into()))
                .collect(),
        );
        let names = WAITING
            .iter()
            .chain(&DURABLE)
            .chain(&STANDBY)
            .map(|(name, _)| *name);
        let variables =
            session.variables(names.chain(["gtid_binlog_state", "gtid_slave_pos", "server_id"]))?;
        Ok(ServerObservation {
            logged: variables.get("gtid_binlog_state")?,
            replicated: variables.get("gtid_slave_pos")?,
            commits_wait: status.text("Rpl_semi_sync_master_status") == "ON",
            sends_confirmations: status.text("Rpl_semi_sync_slave_status") == "ON",
            confirming_replicas: status.get("Rpl_semi_sync_master_clients")?,
            waiting_commits: status.get("Rpl_semi_sync_master_wait_sessions")?,
            confirmed_commits: status.get("Rpl_semi_sync_master_yes_tx")?,
            released_commits: status.get("Rpl_semi_sync_master_no_tx")?,
            variables,
        })
    }

    fn deviations(&self, wanted: &[RequiredSetting]) -> Vec<MariaFinding> {
        let finding = |&(name, wanted): &RequiredSetting| {
            let actual = self.variables.text(name).to_owned();
            let is_ours =
                name == RELAY_SYNC && matches!(actual.as_str(), GATED_SYNCS | FROM_MEMORY);
            (actual != wanted && !is_ours).then(|| MariaFinding::Setting {
                name: name.into(),
                actual,
                wanted: wanted.into(),
            })
        };
        wanted.iter().filter_map(finding).collect()
    }

    /// Whether every commit waits for a replica, however long that takes.
    pub fn is_synchronous(&self) -> bool {
        self.commits_wait
            && self.variables.text(SEMI_SYNC) == "1"
            && self.deviations(&WAITING).is_empty()
    }

    /// Returns the problems of a primary.
    pub fn primary_findings(&self) -> Vec<MariaFinding> {
        let mut findings =
            self.deviations(&[&WAITING[..], &DURABLE, &[("read_only", "0")]].concat());
        findings.extend((self.confirming_replicas > 1).then_some(MariaFinding::ForeignReplica));
        findings
    }

    /// Whether a replica receives and confirms commits that a promotion would apply.
    pub fn replicates(&self, upstream: &Upstream) -> bool {
        self.sends_confirmations && upstream.is_receiving && upstream.defect().is_none()
    }

    /// Returns the problems of a replica.
    pub fn replica_findings(
        &self,
        identity: u32,
        upstream: Option<&Upstream>,
    ) -> Vec<MariaFinding> {
        let mut findings = self.deviations(&[&DURABLE[..], &STANDBY].concat());
        let Some(upstream) = upstream else {
            return findings;
        };
        findings.extend(upstream.defect());
        if upstream.is_receiving && upstream.applier == Applier::Stopped {
            findings.push(MariaFinding::ApplierStopped);
        }
        if upstream.lag_seconds >= LAG_SECONDS && !self.logged.continues(&upstream.received) {
            findings.push(MariaFinding::ApplierLags(
                upstream.lag_seconds,
                FailoverDelay::Unknown,
            ));
        }
        if !self.own_writes(identity).is_empty() {
            findings.push(MariaFinding::ErrantWrites);
        }
        findings
    }

    /// Returns the last transaction of each domain in which this replica itself has written.
    pub fn own_writes(&self, identity: u32) -> Vec<Gtid> {
        let own = self.variables.get("server_id").ok();
        self.logged
            .ends()
            .filter(|gtid| gtid.domain != identity && Some(gtid.server) == own)
            .filter(|gtid| !self.replicated.contains(*gtid))
            .collect()
    }
}

/// What a primary has seen of its replica since it began to look.
#[derive(Debug, Clone, Copy, Default)]
pub struct SyncEvidence {
    pub is_standalone: bool,
    pub is_synchronous: bool,
    /// The replica had every commit at an earlier look, and commits have waited ever since.
    pub was_in_sync: bool,
    /// The replica has received all that the primary had at the beginning.
    pub has_caught_up: bool,
    pub has_received_more: bool,
    /// Commits wait, and none has been confirmed.
    pub commits_are_stuck: bool,
}

/// The primary's conclusion about a connected replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncVerdict {
    InSync,
    Behind,
    /// Someone else has let commits bypass the replica.
    Bypassed,
    /// Commits still wait, or nothing has moved yet. If that lasts, the replica counts as lost.
    Undecided,
}

impl SyncEvidence {
    /// A replica that stands still is never merely behind, or the daemon would make commits wait
    /// for it.
    pub fn verdict(self) -> SyncVerdict {
        let has_all = self.has_caught_up || self.was_in_sync;
        match (self.is_standalone, self.is_synchronous) {
            (false, false) => SyncVerdict::Bypassed,
            (false, true) if self.commits_are_stuck => SyncVerdict::Undecided,
            (false, true) if has_all => SyncVerdict::InSync,
            (true, _) if self.has_caught_up => SyncVerdict::Behind,
            _ if self.has_received_more => SyncVerdict::Behind,
            _ => SyncVerdict::Undecided,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_replica_is_in_sync_only_with_every_commit_and_behind_only_while_it_moves() {
        use SyncVerdict::{Behind, Bypassed, InSync, Undecided};
        let none = SyncEvidence::default();
        let waits = SyncEvidence {
            is_synchronous: true,
            ..none
        };
        let proven = SyncEvidence {
            was_in_sync: true,
            ..waits
        };
        let alone = SyncEvidence {
            is_standalone: true,
            ..none
        };
        // The columns: the replica stands still, receives, or has caught up.
        for (evidence, expected) in [
            (waits, [Undecided, Behind, InSync]),
            (proven, [InSync, InSync, InSync]),
            (
                SyncEvidence {
                    commits_are_stuck: true,
                    ..proven
                },
                [Undecided, Undecided, Undecided],
            ),
            (
                SyncEvidence {
                    is_synchronous: false,
                    ..proven
                },
                [Bypassed, Bypassed, Bypassed],
            ),
            (alone, [Undecided, Behind, Behind]),
            (
                SyncEvidence {
                    is_standalone: true,
                    ..proven
                },
                [Undecided, Behind, Behind],
            ),
        ] {
            let cases = [
                evidence,
                SyncEvidence {
                    has_received_more: true,
                    ..evidence
                },
                SyncEvidence {
                    has_caught_up: true,
                    ..evidence
                },
            ];
            assert_eq!(cases.map(SyncEvidence::verdict), expected, "{evidence:?}");
        }
    }

    fn server(changes: &[RequiredSetting]) -> ServerObservation {
        let all = [
            &WAITING[..],
            &DURABLE,
            &STANDBY,
            &[("server_id", "2")],
            changes,
        ]
        .concat();
        let variables = SqlRow(
            all.into_iter()
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        );
        ServerObservation {
            variables,
            commits_wait: true,
            sends_confirmations: true,
            ..ServerObservation::default()
        }
    }

    #[test]
    fn any_change_to_the_waiting_ends_the_guarantee() {
        let primary = server(&[(SEMI_SYNC, "1")]);
        assert!(primary.is_synchronous());
        assert!(
            !ServerObservation {
                commits_wait: false,
                ..primary
            }
            .is_synchronous()
        );
        for (name, _) in WAITING {
            assert!(
                !server(&[(SEMI_SYNC, "1"), (name, "0")]).is_synchronous(),
                "{name}"
            );
        }
    }

    #[test]
    fn a_replica_reports_what_would_hinder_its_promotion() {
        use MariaFinding::{ApplierBroken, ApplierLags, ApplierStopped, ErrantWrites, Filtered};
        let good = || Upstream {
            is_receiving: true,
            received: "7-1-9".parse().unwrap(),
            ..Upstream::default()
        };
        for (logged, upstream, replicates, expected) in [
            ("7-1-8", good(), true, None),
            ("7-2-8,0-2-3", good(), true, None),
            ("7-1-8,0-2-4", good(), true, Some(ErrantWrites)),
            (
                "7-1-8",
                Upstream {
                    lag_seconds: 60,
                    ..good()
                },
                true,
                Some(ApplierLags(60, FailoverDelay::Unknown)),
            ),
            (
                "7-1-9",
                Upstream {
                    lag_seconds: 60,
                    ..good()
                },
                true,
                None,
            ),
            (
                "7-1-8",
                Upstream {
                    applier: Applier::Stopped,
                    ..good()
                },
                true,
                Some(ApplierStopped),
            ),
            (
                "7-1-8",
                Upstream {
                    applier: Applier::Broken("x".into()),
                    ..good()
                },
                false,
                Some(ApplierBroken("x".into())),
            ),
            (
                "7-1-8",
                Upstream {
                    filter: Some("SQL_Delay"),
                    ..good()
                },
                false,
                Some(Filtered("SQL_Delay".into())),
            ),
            (
                "7-1-8",
                Upstream {
                    is_receiving: false,
                    ..good()
                },
                false,
                None,
            ),
        ] {
            let replicated = "7-1-7,0-2-3".parse().unwrap();
            let replica = ServerObservation {
                logged: logged.parse().unwrap(),
                replicated,
                ..server(&[])
            };
            assert_eq!(
                replica.replica_findings(7, Some(&upstream)),
                Vec::from_iter(expected),
                "{logged} {upstream:?}"
            );
            assert_eq!(replica.replicates(&upstream), replicates, "{upstream:?}");
        }
    }
}
