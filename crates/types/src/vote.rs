//! The quorum rules, and the votes that the nodes and the witness exchange in heartbeats (decision
//! 42).
//!
//! A quorum has three voters: two nodes and a third voter, which is a witness or a third node. See
//! systole-core for a node's decisions, and systole-wire for the encoding.

use crate::names::NodeName;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// The quorum configuration of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumSettings {
    #[serde(rename = "voice")]
    pub voter: ThirdVoter,
    /// A digest of the settings that all nodes must share to form a quorum: third voter, node names
    /// and timing.
    pub digest: u32,
    /// Whether this node supports [`Vote::extended`]. False only in recordings from older versions.
    #[serde(default)]
    pub extended: bool,
}

/// The voter that breaks the tie between two nodes.

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ThirdVoter {
    /// There are three nodes.
    Node,
    /// A witness daemon, which answers heartbeats and runs no groups.
    #[serde(rename = "machine")]
    Daemon(NodeName),
    /// A witness store, in which each name can be created only once. While the nodes are in
    /// contact, it is only polled every `look_every`.
    #[serde(rename = "folder")]
    Store {
        name: String,
        look_every: Duration,
        /// The interval between tests that both nodes use the same witness store.
        #[serde(default)]
        challenge_every: Duration,
    },
}

/// This text is hashed into the configuration digests that nodes compare, so it must never change.
impl fmt::Display for ThirdVoter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ThirdVoter::Node => f.write_str("the third node"),
            ThirdVoter::Daemon(name) => write!(f, "the witness {name}"),
            ThirdVoter::Store { name, .. } => write!(f, "the witness {name}"),
        }
    }
}

/// The quorum rule, which says when a failover is allowed and whether an active node needs a lease.
///
/// The nodes cycle through the four rules by incrementing a shared number. They are never more than
/// one step apart, so no node follows `Pair` while another follows `Majority`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QuorumRule {
    /// No quorum. An active node needs no lease, and a pair fails over on a timeout alone.
    Pair,
    /// The transition to `Majority`. An active node needs a lease from another node, and no
    /// failover is allowed.
    Rising,
    /// An active node needs a lease from any other voter, and a failover needs the third voter's
    /// consent.
    Majority,
    /// The transition back to `Pair`, with the same restrictions as `Rising`.
    Falling,
}

impl QuorumRule {
    /// Returns the quorum rule for a value of the nodes' shared counter, which cycles through the
    /// four rules.
    pub fn of(number: u64) -> QuorumRule {
        [
            QuorumRule::Pair,
            QuorumRule::Rising,
            QuorumRule::Majority,
            QuorumRule::Falling,
        ][(number % 4) as usize]
    }

    /// Returns the quorum rule to apply, given both nodes' rule numbers. A node in `Rising` or
    /// `Falling` applies the rule of a peer that is one number away, so failover still works if
    /// that peer cannot persist its next number.
    pub fn in_force(number: u64, peer: Option<u64>) -> QuorumRule {
        match peer {
            Some(peer) if QuorumRule::of(number).is_transition() && peer.abs_diff(number) == 1 => {
                QuorumRule::of(peer)
            }
            _ => QuorumRule::of(number),
        }
    }

    /// Whether a node that is switching quorum on or off must wait for the peer to acknowledge the
    /// node's rule number. Until then the peer may apply the previous rule.
    pub fn awaits_confirmation(number: u64, peer: u64) -> bool {
        QuorumRule::of(number).is_transition() && peer == number
    }

    /// Whether this is a transition between `Pair` and `Majority`.
    pub fn is_transition(self) -> bool {
        matches!(self, QuorumRule::Rising | QuorumRule::Falling)
    }

    /// Returns the quorum rule number that this node should advance to, if any. `lowest` and
    /// `highest` are the extremes of the other nodes' numbers.
    pub fn step(
        number: u64,
        (lowest, highest): (u64, u64),
        third_voter_works: bool,
    ) -> Option<u64> {
        // Catch up in one jump: this node's state was lost or restored from a backup.
        if highest > number + 1 {
            return Some(highest);
        }
        let rests = match QuorumRule::of(number) {
            QuorumRule::Pair => !third_voter_works,
            QuorumRule::Majority => third_voter_works,
            QuorumRule::Rising | QuorumRule::Falling => false,
        };
        (lowest >= number && (highest > number || !rests)).then_some(number + 1)
    }

    /// The start of the lease, given the latest renewals by a node and by the witness. `None` if no
    /// lease is needed.
    pub fn lease_from<M: Ord>(self, by_node: M, by_witness: M) -> Option<M> {
        match self {
            QuorumRule::Pair => None,
            QuorumRule::Majority => Some(by_node.max(by_witness)),
            QuorumRule::Rising | QuorumRule::Falling => Some(by_node),
        }
    }

    /// Whether a failover from an unreachable node is allowed. `seconded` means that the third
    /// voter consents.
    pub fn allows_failover(self, seconded: bool) -> bool {
        self == QuorumRule::Pair || self == QuorumRule::Majority && seconded
    }
}

