//! The invariants that the simulator checks, how often each applied, and the record of a violation.

use std::fmt;

/// An invariant, by its name in this crate's README.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Invariant {
    /// A group has at most one active node, except under faults that are indistinguishable from a
    /// dead node.
    S1,
    /// A split brain ends as soon as the nodes receive each other's heartbeats.
    S2,
    /// The node with the higher epoch (the group's start counter) wins a split brain, and all nodes
    /// agree on the winner.
    S3,
    /// No group is taken from a live peer whose heartbeats arrive.
    S4,
    /// A node declares a peer dead only after the full timeout, not counting time in which the node
    /// itself was stalled.
    S5,
    /// In a planned move, the group stops on the old node before it starts on the new one.
    S7,
    /// No node takes over a group that failed to stop on a peer.
    S9,
    /// After a stall, a node does not report a group's earlier state until it has inspected the
    /// group again.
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
    /// After some nodes are lost, the remaining nodes agree on the cluster's membership.
    L3,
    /// A returning node rejoins at once.
    L4,
    /// A node sends ARP announcements only for addresses that it has. It repeats them for an
    /// address taken from a peer that turns out to have only stalled.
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
    /// A group that a live node could run is not down for long, even if it has failed on that node
    /// before.
    L13,
    /// A dead service is reported as healthy for no longer than detection takes.
    L14,
    /// Fast failure detection makes the outage of a pause, a blocked port or a rate limit at most
    /// half a second longer.
    L15,
    /// A node takes over from a silent peer only if no quorum is in use, or after the peer's lease
    /// has ended.
    V1,
    /// No node runs without a quorum while another relies on one, and the vote of a working witness
    /// or third node is eventually used.
    V2,
    /// An active node that can reach another voter keeps its lease.
    V3,
    /// A cluster survives the loss of any node if the status of one node has been fine for as long
    /// as a check result stays valid.
    V4,
    /// A node takes no group from a peer while its own warm service (one that runs on all nodes) is
    /// dead. A clean shutdown stops all warm services.
    W1,
    /// Ping results move a group only to a node that reaches a ping node which the active node
    /// cannot reach.
    W2,
    /// Failed probes of neighbouring hosts never move a group off a node that clients can reach,
    /// and no group stays on a node that clients cannot reach.
    W3,
    /// A group that follows a leader starts on the leader's node, and moves with it.
    W4,
    /// A primary that commits has all earlier committed writes. Writes that an operator chose to
    /// give up are kept in a backup.
    D1,
    /// No group is started while it runs on a node that has a fence device.
    D2,
    /// Faults of the standby alone, or of the witness alone, never stop a group.
    H1,
    /// A voluntary move ends with the group served.
    H2,
    /// A refused move has stopped nothing.
    H3,
    /// Maintenance starts and stops nothing.
    C1,
    /// A change interrupts no unchanged resource, unless its plan says so. A refused or rolled-back
    /// change leaves all as it was.
    C2,
    /// A node releases a group only if none of its exclusive resources runs.
    C3,
    /// After the faults end, what runs is what is configured.
    C4,
    /// In a healthy cluster, a new group runs only on its home node.
    C5,
    /// A primary that is restarted during maintenance accepts writes again.
    C6,
    /// With a witness, a group leaves a node whose disk hangs, and on which it cannot stop.
    C7,
    /// Fine needs evidence: a comparison that has not run is named and delays a move, and a change makes a check due.
    O1,
    /// A finding lasts as long as its fault, through reloads, restarts, moves and maintenance.
    O2,
    /// The status says down if, and only if, clients are not served.
    O3,
    /// Nodes that hear each other give one verdict within two heartbeats.
    O4,
    /// A notified outage has the length that clients saw, and the cause that began it.
    O5,
    /// A change in progress is one line, and causes no notification.
    O6,
    /// No two lines of a status contradict each other.
    O7,
}

impl Invariant {
    /// Every invariant, in the order of the README.
    pub const ALL: &[Invariant] = {
        use Invariant::*;
        &[
            S1, S2, S3, S4, S5, S6, S7, S8, S9, S10, S11, S12, S13, S14, L1, L2, L3, L4, L5, L7,
            L8, L9, L10, L11, L12, L13, L14, L15, V1, V2, V3, V4, W1, W2, W3, W4, D1, D2, H1, H2,
            H3, C1, C2, C3, C4, C5, C6, C7, O1, O2, O3, O4, O5, O6, O7,
        ]
    };
}

/// How often the precondition of each invariant held. An invariant that never applied has proved
/// nothing.
///
/// An invariant with a deadline counts once each time that the deadline is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InvariantCounts([u64; Invariant::ALL.len()]);

impl Default for InvariantCounts {
    fn default() -> Self {
        InvariantCounts([0; Invariant::ALL.len()])
    }
}

impl InvariantCounts {
    /// Records that an invariant applied once more.
    pub fn count(&mut self, invariant: Invariant) {
        self.count_if(invariant, true);
    }

    pub(crate) fn count_if(&mut self, invariant: Invariant, applies: bool) {
        self.0[invariant as usize] += u64::from(applies);
    }

    /// Returns how often an invariant applied.
    pub fn times(&self, invariant: Invariant) -> u64 {
        self.0[invariant as usize]
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &InvariantCounts) {
        for (sum, times) in self.0.iter_mut().zip(other.0) {
            *sum += times;
        }
    }
}

impl fmt::Display for InvariantCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<String> = Invariant::ALL
            .iter()
            .map(|invariant| format!("{invariant:?} {}", self.times(*invariant)))
            .collect();
        f.write_str(&counts.join(", "))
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
        write!(
            f,
            "{:?} broken at {:.3} s: {}",
            self.invariant,
            self.at as f64 / 1e9,
            self.what
        )
    }
}
