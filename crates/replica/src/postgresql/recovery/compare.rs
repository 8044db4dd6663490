//! Compares the local WAL with the primary's: by identity, by timeline history and by content.

use super::confirmed;
use crate::error::SystemError;
use crate::postgresql::checks::audit;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::control::ControlFile;
use crate::postgresql::error::{Error, Result};
use crate::postgresql::peer::PeerServer;
use crate::postgresql::session::SqlSession;
use crate::postgresql::wal::{Lsn, TimelineHistory, Wal};
use systole_replication::rejoin::LogRelation;

/// How the local WAL relates to the primary's.
#[derive(Debug)]
pub struct WalComparison {
    pub relation: LogRelation,
    /// The end of the WAL that both nodes have.
    pub common: Lsn,
    /// The end of the local WAL.
    pub end: Lsn,
    pub history: TimelineHistory,
}

/// Hashes the WAL from the start of `end`'s segment up to `end`. Returns one hash for each timeline
/// that has this segment, oldest first.
pub fn digests(session: &SqlSession, wal: &Wal, end: Lsn) -> Result<Vec<String>> {
    let suffix = wal.segment_suffix(end.previous());
    let length = end.previous().0 % wal.segment_size + 1;
    session.value(&format!(
        "array_remove(ARRAY(SELECT encode(sha256(pg_read_binary_file('pg_wal/' || name, 0, {length}, true)), 'hex')
         FROM pg_ls_dir('pg_wal', true, false) name WHERE name ~ '^.{{8}}{suffix}(.partial)?$' ORDER BY name COLLATE \"C\"), NULL)"
    ))
}

impl WalComparison {
    /// Compares the local WAL up to `end` with the peer's.
    pub fn make(
        local: &SqlSession,
        control: &ControlFile,
        end: Lsn,
        peer: &PeerServer,
    ) -> Result<WalComparison> {
        let history = control.wal.history(end)?;
        if control.identity != peer.identity {
            return Ok(WalComparison {
                relation: LogRelation::Unrelated,
                common: Lsn(0),
                end,
                history,
            });
        }
        let mut common = history.common_end(&peer.history()?);
        // Compare the WAL's content too: nodes that were promoted independently can use the same
        // number for different timelines, which neither streaming nor `pg_rewind` would notice.
        let ours = digests(local, &control.wal, common)?.pop();
        let theirs = digests(&peer.session, &control.wal, common)?;
        let digests_match = if theirs.is_empty() {
            None
        } else {
            ours.map(|ours| theirs.contains(&ours))
        };
        let relation = match digests_match {
            Some(true) if common == end => LogRelation::Prefix,
            Some(true) => LogRelation::Diverged { rewindable: true },
            None if common == end => LogRelation::OutOfReach,
            None => LogRelation::Diverged { rewindable: false },
            Some(false) => {
                common = history.switch_before(common);
                LogRelation::Diverged { rewindable: false }
            }
        };
        Ok(WalComparison {
            relation,
            common,
            end,
            history,
        })
    }

    /// Returns whether the WAL that only this node has contains commits that were not waiting for the
    /// replica. That is certain if it has more commits than there were sessions, and assumed if it
    /// cannot be read, or if the peer has lost WAL that it had confirmed.
    pub fn has_confirmed_commits(
        &self,
        cluster: &PgCluster,
        local: &SqlSession,
        wal: &Wal,
    ) -> Result<bool> {
        if !matches!(self.relation, LogRelation::Diverged { .. }) {
            return Ok(false);
        }
        if wal.segment_at(self.common).is_err() {
            return Ok(true);
        }
        let commits = match self.count_commits(cluster, wal) {
            Err(Error::System(error @ SystemError::Failed { .. })) => {
                crate::protocol::step(format_args!("keeping the old data, because {error}"));
                return Ok(true);
            }
            result => result?,
        };
        if commits > 0 && confirmed::has_peer_gone_back(cluster, self.common) {
            return Ok(true);
        }

        let sessions: u64 =
            local.value("current_setting('max_connections')::int + current_setting('max_worker_processes')::int")?;
        Ok(commits > sessions || commits > 0 && audit::has_asynchronous_default(cluster, local)?)
    }

    fn count_commits(&self, cluster: &PgCluster, wal: &Wal) -> Result<u64> {
        let mut commits = 0;
        let mut start = self.common;
        for (timeline, end) in self.history.0.iter().filter(|(_, end)| *end > self.common) {
            if start == *end {
                continue;
            }
            let range = [format!("--start={start}"), format!("--end={end}")];
            // Without file names, pg_waldump examines any segment, and fails on a preallocated one.
            let segments = [start, end.previous()]
                .map(|byte| format!("{timeline:08X}{}", wal.segment_suffix(byte)));
            let dump = cluster
                .program("pg_waldump")
                .arg("--path")
                .arg(&wal.directory)
                .args(range)
                .args(segments);

            let mut count = CommitCount::default();
            let result = dump.each_line(|line| count.read(line));
            commits += count.finish(result, wal, start, *end)?;
            start = *end;
        }
        Ok(commits)
    }
}

/// The commits in the output of one `pg_waldump`.
#[derive(Debug, Default)]
struct CommitCount {
    commits: u64,
    last_record: Option<Lsn>,
}

impl CommitCount {
    fn read(&mut self, line: &str) {
        self.commits += u64::from(line.contains("desc: COMMIT"));
        let position = line
            .split(", ")
            .find_map(|field| Lsn::parse(field.strip_prefix("lsn: ")?));
        self.last_record = position.or(self.last_record);
    }

    /// Returns the count. `pg_waldump` fails at the end of a log that a crash has cut short, so a
    /// failure is accepted if no record before `end` is left unread.
    fn finish(
        &self,
        result: crate::error::Result<()>,
        wal: &Wal,
        start: Lsn,
        end: Lsn,
    ) -> Result<u64> {
        let has_read_all = match self.last_record {
            Some(record) => wal.is_last_record(record, end),
            None => wal.is_partial_record(start, end),
        };
        match result {
            Err(error) if !has_read_all => Err(error.into()),
            _ => Ok(self.commits),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_failed_dump_counts_only_if_it_has_reached_the_end() {
        let directory = tempfile::tempdir().unwrap();
        let wal = Wal {
            directory: directory.path().to_owned(),
            segment_size: 16 << 20,
        };
        let segment = [&[0; 40][..], &34_u32.to_ne_bytes()].concat();
        std::fs::write(wal.directory.join("000000010000000000000000"), segment).unwrap();
        let failed = || {
            Err(SystemError::Failed {
                program: "pg_waldump".into(),
                output: String::new(),
            })
        };

        let mut count = CommitCount::default();
        assert!(count.finish(failed(), &wal, Lsn(40), Lsn(80)).is_err());

        count.read("rmgr: Transaction, tx: 7, lsn: 0/00000028, prev 0/00000000, desc: COMMIT");
        assert_eq!(count.finish(failed(), &wal, Lsn(40), Lsn(80)).unwrap(), 1);
        assert!(count.finish(failed(), &wal, Lsn(40), Lsn(120)).is_err());
    }
}
