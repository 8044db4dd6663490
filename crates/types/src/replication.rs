//! What a replica script reports about its data, and how the data of two nodes are compared before
//! a promotion. See [`crate::grant`] for the write grant.

use crate::names::GroupId;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// The longest text of a [`ReplicaReport`], in bytes. A serial link carries it in every heartbeat.
pub const TEXT_MAX: usize = 160;

/// The position at which a replica's transaction log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// The number of the log's timeline, which grows with each promotion to primary.
    pub timeline: u64,
    pub offset: u64,
}

/// A description of one node's replicated data, used to decide which node has the newest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DataState {
    /// A digest that is equal for all replicas of one database.
    pub identity: Option<u32>,
    /// The end of the transaction log. Known only while the data do not change.
    pub position: Option<LogPosition>,
    /// Replication was set up from these data, and Systole has never promoted them. Clients may be
    /// writing to them.
    pub origin: bool,
    /// The newest records of the transaction log were received from the peer, rather than written
    /// on this node.
    pub follower: bool,
}

/// The kinds of [`ReplicaDetail`], in the order in which they explain the state of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DetailKind {
    /// Work in progress, such as crash recovery or a base backup.
    Step,
    /// The replica could not be promoted promptly. A switchover is refused; a failover is still
    /// tried.
    Blocker,
    /// Commits could be lost, or could hang.
    Risk,
    /// Information that does not affect a failover.
    Note,
}

/// A one-sentence message from a replica script to the administrator.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplicaDetail {
    pub kind: DetailKind,
    pub text: String,
}

/// Everything that a script reports besides whether it is in sync.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaFacts {
    pub data: DataState,
    pub details: Vec<ReplicaDetail>,
    /// How many of the blockers are only a backlog, for which a prepared switchover waits.
    #[serde(default)]
    pub backlogs: usize,
    /// The replica may have lost commits that it had confirmed. It has not been promoted since, so
    /// the peer has them all.
    #[serde(default)]
    pub incomplete: bool,
}

/// The part of its [`ReplicaFacts`] that a node sends in each heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// Identifies the replica; see [`ReplicaSettings::id`](crate::grant::ReplicaSettings::id).
    #[serde(rename = "copy")]
    pub replica: GroupId,
    /// The sender's replica has been promoted, even if the rest of its group is still starting.
    pub primary: bool,
    /// The state of the sender's data. `None` until its replica script has reported.
    pub data: Option<DataState>,
    pub detail: Option<ReplicaDetail>,
}

/// How the data of this node relate to those of its peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataComparison {
    Ahead,
    Equal,
    Behind,
    /// The log position of at least one node is unknown.
    Unknown,
    /// Either node may have commits that the other lacks.
    Diverged,
}

impl ReplicaFacts {
    /// Whether the script has reported nothing.
    pub fn is_empty(&self) -> bool {
        *self == ReplicaFacts::default()
    }

    /// Returns the replica script's first message of the given kind.
    pub fn text(&self, kind: DetailKind) -> Option<&str> {
        self.details
            .iter()
            .find(|detail| detail.kind == kind)
            .map(|detail| detail.text.as_str())
    }

    /// Whether the replica has a backlog, and no other blocker.
    pub fn has_only_backlog(&self) -> bool {
        let blockers = self
            .details
            .iter()
            .filter(|detail| detail.kind == DetailKind::Blocker)
            .count();
        blockers > 0 && blockers == self.backlogs
    }

    /// The detail that best explains why the replica is not ready.
    pub fn main_detail(&self) -> Option<&ReplicaDetail> {
        self.details
            .iter()
            .filter(|detail| detail.kind != DetailKind::Note)
            .min_by_key(|detail| detail.kind)
    }
}

impl ReplicaDetail {
    /// Cuts the text to [`TEXT_MAX`].
    pub fn shortened(&self) -> ReplicaDetail {
        const CUT: &str = "...";
        let mut text = self.text.clone();
        if text.len() > TEXT_MAX {
            text.truncate(text.floor_char_boundary(TEXT_MAX - CUT.len()));
            text.push_str(CUT);
        }
        ReplicaDetail {
            kind: self.kind,
            text,
        }
    }
}

