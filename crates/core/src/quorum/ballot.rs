//! How a witness daemon or a third node decides which of the two other nodes to exclude from the
//! quorum.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::fastdead::HOST_CHECK_TIME;
use systole_types::vote::{ExclusionCause, ExclusionRequest, NodeIndex, Vote};

/// What the third voter (a witness daemon or third node) knows about one of the two other nodes.
#[derive(Debug, Clone, Copy)]
pub(super) struct VoterView {
    pub(super) index: NodeIndex,
    /// The time since the node's last heartbeat, at most the third voter's uptime: it may have
    /// granted a lease just before it restarted.
    pub(super) silence: Duration,
    /// The time without heartbeats after which the node's lease has certainly expired.
    pub(super) timeout: Duration,
    pub(super) vote: Option<Vote>,
}

/// Which node the witness or third node excludes from the quorum. With one field, it can never
/// exclude both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Ballot {
    pub(super) excluded: Option<NodeIndex>,
}

impl Ballot {
    /// Ends the exclusion of `other` if its peer is isolated. That peer runs no group, and starts
    /// none without a new vote.
    pub(super) fn lift_for_isolated(&mut self, requester: VoterView, other: VoterView) {
        let has_withdrawn = requester
            .vote
            .is_some_and(|vote| vote.isolated && vote.exclusion_request.is_none());
        if has_withdrawn && self.excluded == Some(other.index) {
            self.excluded = None;
        }
    }

    /// Updates which node is excluded, from the latest vote of `requester`, which may ask to
    /// exclude `other`.
    pub(super) fn update(&mut self, requester: VoterView, other: VoterView) {
        let Some(vote) = requester.vote else { return };
        if requester.silence >= requester.timeout {
            return;
        }
        let undecided = self.excluded.is_none();
        let Some(ExclusionRequest { cause, .. }) = vote
            .exclusion_request
            .filter(|exclusion| exclusion.against == other.index)
        else {
            // Only the peer of an excluded node can lift the exclusion, because that peer may have
            // taken over.
            self.excluded = self
                .excluded
                .filter(|out| *out != other.index || vote.misses(other.index));
            return;
        };
        let granted = match cause {
            _ if other.silence >= other.timeout => true,
            // If the suspected node already knows of the partition, it was alive after it seemed to
            // fail, and may have renewed its lease.
            ExclusionCause::Sign => {
                let unaware = other
                    .vote
                    .is_some_and(|vote| !vote.misses(requester.index) && !vote.missed);
                undecided && other.silence >= HOST_CHECK_TIME / 2 && unaware
            }
            ExclusionCause::Silence => {
                undecided && !vote.isolated && other.vote.is_some_and(|vote| vote.isolated)
            }
            ExclusionCause::Taken => undecided,
        };
        if granted {
            self.excluded = Some(other.index);
        }
    }
}
