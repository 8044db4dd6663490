//! Compares the files of a table on both nodes. That takes no lock and no long snapshot, so it holds
//! up neither clients, vacuum nor replay.

use crate::error::IoContext;
use crate::files;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::control::ControlFile;
use crate::postgresql::error::{Error, Result};
use crate::postgresql::observation::ReplicationObservation;
use crate::postgresql::page::{self, PageLikeness};
use crate::postgresql::peer;
use crate::postgresql::session::{QUERY_TIMEOUT, SqlSession};
use crate::postgresql::wal::{Lsn, Wal};
use crate::wait::Deadline;
use base64::prelude::{BASE64_STANDARD, Engine};
use postgres_protocol::escape::escape_literal;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::num::NonZero;
use std::time::{Duration, Instant};

/// Small enough not to delay the WAL on a shared link.
const CHUNK: u64 = 256 << 10;
/// A read that overlaps a write can return a torn page, so a difference must show this often.
const ROUNDS: u32 = 5;
const ROUND_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, Deserialize)]
struct Layout {
    page_bytes: NonZero<usize>,
    file_bytes: NonZero<u64>,
    /// The replica's last restartpoint. Both servers have written all earlier changes.
    written: Lsn,
}

#[derive(Debug, Deserialize)]
struct RemoteChunk {
    /// Base64, or `None` if it is the same as the replica's.
    content: Option<String>,
    flushed: Lsn,
}

/// Sessions on both servers.
pub struct Comparison<'a> {
    cluster: &'a PgCluster,
    pub replica: SqlSession,
    primary: SqlSession,
    layout: Layout,
    wal: Wal,
    /// The pause after each chunk, as a multiple of the time that it took.
    rest: u32,
    /// The number of pages that were [`PageLikeness::Changing`].
    pub changing: usize,
}

impl Comparison<'_> {
    /// Connects to this replica and its primary.
    pub fn begin(cluster: &PgCluster, rest: u32) -> Result<Comparison<'_>> {
        let replica = SqlSession::local(cluster, QUERY_TIMEOUT)?;
        let observation = ReplicationObservation::take(&replica)?;
        if let ReplicationObservation::Primary(_) = observation {
            return Err(Error::IsPrimary);
        }
        let host = observation.peer_host().ok_or(Error::ReplicaDisconnected)?;
        let mut primary = peer::connect(cluster, host)?;
        primary.timeout = QUERY_TIMEOUT;

        Ok(Comparison {
            cluster,
            layout: replica.row(
                "SELECT database_block_size AS page_bytes, redo_lsn AS written,
                     database_block_size::bigint * blocks_per_segment AS file_bytes
                 FROM pg_control_init(), pg_control_checkpoint()",
            )?,
            replica,
            primary,
            wal: ControlFile::read(cluster)?.wal,
            rest,
            changing: 0,
        })
    }

    /// Returns the first difference in the table that is stored at `path`, as a file and a page.
    pub fn first_difference(&mut self, path: &str) -> Result<Option<(String, u64)>> {
        let mut file = path.to_owned();
        for next in 1_u32.. {
            let size = files::metadata(self.cluster.data.join(&file))?.map_or(0, |file| file.len());
            // Reading past the end finds a file that is too short.
            for offset in (0..=size).step_by(CHUNK as usize) {
                if let Some(page) = self.lasting_difference(&file, offset)? {
                    let first = offset / self.layout.page_bytes.get() as u64;
                    return Ok(Some((file, first + page as u64)));
                }
            }
            if size < self.layout.file_bytes.get() {
                break;
            }
            file = format!("{path}.{next}");
        }
        Ok(None)
    }

    fn lasting_difference(&mut self, file: &str, offset: u64) -> Result<Option<usize>> {
        let pages = self.chunk(file, offset)?;
        let those = |likeness| {
            let pages = &pages;
            (0..pages.len()).filter(move |page| pages[*page] == likeness)
        };
        self.changing += those(PageLikeness::Changing).count();

        let mut suspects: BTreeSet<_> = those(PageLikeness::Different).collect();
        for _ in 1..ROUNDS {
            if suspects.is_empty() {
                break;
            }
            std::thread::sleep(ROUND_PAUSE);
            // The primary may have truncated the file.
            self.await_replay()?;
            let again = self.chunk(file, offset)?;
            suspects.retain(|page| again.get(*page) == Some(&PageLikeness::Different));
        }
        Ok(suspects.pop_first())
    }

    /// Returns the likeness of each page, or nothing if the chunks are identical.
    fn chunk(&self, file: &str, offset: u64) -> Result<Vec<PageLikeness>> {
        let begun = Instant::now();
        let ours = self.read(file, offset)?;
        let remote: RemoteChunk = self.primary.row(&format!(
            "SELECT CASE WHEN sha256(chunk) <> decode('{}', 'base64') THEN encode(chunk, 'base64') END AS content,
                 pg_current_wal_flush_lsn() AS flushed
             FROM coalesce(pg_read_binary_file({}, {offset}, {CHUNK}, true), '') chunk",
            BASE64_STANDARD.encode(Sha256::digest(&ours)),
            escape_literal(file)
        ))?;
        std::thread::sleep(begun.elapsed() * self.rest);
        let Some(content) = remote.content else {
            return Ok(Vec::new());
        };

        let theirs = BASE64_STANDARD
            .decode(content.replace('\n', ""))
            .map_err(|error| Error::Decode(serde::de::Error::custom(error)))?;
        let unwritten = self.layout.written..=remote.flushed;
        let size = self.layout.page_bytes.get();
        let likeness = |number| {
            let [ours, theirs] =
                [&ours, &theirs].map(|chunk| chunk.chunks(size).nth(number).unwrap_or_default());
            page::compare(ours, theirs, &unwritten)
        };
        Ok((0..CHUNK as usize / size).map(likeness).collect())
    }

    fn read(&self, file: &str, offset: u64) -> Result<Vec<u8>> {
        let path = self.cluster.data.join(file);
        let mut chunk = Vec::new();
        if let Some(mut file) = files::optional(File::open(&path), "open", &path)? {
            file.seek(SeekFrom::Start(offset)).context("read", &path)?;
            file.take(CHUNK)
                .read_to_end(&mut chunk)
                .context("read", &path)?;
        }
        Ok(chunk)
    }

    /// Waits until the replica has replayed all that the primary has now.
    pub fn await_replay(&self) -> Result<()> {
        let target: Lsn = self.primary.value("pg_current_wal_flush_lsn()")?;
        let mut deadline = Deadline::new("the replica to catch up", QUERY_TIMEOUT);
        loop {
            let ReplicationObservation::Replica(replica) =
                ReplicationObservation::take(&self.replica)?
            else {
                return Err(Error::IsPrimary);
            };
            if replica.has_replayed(target, &self.wal) {
                return Ok(());
            }
            deadline.extend_on(&replica.replayed.to_string());
            deadline.pause()?;
        }
    }
}
