//! The rule for a replica that confirms commits before they are on its disk: once its machine has
//! crashed, it is not promoted until it has caught up with the primary again.
//!
//! A durable marker says that confirmed commits may be in memory only. A flag in memory says that
//! they are still there. The marker without the flag therefore shows a crash.

#[cfg(test)]
mod model;

/// Where the replica has a commit when it confirms it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confirmation {
    FromDisk,
    FromMemory,
}

/// One operation of a plan. It can be repeated, and a crash may follow it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfirmationStep {
    SetIntact,
    Mark,
    StopSyncing,
    ResumeSyncing,
    SyncLog,
    Unmark,
}

/// The facts about the log that a replica has received.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReceivedLog {
    /// The marker [`Unsynced`](crate::markers::DataMarker::Unsynced) is set.
    pub is_marked: bool,
    /// Since this machine booted, the log was known to have all that the replica ever confirmed.
    pub is_intact: bool,
}

impl ReceivedLog {
    /// Whether a promotion could lose commits that this replica has confirmed.
    pub fn may_lack_commits(self) -> bool {
        self.is_marked && !self.is_intact
    }

    /// Returns the steps that lead to `wanted`. Only one plan may run at a time.
    ///
    /// `has_caught_up` means that the log has reached a position that the primary had after this
    /// machine booted.
    pub fn plan(self, wanted: Confirmation, has_caught_up: bool) -> &'static [ConfirmationStep] {
        use ConfirmationStep::{Mark, ResumeSyncing, SetIntact, StopSyncing, SyncLog, Unmark};

        if self.may_lack_commits() && !has_caught_up {
            return &[];
        }
        match wanted {
            Confirmation::FromMemory => &[SetIntact, Mark, StopSyncing],
            Confirmation::FromDisk if self.is_marked => &[ResumeSyncing, SyncLog, Unmark],
            Confirmation::FromDisk => &[],
        }
    }
}
