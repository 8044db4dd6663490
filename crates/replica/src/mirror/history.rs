//! Notices that the source's files have gone back in time, as after the restore of a snapshot.
//!
//! Each directory carries a *mark*: the modification time of its marker, in seconds. The standby raises it on
//! both nodes after a pass that has changed something, so it stands still while the nodes are apart. Each node
//! remembers the highest mark that both have had. A source with a lower one has lost files, and has not deleted them.

use super::error::Result;
use super::state::{Fact, Share};
use super::tree::marker;

/// The marks of one directory, as the standby knows them before a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marks {
    pub own: u64,
    pub source: u64,
    /// The highest mark that both nodes are known to have had.
    pub confirmed: u64,
}

impl Marks {
    /// Reads this node's marks, and records that the source has one of them too.
    pub fn compare(share: &Share, source: u64) -> Result<Marks> {
        let marks = Marks {
            own: marker::read_mark(share)?,
            source,
            confirmed: share.get(Fact::Confirmed).unwrap_or_default(),
        };
        if marks.own == source && source > marks.confirmed {
            // A full disk must not stop the copying, and the older record stays true.
            let _ = share.set(Fact::Confirmed, source);
        }
        Ok(marks)
    }

    /// Whether the source lacks changes that it once had.
    pub fn is_source_restored(self) -> bool {
        self.source < self.confirmed
    }

    /// Returns the mark for both nodes after a pass, unless they keep theirs.
    pub fn after_pass(self, has_changed: bool, has_left_nothing: bool) -> Option<u64> {
        // The next pass must still set aside what this one has left.
        if self.is_source_restored() && !has_left_nothing {
            return None;
        }
        let highest = self.own.max(self.source).max(self.confirmed);
        let is_due = has_changed || self.own != self.source || self.is_source_restored();
        is_due.then(|| highest.saturating_add(1))
    }
}

/// Takes over a mark that the standby has on its disk.
pub fn accept(share: &Share, mark: u64) -> Result<()> {
    marker::write_mark(share, mark)?;
    // The file system may have limited the time.
    share.set(Fact::Confirmed, marker::read_mark(share)?)
}

#[cfg(test)]
mod tests {
    use super::Marks;

    #[test]
    fn marks_rise_with_each_change_and_stay_until_a_restore_is_reconciled() {
        for (own, source, confirmed, is_restored, idle, changed, unfinished) in [
            (7, 7, 7, false, None, Some(8), Some(8)),
            // The source has missed the last mark, or this node was restored.
            (8, 7, 7, false, Some(9), Some(9), Some(9)),
            (3, 7, 7, false, Some(8), Some(8), Some(8)),
            (7, 6, 7, true, Some(8), Some(8), None),
            (3, 3, 7, true, Some(8), Some(8), None),
        ] {
            let marks = Marks {
                own,
                source,
                confirmed,
            };
            assert_eq!(marks.is_source_restored(), is_restored, "{marks:?}");
            assert_eq!(marks.after_pass(false, true), idle, "{marks:?}");
            assert_eq!(marks.after_pass(true, true), changed, "{marks:?}");
            assert_eq!(marks.after_pass(true, false), unfinished, "{marks:?}");
        }
    }
}
