//! The invariants that the oracle checks, and the record of a violation.

use std::fmt;

/// An invariant, by its name in this crate's README.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Invariant {
    /// A group has at most one active node, except under faults that are indistinguishable from a dead node.
    S1,
    /// A split brain ends as soon as the nodes receive each other's heartbeats.
    S2,
    /// The node with the higher epoch wins a split brain, and all nodes agree on that.
    S3,
    /// No group is taken from a live peer whose heartbeats arrive.
    S4,
    /// No peer is declared dead before its timeout has passed in the observer's own running time.
    S5,
    /// Planned moves stop before they start.
    S7,
    /// No node takes over a group that failed to stop on a peer.
    S9,
    /// After a stall, a node repeats no earlier claim until it has inspected the group again.
    S6,
    /// A failed start is not retried too soon, and a group is not started after a failed stop.
    S8,
    /// Groups fail back only when that is configured and due.
    S10,
    /// Generations and sequence numbers only grow.
    S11,
    /// Duplicate and outdated messages have no effect.
    S12,
    /// No message is received that was never sent.
    S13,
    /// After all faults are repaired, all nodes receive each other's heartbeats.
    S14,
    /// Failover from a dead node completes in time.
    L1,
    /// Without further faults every group runs exactly once.
    L2,
    /// The remaining nodes agree, whatever has become of the others.
    L3,
    /// A returning node rejoins at once.
    L4,
    /// A node announces only addresses that it holds. It announces again what it took from a peer
    /// that was only stalled.
    L5,
    /// A node that shuts down cleanly hands over at once.
    L7,
    /// Nothing moves in a healthy cluster.
    L8,
    /// Heartbeats are sent on time, whatever agents do.
    L9,
    /// The operator is answered at once.
    L10,
    /// A failed service is restarted, moved or stopped at once.
    L11,
    /// A group is handed over only to a node that can run it.
    L12,
    /// A group that a live node could run is not down for long, whatever failed there before.
    L13,
    /// A dead service is reported as healthy for no longer than detection takes.
    L14,
    /// Fast failure detection makes the outage of a pause, a blocked port or a rate limit at most half a second longer.
    L15,
    /// Silence justifies a takeover only under the two-node rule, or after the active node's lease has ended.
    V1,
    /// No node uses the two-node rule while another uses the majority rule, and a working third voter is eventually
    /// counted.
    V2,
    /// An active node that can reach another voter keeps its lease.
    V3,
    /// A pair whose nodes have reported a healthy quorum for the lifetime of its evidence survives the loss of either node.
    V4,
    /// A node whose warm service is dead takes no group from a peer, and a clean shutdown stops all warm services.
    W1,
    /// A group moves because of ping nodes only if its target reaches one that the active node does not.
    W2,
    /// Neighbour probes move no group off a node that clients reach, and no group stays on a node that they do not.
    W3,
    /// A group that follows a leader starts on the leader's node, and moves with it.
    W4,
    /// A primary that commits has all earlier committed writes. Writes that an operator has overridden are kept in a
    /// backup.
    D1,
    /// No group is started while it runs on a node that has a fence device.
    D2,
}

impl Invariant {
    /// Does the invariant demand a placement without allowing for a wait for a write grant or a fence?
    pub(super) fn ignores_data(self) -> bool {
        use Invariant::{L1, L7, L12, L13, S8, S10, W2, W3, W4};
        matches!(self, L1 | L7 | L12 | L13 | S8 | S10 | W2 | W3 | W4)
    }
}

/// A rule that was broken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvariantViolation {
    /// The violated invariant.
    pub invariant: Invariant,
    /// The world time in nanoseconds.
    pub at: u64,
    /// A description for developers.
    pub what: String,
}

impl fmt::Display for InvariantViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `cargo xtask mutants` parses this line in the simulator's output.
        write!(f, "{:?} broken at {:.3} s: {}", self.invariant, self.at as f64 / 1e9, self.what)
    }
}
