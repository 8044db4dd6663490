//! Finds the complete transactions in binary logs and relay logs, without a server. It reads only the framing.

use super::gtid::{Gtid, GtidState};
use crate::error::{IoContext, Result};
use crate::files;
use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The base name of the binary logs.
pub const BINARY: &str = "systole-bin";
/// The base name of the relay logs.
pub const RELAY: &str = "systole-relay";

const MAGIC: &[u8] = b"\xfebin";
const HEADER: usize = 19;
const CHECKSUM: usize = 4;

const QUERY: u8 = 2;
const STOP: u8 = 3;
const ROTATE: u8 = 4;
const FORMAT: u8 = 15;
const XID: u8 = 16;
const XA_PREPARE: u8 = 38;
const CHECKPOINT: u8 = 161;
const GTID: u8 = 162;
const GTID_LIST: u8 = 163;
const COMPRESSED_QUERY: u8 = 165;

const FILE_IN_USE: u8 = 1;
const STANDALONE: u8 = 1;
const TRANSACTIONAL: u8 = 4;
const DDL: u8 = 32;

/// Returns the number in the name of a log file.
pub fn number(path: &Path) -> Option<u64> {
    path.extension()?.to_str()?.parse().ok()
}

/// Lists the log files with a base name, oldest first.
pub fn list(directory: &Path, base: &str) -> Vec<PathBuf> {
    let mut logs = files::list(directory);
    logs.retain(|path| path.file_stem().is_some_and(|stem| stem == base) && number(path).is_some());
    logs.sort_by_key(|path| number(path));
    logs
}

/// Bytes in one of the scanned files.
#[derive(Debug, Clone, Default)]
struct Extent {
    file: usize,
    bytes: Range<u64>,
}

/// A transaction in a log. In a relay log it may span several files.
#[derive(Debug)]
pub struct LoggedTransaction {
    pub gtid: Gtid,
    flags: u8,
    format: Extent,
    extents: Vec<Extent>,
}

impl LoggedTransaction {
    /// Whether it changes only rows of tables that can roll back.
    pub fn is_transactional(&self) -> bool {
        self.flags & (TRANSACTIONAL | DDL) == TRANSACTIONAL
    }

    /// Whether it changes rows of a table that cannot roll back, such as MyISAM.
    pub fn changes_unprotected_rows(&self) -> bool {
        self.flags & (TRANSACTIONAL | DDL | STANDALONE) == 0
    }
}

/// The content of consecutive log files. Each is read up to its first damaged event.
#[derive(Debug, Default)]
pub struct LogScan {
    paths: Vec<PathBuf>,
    format: Extent,
    open: Option<LoggedTransaction>,
    pub transactions: Vec<LoggedTransaction>,
    /// The history at the end of a binary log, including earlier files.
    pub state: GtidState,
    /// The length of the last file without a torn event or an unfinished transaction.
    pub intact_length: u64,
    /// The server has not closed the last file.
    pub is_in_use: bool,
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    field(bytes, offset).map(u32::from_le_bytes)
}

impl LogScan {
    /// Reads the files in order.
    pub fn of(paths: &[PathBuf]) -> Result<LogScan> {
        let mut scan = LogScan { paths: paths.to_vec(), ..LogScan::default() };
        for (index, path) in paths.iter().enumerate() {
            scan.read(index, path).context("read", path)?;
        }
        Ok(scan)
    }

    /// Reads the last two binary logs. The last alone may be empty after a crash.
    pub fn newest(directory: &Path) -> Result<LogScan> {
        let logs = list(directory, BINARY);
        LogScan::of(&logs[logs.len().saturating_sub(2)..])
    }

    fn read(&mut self, file: usize, path: &Path) -> std::io::Result<()> {
        let mut reader = BufReader::new(File::open(path)?);
        let size = reader.get_ref().metadata()?.len();
        let mut offset = reader.seek(SeekFrom::Start(MAGIC.len() as u64))?;
        (self.intact_length, self.is_in_use) = (0, false);
        while offset + HEADER as u64 <= size {
            let mut header = [0; HEADER];
            reader.read_exact(&mut header)?;
            let length = u32_at(&header, 9).unwrap_or(0);
            let end = offset + u64::from(length);
            if (length as usize) < HEADER || end > size {
                break;
            }
            let mut event = vec![0; length as usize];
            event[..HEADER].copy_from_slice(&header);
            reader.read_exact(&mut event[HEADER..])?;
            if self.accept(&event, Extent { file, bytes: offset..end }).is_none() {
                break;
            }
            offset = end;
            if self.open.is_none() {
                self.intact_length = end;
            }
        }
        Ok(())
    }

    /// Returns `None` for a damaged event.
    fn accept(&mut self, event: &[u8], extent: Extent) -> Option<()> {
        let (content, checksum) = event.split_last_chunk::<CHECKSUM>()?;
        let kind = *event.get(4)?;
        match kind {
            // The server changes or invents these events, so their checksums need not match.
            FORMAT => {
                self.is_in_use = event.get(17)? & FILE_IN_USE != 0;
                self.format = extent;
                return Some(());
            }
            STOP | ROTATE => return Some(()),
            _ if crc32fast::hash(content) != u32::from_le_bytes(*checksum) => return None,
            _ => {}
        }
        let body = content.get(HEADER..)?;
        match kind {
            CHECKPOINT => {}
            GTID_LIST => {
                for entry in body.get(4..)?.as_chunks::<16>().0 {
                    let sequence = u64::from_le_bytes(field(entry, 8)?);
                    self.state.add(Gtid { domain: u32_at(entry, 0)?, server: u32_at(entry, 4)?, sequence });
                }
            }
            GTID => {
                let sequence = u64::from_le_bytes(field(body, 0)?);
                let gtid = Gtid { domain: u32_at(body, 8)?, server: u32_at(event, 5)?, sequence };
                let format = self.format.clone();
                self.open = Some(LoggedTransaction { gtid, flags: *body.get(12)?, format, extents: vec![extent] });
            }
            _ => self.continue_transaction(kind, body, extent),
        }
        Some(())
    }

