//! The data on one node's disk: which of all committed writes they contain, and what the driver notes beside them.

use std::ops::Range;
use systole_types::replication::LogPosition;

/// A set of committed writes, as ascending ranges of their numbers with gaps between them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct WriteLog(Vec<Range<u64>>);

impl WriteLog {
    /// Adds a write that is newer than all others.
    pub(crate) fn append(&mut self, number: u64) {
        match self.0.last_mut() {
            Some(last) if last.end == number => last.end += 1,
            _ => self.0.push(number..number + 1),
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    pub(crate) fn newest(&self) -> Option<u64> {
        self.0.last().map(|last| last.end - 1)
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.0.iter().any(|range| range.contains(&number))
    }

    /// Whether this log continues `other`. A write follows the same earlier ones in every log that has it.
    pub(crate) fn continues(&self, other: &WriteLog) -> bool {
        other.newest().is_none_or(|newest| self.contains(newest))
    }

    pub(crate) fn drop_newest(&mut self) {
        if let Some(last) = self.0.last_mut() {
            last.end -= 1;
        }
        self.0.pop_if(|last| last.is_empty());
    }

    /// Drops the writes that `primary` lacks.
    pub(crate) fn rewind_to(&mut self, primary: &WriteLog) {
        while !primary.continues(self) {
            self.drop_newest();
        }
    }
}

/// What a snapshot of a node's data directory contains.
#[derive(Debug, Clone, Default)]
pub(crate) struct StoredData {
    pub(crate) log: WriteLog,
    /// This node has received writes since its last promotion.
    pub(crate) has_followed: bool,
    /// The newest write of this primary has not waited for the replica.
    pub(crate) wrote_alone: bool,
    /// The first write after the last promotion, until the replica has followed that.
    pub(crate) unshared_since: Option<u64>,
    /// The newest write of this primary that its replica has confirmed.
    pub(crate) confirmed_by_peer: Option<u64>,
}

impl StoredData {
    /// Returns the position as MariaDB's driver reports it. A log that ends in a period which no
    /// replica has followed is on a timeline of its own.
    pub(crate) fn position(&self) -> LogPosition {
        let is_own = self.unshared_since.is_some() && self.log.newest() >= self.unshared_since;
        LogPosition {
            timeline: 1 + u64::from(is_own),
            offset: self.log.count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_of(numbers: &[u64]) -> WriteLog {
        let mut log = WriteLog::default();
        numbers.iter().for_each(|number| log.append(*number));
        log
    }

    #[test]
    fn a_longer_log_does_not_continue_a_fork() {
        let (long, mut forked) = (log_of(&[1, 2, 3, 4, 5]), log_of(&[1, 2, 6]));
        assert_eq!((long.count(), forked.count()), (5, 3));
        assert!(!long.continues(&forked) && !forked.continues(&long));

        forked.rewind_to(&long);
        assert_eq!(forked, log_of(&[1, 2]));
        assert!(long.continues(&forked) && !forked.continues(&long));
    }
}
