//! How a witness daemon or a third node decides which of the two other nodes to exclude from the quorum.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::fastdead::HOST_CHECK_TIME;
use systole_types::vote::{ExclusionCause, ExclusionRequest, NodeIndex, Vote};

/// One of the two other nodes, as seen by the third voter.
#[derive(Debug, Clone, Copy)]
pub(super) struct VoterView {
    pub(super) seat: NodeIndex,
    /// The time since the node's last heartbeat, at most the third voter's uptime: it may have granted a lease just
    /// before it restarted.
    pub(super) silence: Duration,
    /// The time without heartbeats after which the node's lease has certainly expired.
    pub(super) timeout: Duration,
    pub(super) vote: Option<Vote>,
}

/// The third voter's decision. It has a single field, so that both nodes can never be excluded at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Ballot {
    pub(super) out: Option<NodeIndex>,
}

impl Ballot {
    /// Updates the decision from the latest vote of `mover`, which may ask to exclude `other`.
    pub(super) fn update(&mut self, mover: VoterView, other: VoterView) {
        let Some(word) = mover.vote else { return };
        if mover.silence >= mover.timeout {
            return;
        }
        let undecided = self.out.is_none();
        let Some(ExclusionRequest { cause, .. }) = word.exclusion_request.filter(|motion| motion.against == other.seat)
        else {
            // Only the node that may have acted on an exclusion can lift it.
            self.out = self.out.filter(|out| *out != other.seat || word.misses(other.seat));
            return;
        };
        let granted = match cause {
            _ if other.silence >= other.timeout => true,
            // A node that already knows of the partition was alive after the sign of failure, and may have renewed its
            // lease.
            ExclusionCause::Sign => {
                let unaware = other.vote.is_some_and(|word| !word.misses(mover.seat) && !word.missed);
                undecided && other.silence >= HOST_CHECK_TIME / 2 && unaware
            }
            ExclusionCause::Silence => undecided && !word.isolated && other.vote.is_some_and(|word| word.isolated),
            ExclusionCause::Taken => undecided,
        };
        if granted {
            self.out = Some(other.seat);
        }
    }
}
