//! Reads and edits the statement of a scanned transaction. The logs themselves stay unchanged.

use super::Statement;
use super::scan::{CHECKSUM, HEADER, KIND, LENGTH, LogScan, QUERY};
use crate::error::{IoContext, Result, SystemError};
use std::ops::Range;

/// The first of the session's variables in a query event: a code, and four bytes of flags.
const FIRST_VARIABLE: Range<usize> = HEADER + 13..HEADER + 18;
const SESSION_FLAGS: u8 = 0;
/// The bit of `sql_if_exists` in the last of those bytes. An applier ignores `SET STATEMENT`.
const SQL_IF_EXISTS: u8 = 0x10;

/// A change to a statement that has already taken effect, wholly or in part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementEdit {
    /// Do nothing.
    Skip,
    /// Ignore the objects that no longer exist.
    IfExists,
}

impl LogScan {
    /// Reads the statement of the transaction at `index`, if that is all that it has.
    pub fn statement(&self, index: usize) -> Result<Option<Statement>> {
        Ok(self.query_event(index)?.map(|(_, statement)| statement))
    }

    /// Makes an export carry that statement in an edited form, under the same GTID.
    pub fn edit_statement(&mut self, index: usize, edit: StatementEdit) -> Result<()> {
        let Some((mut event, statement)) = self.query_event(index)? else {
            return Ok(());
        };
        let transaction = &mut self.transactions[index];
        if let Some(last) = transaction.extents.last_mut() {
            last.bytes.end -= event.len() as u64;
        }

        event.truncate(event.len() - CHECKSUM);
        match edit {
            StatementEdit::Skip => {
                event.truncate(event.len() - statement.text.len());
                event.extend(b"DO 0");
                // The old text may have been compressed.
                event[KIND] = QUERY;
            }
            StatementEdit::IfExists => {
                if let Some([SESSION_FLAGS, _, _, _, last]) = event.get_mut(FIRST_VARIABLE) {
                    *last |= SQL_IF_EXISTS;
                }
            }
        }
        let length = (event.len() + CHECKSUM) as u32;
        event[LENGTH..LENGTH + 4].copy_from_slice(&length.to_le_bytes());
        event.extend(crc32fast::hash(&event).to_le_bytes());

        transaction.statement = None;
        transaction.edited_event = event;
        Ok(())
    }

    fn query_event(&self, index: usize) -> Result<Option<(Vec<u8>, Statement)>> {
        let Some(extent) = &self.transactions[index].statement else {
            return Ok(None);
        };
        let path = &self.paths[extent.file];
        let mut event = Vec::new();
        self.copy(extent, &mut event).context("read", path)?;

        let body = event.get(HEADER..event.len().saturating_sub(CHECKSUM));
        match body.and_then(Statement::parse) {
            Some(statement) => Ok(Some((event, statement))),
            None => Err(SystemError::Damaged(path.clone())),
        }
    }
}