impl DataState {
    /// Returns whether this node has received more of the peer's log than the peer still has. Only
    /// a log received from the peer counts, because separately promoted nodes can use one timeline
    /// number for different logs.
    pub fn extends(&self, peer: &DataState) -> bool {
        let is_longer = |(ours, theirs): (LogPosition, LogPosition)| {
            ours.timeline == theirs.timeline && ours.offset > theirs.offset
        };
        self.follower
            && self.identity == peer.identity
            && self.position.zip(peer.position).is_some_and(is_longer)
    }

    /// Compares this node's data with the peer's. `in_sync` means that both nodes were last
    /// recorded as having every commit; otherwise the data are the only evidence.
    pub fn compare(&self, peer: &DataState, in_sync: bool) -> DataComparison {
        let unrelated = self
            .identity
            .zip(peer.identity)
            .is_some_and(|(ours, theirs)| ours != theirs);
        let order = match (self.origin, peer.origin) {
            (true, true) => return DataComparison::Diverged,
            // The nodes were in sync, but one has since been set up again from another database. It
            // lacks the earlier commits, so the other node is ahead.
            (ours, theirs) if unrelated && in_sync && ours != theirs => theirs.cmp(&ours),
            _ if unrelated => return DataComparison::Diverged,
            (true, false) => Ordering::Greater,
            (false, true) => Ordering::Less,
            (false, false) => {
                let Some((ours, theirs)) = self.position.zip(peer.position) else {
                    return DataComparison::Unknown;
                };
                let offset = ours.offset.cmp(&theirs.offset);
                let timeline = ours.timeline.cmp(&theirs.timeline);
                if !in_sync && offset.is_ne() && timeline == offset.reverse() {
                    return DataComparison::Diverged;
                }
                offset.then(timeline)
            }
        };
        match order {
            Ordering::Greater => DataComparison::Ahead,
            Ordering::Equal => DataComparison::Equal,
            Ordering::Less => DataComparison::Behind,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DataComparison::{Ahead, Behind, Diverged, Equal, Unknown};
    use super::*;

    fn at(timeline: u64, offset: u64) -> DataState {
        DataState {
            identity: Some(1),
            position: Some(LogPosition { timeline, offset }),
            origin: false,
            follower: false,
        }
    }

    #[test]
    fn both_nodes_reach_the_same_result() {
        let origin = DataState {
            identity: Some(1),
            position: None,
            origin: true,
            follower: false,
        };
        let unrelated = DataState {
            identity: Some(2),
            ..at(1, 5)
        };
        for (ours, theirs, in_sync, without_record) in [
            (at(2, 9), at(2, 9), Equal, Equal),
            (at(2, 9), at(2, 8), Ahead, Ahead),
            (at(3, 9), at(2, 8), Ahead, Ahead),
            (at(3, 9), at(2, 9), Ahead, Ahead),
            (at(2, 9), at(3, 8), Ahead, Diverged),
            (at(2, 9), DataState::default(), Unknown, Unknown),
            (at(2, 9), unrelated, Diverged, Diverged),
            (origin, at(2, 9), Ahead, Ahead),
            (origin, DataState::default(), Ahead, Ahead),
            (unrelated, origin, Ahead, Diverged),
            (origin, origin, Diverged, Diverged),
        ] {
            for (recorded, expected) in [(true, in_sync), (false, without_record)] {
                let mirrored = if expected == Ahead { Behind } else { expected };
                let found = (
                    ours.compare(&theirs, recorded),
                    theirs.compare(&ours, recorded),
                );
                assert_eq!(
                    found,
                    (expected, mirrored),
                    "{ours:?} {theirs:?} {recorded}"
                );
            }
        }
    }

    #[test]
    fn only_a_follower_on_the_same_timeline_extends_a_log() {
        let follower = DataState {
            follower: true,
            ..at(2, 9)
        };
        assert!(follower.extends(&at(2, 8)));
        assert!(!at(2, 9).extends(&at(2, 8)));
        for other in [
            at(2, 9),
            at(3, 8),
            at(1, 8),
            DataState {
                identity: Some(2),
                ..at(2, 8)
            },
        ] {
            assert!(!follower.extends(&other), "{other:?}");
        }
    }

    #[test]
    fn long_text_is_cut_between_characters() {
        let detail = ReplicaDetail {
            kind: DetailKind::Risk,
            text: "é".repeat(TEXT_MAX),
        };
        assert_eq!(detail.shortened().text, "é".repeat(78) + "...");
    }
}