/// The quorum state that a node persists.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumRecord {
    /// The counter that selects the quorum rule; see `QuorumRule::of`.
    pub number: u64,
    /// The identity of the witness store that both nodes saw. Without it, an empty mount point
    /// would grant every request.
    #[serde(rename = "folder")]
    pub store: Option<u32>,
    /// The last node that was still running when this node shut down. This node has promised not to
    /// vote to exclude it.
    pub spares: Option<NodeIndex>,
}

impl QuorumRecord {
    /// The state of a new node, or one that lost its disk. It assumes `Majority`, because the other
    /// nodes may follow that rule.
    pub const UNKNOWN: QuorumRecord = QuorumRecord {
        number: 2,
        store: None,
        spares: None,
    };
}

/// A node's index in the sorted list of node names, which does not depend on their order in ha.cf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeIndex(pub u8);

impl NodeIndex {
    /// The index of `node` among `nodes`.
    pub fn of(node: &NodeName, nodes: &[NodeName]) -> NodeIndex {
        NodeIndex(
            nodes
                .iter()
                .filter(|other| *other < node)
                .fold(0, |index, _| index.saturating_add(1)),
        )
    }

    /// Returns this node's bit in a set of nodes, or 0 if the index is too large.
    pub fn bit(self) -> u8 {
        1_u8.checked_shl(self.0.into()).unwrap_or(0)
    }
}

/// A voter's quorum state. Every heartbeat repeats it in full, so a lost one does no harm.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Vote {
    /// The sender's [`QuorumSettings::digest`].
    #[serde(rename = "third")]
    pub quorum_digest: u32,
    /// The sender's rule number; see [`QuorumRule::of`].
    pub number: u64,
    /// Whether the sender can use the witness.
    #[serde(rename = "reaches")]
    pub reaches_witness: bool,
    /// Whether the sender wants an immediate reply to this heartbeat.
    #[serde(rename = "asks")]
    pub wants_reply: bool,
    /// A bit mask, indexed by [`NodeIndex`], of the nodes whose heartbeats are overdue at the
    /// sender.
    pub misses: u8,
    /// Whether another node reports that the sender's heartbeats are overdue.
    pub missed: bool,
    #[serde(rename = "motion")]
    pub exclusion_request: Option<ExclusionRequest>,
    /// The node that the sender votes to exclude. It gets no lease from the sender, and its groups
    /// may fail over.
    #[serde(rename = "out")]
    pub excluded: Option<NodeIndex>,
    /// The node that the sender has promised not to vote against; see [`QuorumRecord::spares`].
    pub spares: Option<NodeIndex>,
    /// How soon the sender removes its service addresses after losing both other voters. 0 means
    /// only when its lease expires.
    #[serde(rename = "backs_ms")]
    pub withdrawal_ms: u32,
    /// The latest known entry of the witness store. A witness daemon sends its own identity here.
    #[serde(rename = "folder")]
    pub store: Option<StoreHead>,
    /// Whether the sender supports the extended vote: it understands the fields below, honours
    /// `spares` in a two-node cluster, and applies `QuorumRule::in_force` while quorum is being
    /// switched on or off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extended: bool,
    /// Whether the sender holds no group and gives up its vote, because it is cut off or its data
    /// are stale. It starts no group until another voter has seen this flag cleared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
    /// Set by a witness daemon that cannot persist a write grant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_failed: bool,
    /// The sender's signal to a peer that it cannot reach. A witness daemon sends the peer's signal
    /// here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<ReachSignal>,
    /// The newest value that the sender has written to the witness store. Heartbeat version 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub challenge: Option<StoreChallenge>,
    /// The sender's result from checking the newest test value that its peer wrote to the witness
    /// store. Heartbeat version 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<ChallengeResponse>,
}

/// What a node tells its unreachable peer, through the witness, about the clients' network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReachSignal {
    /// The neighbours have stopped answering the active node.
    CutOff,
    /// The reply to `CutOff` of a standby that reaches a neighbour and can run the groups.
    Offer,
}

/// A random value that one node has written to a numbered entry of the witness store, to test that
/// both nodes use the same store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoreChallenge {
    pub number: u64,
    pub value: u32,
}

/// The peer's result for a [`StoreChallenge`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChallengeResponse {
    pub value: u32,
    /// Whether the peer read the test value from the witness store and, as required, could not
    /// create the same entry again.
    pub passed: bool,
}

impl Vote {
    /// Whether the node is among those that the sender reports as missing.
    pub fn misses(&self, index: NodeIndex) -> bool {
        self.misses & index.bit() != 0
    }
}

/// A request to the third voter to exclude a node from the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExclusionRequest {
    pub against: NodeIndex,
    pub cause: ExclusionCause,
}

/// The reason for a request to exclude a node.

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExclusionCause {
    /// Fast failure detection has declared the node dead before deadtime.
    Sign,
    /// The node has sent no heartbeat for deadtime.
    Silence,
    /// The sender has already taken over the excluded node's groups. This lets a restarted witness
    /// restore its vote.
    Taken,
}

/// The latest numbered entry in a witness store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoreHead {
    /// The store's identity, chosen at random on first use.
    #[serde(rename = "mark")]
    pub identity: u32,
    /// The entry's number, or 0 if the store has no entry yet.
    pub number: u64,
}
