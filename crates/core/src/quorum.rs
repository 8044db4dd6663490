//! This node's quorum state: the rule in force, the replies of the other voters, and the lease
//! (decision 42).
//!
//! Used only with a witness or a third node. See [`systole_types::vote`] for the types that voters
//! exchange, and cluster/quorum.rs for how its decisions are applied.

mod ballot;
mod challenge;
mod cut_off_standby;
mod exchange;
mod exclusion;
mod grant_holder;
mod isolation;
mod last_node;
mod lease;
#[cfg(test)]
mod model;
mod port_check;
mod report;
mod stale_standby;
mod store_requests;
mod store_view;
mod transitions;
pub(crate) mod witness;
mod yielding;

pub(crate) use exclusion::misses_too;
pub(crate) use lease::{Lease, LeaseAction};

use ballot::Ballot;
use challenge::state::ChallengeState;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use store_view::StoreView;
use systole_types::names::{GroupId, Sequence};
use systole_types::time::Moment;
use systole_types::vote::{NodeIndex, QuorumRecord, ReachSignal, Vote};

/// How many sent heartbeats are remembered. This exceeds the number sent during the slowest round
/// trip.
const SENT_HISTORY_MAX: usize = 128;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct QuorumState {
    /// The persisted agreement between the nodes on whether a quorum is in force, which this node
    /// follows and announces.
    agreed: QuorumRecord,
    /// Our first heartbeat that announced the latest change of the quorum mode.
    #[serde(default)]
    announced: Option<Sequence>,
    /// How many steps the peer has taken to switch the quorum on or off, if it supports the newer
    /// vote format.
    #[serde(default)]
    peer_number: Option<u64>,
    persistence: RulePersistence,
    /// The sequence numbers and send times of our recent heartbeats.
    sent: VecDeque<(Sequence, Moment)>,
    /// When we sent the latest heartbeat that another node acknowledged and, below, that the
    /// witness acknowledged.
    renewed_by_node: Option<Moment>,
    renewed_by_witness: Option<Moment>,
    witness: WitnessContact,
    store: StoreView,
    #[serde(default)]
    challenges: ChallengeState,
    /// This node's vote as the third voter, in a cluster of three nodes.
    ballot: Ballot,
    /// When a peer seemed to fail, as by carrier loss or unanswered pings, if no peer or witness
    /// has replied since. This node may be the one that is cut off.
    unanswered_sign_at: Option<Moment>,
    /// The last time at which this node had addresses that it withdraws when it is cut off.
    #[serde(default)]
    withdrawal_promised_at: Option<Moment>,
    /// When the hands (worker) process died while pinging the peers to detect a partition, which
    /// they rely on. Its successor cannot detect one that has already begun, so this node must
    /// assume that it may be cut off. Also set by a host probe that ends unanswered, and by a
    /// lost serial signal that raises no other suspicion.
    #[serde(default)]
    probes_lost: Option<Moment>,
    /// Groups whose service addresses are withdrawn until a voter replies. Their services keep
    /// running.
    #[serde(rename = "withheld")]
    disabled_groups: Vec<GroupId>,
    /// Groups that run without a lease, because this node has their write grant.
    #[serde(default)]
    kept_by_grant: Vec<GroupId>,
    /// Set while the peer's heartbeats are missing on a service network.
    #[serde(default)]
    port_check: Option<port_check::PortCheck>,
    /// Whether a primary on this node lacked its replica at the last reconciliation.
    #[serde(default)]
    lacks_replica: bool,
    /// The signal that the peer last sent through the witness, and when it was received.
    #[serde(default)]
    received_signal: Option<(ReachSignal, Moment)>,
    /// Whether this node may run without quorum, because an operator forced it or all peers shut
    /// down cleanly.
    overridden: bool,
    /// Whether `overridden` is set because the last peer gave up its vote at shutdown.
    #[serde(default)]
    spared: bool,
    /// The value to announce as [`Vote::isolated`]. `rejoined` is the first heartbeat sent after it
    /// was last cleared.
    #[serde(default)]
    isolated: bool,
    #[serde(default)]
    rejoined: Option<Sequence>,
    /// Whether this stale standby has given up its vote, and when it last took that back. The
    /// witness may have revoked any vote that it gave this node before then.
    #[serde(default)]
    abstains: bool,
    #[serde(default)]
    abstention_ended_at: Option<Moment>,
    /// When an operator overrode the quorum, while the override is pending. A voter that has just
    /// failed still looks present for a while.
    #[serde(default)]
    override_requested: Option<Moment>,
    /// The vote to send in the next heartbeat. `requesting_since` is when it began to request a
    /// reply.
    vote: Option<Vote>,
    requesting_since: Option<Moment>,
}

/// Whether the record that says if a quorum is in force is confirmed to be on disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
enum RulePersistence {
    #[default]
    Unknown,
    Writing(Moment),
    Written,
}

/// The state of this node's contact with the witness.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct WitnessContact {
    /// The send time of the latest request that the witness answered, whether or not it granted a
    /// lease.
    answered: Option<Moment>,
    /// The node that the witness excluded in its latest reply.
    excluded: Option<NodeIndex>,
    /// The random ID of a witness daemon, if it records which node may write without its replica.
    #[serde(default)]
    identity: Option<u32>,
    /// Since when the witness has answered without interruption.
    steady_since: Option<Moment>,
    /// When this node was last partitioned from its peer. Losing the witness at that time does not
    /// mean that the witness failed.
    partitioned_at: Option<Moment>,
    /// When this standby last lacked both the witness and the heartbeats on its service network.
    #[serde(default)]
    cut_off_at: Option<Moment>,
    /// The witness store's latest error, for display.
    error: Option<String>,
    /// The number of requests in a row that a store has failed.
    #[serde(default)]
    failures: u32,
    /// The latest reply of a witness daemon, if it has the fields of [`Vote::extended`].
    #[serde(default)]
    extended: Option<Vote>,
}

impl QuorumState {
    pub(crate) fn remembered(agreed: QuorumRecord) -> QuorumState {
        QuorumState {
            agreed,
            ..QuorumState::default()
        }
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    pub(crate) fn disables_addresses_of(&self, group: GroupId) -> bool {
        self.disabled_groups.contains(&group)
    }

    pub(crate) fn record_sent(&mut self, number: Sequence, now: Moment) {
        if self.vote.is_none() {
            return;
        }
        if self.sent.len() >= SENT_HISTORY_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((number, now));
        if self
            .vote
            .is_some_and(|vote| vote.number == self.agreed.number)
        {
            self.announced.get_or_insert(number);
        }
    }

    /// Forgets the sent heartbeats, because this node's sequence numbers are restarting.
    pub(crate) fn forget_sent(&mut self) {
        self.sent.clear();
        // Every heartbeat with the new numbering is sent after this node was last cut off, so
        // `rejoined` is not needed.
        self.announced = None;
        self.rejoined = None;
    }

    fn sent_at(&self, number: Sequence) -> Option<Moment> {
        self.sent
            .iter()
            .rev()
            .find(|(sequence, _)| *sequence == number)
            .map(|(_, at)| *at)
    }
}