    fn continue_transaction(&mut self, kind: u8, body: &[u8], extent: Extent) {
        let Some(open) = &mut self.open else { return };
        match open.extents.last_mut() {
            Some(last) if last.file == extent.file && last.bytes.end == extent.bytes.start => {
                last.bytes.end = extent.bytes.end;
            }
            _ => open.extents.push(extent),
        }
        let is_last = match kind {
            QUERY | COMPRESSED_QUERY if open.flags & STANDALONE != 0 => true,
            QUERY => body.ends_with(b"\0COMMIT") || body.ends_with(b"\0ROLLBACK"),
            _ => matches!(kind, XID | XA_PREPARE),
        };
        if is_last {
            self.state.add(open.gtid);
            self.transactions.extend(self.open.take());
        }
    }

    /// Keeps only the transactions that `history` lacks.
    pub fn missing_from(mut self, history: &GtidState) -> LogScan {
        self.transactions.retain(|transaction| !history.contains(transaction.gtid));
        self
    }

    /// Writes the transactions durably, as one log that `mariadb-binlog` can read.
    pub fn export(&self, path: &Path) -> Result<()> {
        let format = self.transactions.first().map(|transaction| &transaction.format);
        let extents = format.into_iter().chain(self.transactions.iter().flat_map(|transaction| &transaction.extents));
        let write = || {
            let mut output = BufWriter::new(File::create(path)?);
            output.write_all(MAGIC)?;
            for Extent { file, bytes } in extents {
                let mut input = File::open(&self.paths[*file])?;
                input.seek(SeekFrom::Start(bytes.start))?;
                std::io::copy(&mut input.take(bytes.end - bytes.start), &mut output)?;
            }
            output.into_inner()?.sync_all()
        };
        write().context("write", path)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn event(kind: u8, body: &[u8]) -> Vec<u8> {
        let length = (HEADER + body.len() + CHECKSUM) as u32;
        let content = [&[0, 0, 0, 0, kind, 1, 0, 0, 0][..], &length.to_le_bytes(), &[0; 6], body].concat();
        [&content[..], &crc32fast::hash(&content).to_le_bytes()].concat()
    }

    fn begin(sequence: u64, flags: u8) -> Vec<u8> {
        event(GTID, &[&sequence.to_le_bytes()[..], &[7, 0, 0, 0, flags]].concat())
    }

    fn log(events: &[Vec<u8>]) -> Vec<u8> {
        [MAGIC, &event(FORMAT, b""), &events.concat()].concat()
    }

    fn scan(directory: &Path, contents: &[&[u8]]) -> LogScan {
        for (index, content) in contents.iter().enumerate() {
            std::fs::write(directory.join(format!("{RELAY}.{}", 999_999 + index)), content).unwrap();
        }
        LogScan::of(&list(directory, RELAY)).unwrap()
    }

    #[test]
    fn a_log_that_is_cut_or_zeroed_anywhere_ends_with_its_last_whole_transaction() {
        let directory = tempfile::tempdir().unwrap();
        let transactions = [
            [begin(1, TRANSACTIONAL), event(QUERY, b"\0SAVEPOINT a"), event(XID, b"x")].concat(),
            [begin(2, STANDALONE | DDL), event(QUERY, b"\0DROP TABLE t")].concat(),
            [begin(3, 0), event(23, b"\0COMMIT"), event(QUERY, b"\0COMMIT")].concat(),
        ];
        let whole = log(&transactions);
        for length in log(&[]).len()..=whole.len() {
            let count = (0..=3).rfind(|count| log(&transactions[..*count]).len() <= length).unwrap();
            for padding in [&[][..], &[0; 99]] {
                let scan = scan(directory.path(), &[&[&whole[..length], padding].concat()]);
                assert_eq!(scan.state.sequence(7), count as u64, "{length}");
                assert_eq!(scan.intact_length, log(&transactions[..count]).len() as u64);
            }
        }
    }

    #[test]
    fn a_short_event_of_any_kind_is_no_transaction() {
        let directory = tempfile::tempdir().unwrap();
        for (kind, length) in (0..=255).flat_map(|kind| [0, 3, 12, 21].map(|length| (kind, length))) {
            assert!(scan(directory.path(), &[&log(&[event(kind, &vec![255; length])])]).transactions.is_empty());
        }
    }

    #[test]
    fn an_export_joins_a_transaction_that_spans_files() {
        let directory = tempfile::tempdir().unwrap();
        let commit = || event(XID, b"x");
        let first = log(&[begin(1, 0), commit(), begin(2, 0), event(ROTATE, b"next")]);
        let scan = scan(directory.path(), &[&first, &log(&[commit(), begin(3, 0)])]);
        let path = directory.path().join("export");
        scan.missing_from(&"7-1-1".parse().unwrap()).export(&path).unwrap();
        assert_eq!(std::fs::read(path).unwrap(), log(&[begin(2, 0), commit()]));
    }
}
