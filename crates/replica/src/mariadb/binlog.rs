//! Lists, reads and exports binary logs and relay logs, without a server.

mod edit;
mod scan;
mod statement;

pub use edit::StatementEdit;
pub use scan::{LogScan, MAGIC};
pub use statement::Statement;

use super::gtid::{Gtid, GtidState};
use crate::error::{IoContext, Result};
use crate::files;
use scan::Extent;
use std::fs::File;
use std::io::{BufWriter, Cursor, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The base name of the binary logs.
pub const BINARY: &str = "systole-bin";
/// The base name of the relay logs.
pub const RELAY: &str = "systole-relay";

/// Returns the number in the name of a log file.
pub fn number(path: &Path) -> Option<u64> {
    path.extension()?.to_str()?.parse().ok()
}

/// Lists the log files with a base name, oldest first.
pub fn list(directory: &Path, base: &str) -> Result<Vec<PathBuf>> {
    let mut logs = files::list(directory)?;
    logs.retain(|path| path.file_stem().is_some_and(|stem| stem == base) && number(path).is_some());
    logs.sort_by_key(|path| number(path));
    Ok(logs)
}

impl LogScan {
    /// Reads the files in order.
    pub fn of(paths: &[PathBuf]) -> Result<LogScan> {
        let mut scan = LogScan::default();
        for (index, path) in paths.iter().enumerate() {
            File::open(path)
                .and_then(|log| scan.read(index, log))
                .context("read", path)?;
            scan.paths.push(path.clone());
        }
        Ok(scan)
    }

    /// Reads the last two binary logs. The last alone may be empty after a crash.
    pub fn newest(directory: &Path) -> Result<LogScan> {
        let logs = list(directory, BINARY)?;
        LogScan::of(&logs[logs.len().saturating_sub(2)..])
    }

    /// Reads at most `limit` bytes of consecutive logs, from an offset in the first.
    pub fn part(paths: &[PathBuf], offset: u64, limit: u64) -> Result<LogScan> {
        let mut bytes = MAGIC.to_vec();
        let mut start = offset.max(MAGIC.len() as u64);
        for path in paths {
            // An applier deletes the logs that it has finished.
            if let Some(mut log) = files::optional(File::open(path), "open", path)? {
                let left = limit.saturating_sub(bytes.len() as u64);
                log.seek(SeekFrom::Start(start))
                    .and_then(|_| log.take(left).read_to_end(&mut bytes))
                    .context("read", path)?;
            }
            start = MAGIC.len() as u64;
        }

        let mut scan = LogScan::default();
        scan.read(0, Cursor::new(bytes)).context("read", RELAY)?;
        Ok(scan)
    }

    /// Keeps only the transactions that `history` lacks. After a copy it names only its last period,
    /// but has all that precedes a transaction of that period.
    pub fn missing_from(mut self, history: &GtidState) -> LogScan {
        let mut known = GtidState::default();
        for transaction in &self.transactions {
            if history.contains(transaction.gtid) {
                known.add(transaction.gtid);
            }
        }
        self.transactions
            .retain(|it| it.gtid.sequence > known.sequence(it.gtid.domain));
        self
    }

    /// Writes the transactions durably, as one log that `mariadb-binlog` can read.
    pub fn export(&self, path: &Path) -> Result<()> {
        let write = || {
            let file = File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(path)?;
            let mut output = BufWriter::new(file);
            output.write_all(MAGIC)?;
            if let Some(first) = self.transactions.first() {
                self.copy(&first.format, &mut output)?;
            }
            for transaction in &self.transactions {
                for extent in &transaction.extents {
                    self.copy(extent, &mut output)?;
                }
                output.write_all(&transaction.edited_event)?;
            }
            output.into_inner()?.sync_all()
        };
        write().context("write", path)
    }

    fn copy(
        &self,
        Extent { file, bytes }: &Extent,
        output: &mut impl Write,
    ) -> std::io::Result<()> {
        let mut input = File::open(&self.paths[*file])?;
        input.seek(SeekFrom::Start(bytes.start))?;
        std::io::copy(&mut input.take(bytes.end - bytes.start), output).map(drop)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::scan::*;
    use super::*;

    fn event(kind: u8, body: &[u8]) -> Vec<u8> {
        let length = (HEADER + body.len() + CHECKSUM) as u32;
        let content = [
            &[0, 0, 0, 0, kind, 1, 0, 0, 0][..],
            &length.to_le_bytes(),
            &[0; 6],
            body,
        ]
        .concat();
        [&content[..], &crc32fast::hash(&content).to_le_bytes()].concat()
    }

    fn begin(sequence: u64, flags: u8) -> Vec<u8> {
        event(
            GTID,
            &[&sequence.to_le_bytes()[..], &[7, 0, 0, 0, flags]].concat(),
        )
    }

    fn log(events: &[Vec<u8>]) -> Vec<u8> {
        [MAGIC, &event(FORMAT, b""), &events.concat()].concat()
    }

    fn scan(directory: &Path, contents: &[&[u8]]) -> LogScan {
        for (index, content) in contents.iter().enumerate() {
            std::fs::write(
                directory.join(format!("{RELAY}.{}", 999_999 + index)),
                content,
            )
            .unwrap();
        }
        LogScan::of(&list(directory, RELAY).unwrap()).unwrap()
    }

    #[test]
    fn a_log_that_is_cut_or_zeroed_anywhere_ends_with_its_last_whole_transaction() {
        let directory = tempfile::tempdir().unwrap();
        let transactions = [
            [
                begin(1, TRANSACTIONAL),
                event(QUERY, b"\0SAVEPOINT a"),
                event(XID, b"x"),
            ]
            .concat(),
            [begin(2, STANDALONE | DDL), event(QUERY, b"\0DROP TABLE t")].concat(),
            [
                begin(3, 0),
                event(23, b"\0COMMIT"),
                event(QUERY, b"\0COMMIT"),
            ]
            .concat(),
        ];
        let whole = log(&transactions);
        for length in log(&[]).len()..=whole.len() {
            let count = (0..=3)
                .rfind(|count| log(&transactions[..*count]).len() <= length)
                .unwrap();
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
        for (kind, length) in (0..=255).flat_map(|kind| [0, 3, 12, 21].map(|length| (kind, length)))
        {
            assert!(
                scan(
                    directory.path(),
                    &[&log(&[event(kind, &vec![255; length])])]
                )
                .transactions
                .is_empty()
            );
        }
    }

    #[test]
    fn an_export_joins_a_transaction_that_spans_files() {
        let directory = tempfile::tempdir().unwrap();
        let commit = || event(XID, b"x");
        let first = log(&[begin(1, 0), commit(), begin(2, 0), event(ROTATE, b"next")]);
        let scan = scan(directory.path(), &[&first, &log(&[commit(), begin(3, 0)])]);
        let path = directory.path().join("export");
        scan.missing_from(&"7-1-1".parse().unwrap())
            .export(&path)
            .unwrap();
        assert_eq!(std::fs::read(path).unwrap(), log(&[begin(2, 0), commit()]));
    }

    #[test]
    fn an_export_has_the_edited_form_of_a_statement() {
        const TEXT: &str = "DROP VIEW v";
        let directory = tempfile::tempdir().unwrap();
        let log_with = |flags: u8, text: &str| {
            let fixed = [9, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 5, 0, 0, 0, 0, 0, flags];
            let query = event(QUERY, &[&fixed, &b"shop\0"[..], text.as_bytes()].concat());
            let ddl = [begin(1, STANDALONE | DDL), query].concat();
            log(&[ddl, begin(2, 0), event(XID, b"x")])
        };

        for (edit, expected) in [
            (StatementEdit::Skip, log_with(1, "DO 0")),
            (StatementEdit::IfExists, log_with(0x11, TEXT)),
        ] {
            let mut scan = scan(directory.path(), &[&log_with(1, TEXT)]);
            let statement = scan.statement(0).unwrap().unwrap();
            assert_eq!(statement.database, b"shop");
            assert_eq!(statement.text, TEXT.as_bytes());
            assert_eq!(scan.statement(1).unwrap(), None);

            scan.edit_statement(0, edit).unwrap();
            let path = directory.path().join("export");
            scan.export(&path).unwrap();
            assert_eq!(std::fs::read(path).unwrap(), expected, "{edit:?}");
        }
    }

    #[test]
    fn a_directory_that_cannot_be_listed_is_not_one_without_logs() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(list(file.path(), RELAY).is_err());
        assert!(LogScan::newest(file.path()).is_err());
    }
}
