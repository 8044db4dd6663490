//! The oracle, which checks invariants against the actual state and the frames actually delivered,
//! not against what nodes believe. See run.rs for the liveness checks that need all faults
//! repaired.

mod beats;
mod changes;
mod claims;
mod commands;
mod differential;
mod doubts;
mod early;
mod exemption;
pub(crate) mod final_checks;
mod invariant;
mod jobs;
mod links;
mod numbers;
mod observations;
pub mod outage;
pub mod placement;
mod quorum;
pub mod ready;
mod reported_health;
mod shutdown;
mod split_brain;
pub mod verdicts;

pub use changes::ChangeDemands;
pub use exemption::ExcusedShares;
pub use invariant::{Invariant, InvariantCounts, InvariantViolation};
use numbers::SequenceMap;
use placement::manual;
pub(crate) use split_brain::ActiveNode;
use split_brain::ObservedSplitBrain;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use systole_types::{
    Assertion, Beat, ClaimState, Generation, GroupId, Message, MessageBody, NodeName, Sequence,
    Timing,
};

/// A frame that was sent longer ago than this is a replay.
const FRESH_NS: u64 = 3_000_000_000;
/// The largest gap in sequence numbers for which a node requests retransmission.
const MISSED_MAX: u64 = 250;
/// A message whose sequence number jumps this far ahead may be forged. It is not trusted until
/// messages with the expected numbers stop arriving.
const FAR: u64 = 500;

type MessageNumber = (Generation, Sequence);

/// The newest message from one node that was delivered to another, not counting replays.
#[derive(Debug, Clone, Default)]
struct LastReceived {
    number: (Generation, Sequence),
    at: u64,
    /// When the message arrived, in the receiver's running time (its clock minus stalls).
    own_time: u64,
    claims: Vec<(GroupId, ClaimState)>,
    /// When the first message from this run of the sender's daemon arrived, in the receiver's
    /// running time.
    incarnation_since: u64,
}

/// The newest heartbeat of one node that ever reached another, including replays.
#[derive(Debug, Clone, Default)]
struct LatestBeat {
    number: MessageNumber,
    /// The groups that this heartbeat reports as blocked by a failed stop.
    blocked: BTreeSet<GroupId>,
    /// The heartbeat that arrived last, to recognise its duplicates from other links.
    beat: Option<Arc<Beat>>,
    /// The heartbeat with the highest number, which a replay does not replace.
    highest: Option<Arc<Beat>>,
}

/// Observes a whole simulation, and records the first violated invariant.
#[derive(Debug, Clone)]
pub struct InvariantOracle {
    timing: Timing,
    received: Vec<Vec<Option<LastReceived>>>,
    /// When each node sent each message.
    sent_at: Vec<SequenceMap<u64>>,
    newest: Vec<(Generation, Sequence)>,
    doubled: Vec<Option<ObservedSplitBrain>>,
    /// The nodes whose disk or wall clock was damaged. They may reuse old generation and sequence
    /// numbers until a peer corrects them.
    forgetful: Vec<bool>,
    /// When each node lost its saved state. A message sent at exactly that time still comes from
    /// the daemon's previous run.
    forgot_at: Vec<u64>,
    /// By receiver and sender, the highest message number that was forged, reused, or received
    /// before the receiver restarted. The receiver may ignore the sender's messages up to that
    /// number.
    doubted: Vec<Vec<(Generation, Sequence)>>,
    /// The newest heartbeat, by receiver and sender.
    latest: Vec<Vec<LatestBeat>>,
    /// When a switch port was last blocked or unblocked.
    pub(crate) ports_at: Option<u64>,
    /// When each node last received a forged or replayed frame.
    pub(crate) forged_at: Vec<Option<u64>>,
    /// When a clone of each node last sent a heartbeat. `None` once its peers have recovered.
    pub(crate) cloned_at: Vec<Option<u64>>,
    /// On which node, and when, an operator last ended maintenance.
    maintenance_ended: Option<(usize, u64)>,
    /// The groups that an operator has moved.
    pub(crate) placed: BTreeMap<usize, manual::ManualPlacement>,
    /// The groups that were handed over to their active node, and whether by a switchover.
    pub(crate) handed_over: BTreeMap<usize, bool>,
    /// The groups whose last stop was an operator's.
    pub(crate) stopped_by_operator: BTreeSet<GroupId>,
    pub(crate) claims: Vec<claims::ClaimHistory>,
    pub(crate) observations: Vec<observations::NodeObservations>,
    /// The number of status requests that this invariant checker has sent to nodes.
    statuses: u64,
    answered: u64,
    /// The number of replay attacks for which the core's decisions were compared with and without
    /// the replay.
    compared: u32,
    /// The number of stops for lack of quorum.
    lease_losses: u64,
    /// The number of stops for lack of carrier.
    carrier_losses: u64,
    /// When the addresses expire that a node has last ceased to renew, by its clock.
    pub(crate) addresses_expire_at: u64,
    pub applied: InvariantCounts,
    pub changes: ChangeDemands,
    /// The node that runs all groups and must keep them, because faults are injected only
    /// elsewhere.
    pub spared: Option<usize>,
    /// The single move that a simulation makes, if nothing else can move a group.
    single_move: Option<placement::moves::SingleMove>,
    found: Option<InvariantViolation>,
}

impl InvariantOracle {
    pub(crate) fn new(nodes: usize, groups: usize, timing: Timing) -> InvariantOracle {
        InvariantOracle {
            timing,
            received: vec![vec![None; nodes]; nodes],
            sent_at: vec![SequenceMap::default(); nodes],
            newest: vec![(Generation(0), Sequence(0)); nodes],
            doubled: vec![None; groups],
            forgetful: vec![false; nodes],
            forgot_at: vec![0; nodes],
            doubted: vec![vec![(Generation(0), Sequence(0)); nodes]; nodes],
            latest: vec![vec![Default::default(); nodes]; nodes],
            ports_at: None,
            forged_at: vec![None; nodes],
            cloned_at: vec![None; nodes],
            maintenance_ended: None,
            placed: BTreeMap::new(),
            handed_over: BTreeMap::new(),
            stopped_by_operator: BTreeSet::new(),
            claims: vec![claims::ClaimHistory::default(); nodes],
            observations: vec![observations::NodeObservations::default(); nodes],
            statuses: 0,
            answered: 0,
            compared: 0,
            lease_losses: 0,
            carrier_losses: 0,
            addresses_expire_at: 0,
            applied: InvariantCounts::default(),
            changes: ChangeDemands::default(),
            spared: None,
            single_move: None,
            found: None,
        }
    }

    /// The first broken rule, if there is one.
    pub(crate) fn verdict(&self) -> Result<(), InvariantViolation> {
        self.found.clone().map_or(Ok(()), Err)
    }

    /// Records that an address has expired on a stalled node.
    pub(crate) fn note_lapse(&mut self, node: usize, group: usize) {
        self.observations[node].lapsed.insert(group);
        self.applied.count(Invariant::S6);
    }

    /// Notes a broken rule; only the first one counts.
    pub fn violate(&mut self, invariant: Invariant, at: u64, what: String) {
        self.found.get_or_insert(InvariantViolation {
            invariant,
            at,
            what,
        });
    }

    /// Records that a node's guard (the check that vetoes unsafe outputs of the core) has fired.
    /// That is a violation even if no harm resulted.
    pub(crate) fn asserted(
        &mut self,
        rule: Assertion,
        now: u64,
        (index, node): (usize, &NodeName),
        what: &str,
    ) {
        // A forged heartbeat can make the node's safety guard believe that a peer runs the group.
        // The guard may then rightly veto a start, for one `deadtime`.
        if matches!(rule, Assertion::S4 | Assertion::S7) && self.may_believe_forgery(index, now) {
            return;
        }
        let invariant = match rule {
            Assertion::S4 => Invariant::S4,
            Assertion::S7 => Invariant::S7,
            Assertion::S11 => Invariant::S11,
            Assertion::S12 => Invariant::S12,
            Assertion::M1 => Invariant::H3,
        };
        // `cargo xtask mutants` recognises this prefix in the simulator's output.
        self.violate(invariant, now, format!("the guard of {node}: {what}"));
    }

    pub(crate) fn cannot_be_sent(&mut self, now: u64, node: &NodeName, why: &str) {
        self.violate(
            Invariant::L8,
            now,
            format!("{node} sends a message that cannot be encoded: {why}"),
        );
    }

    pub(crate) fn endless_loop(&mut self, now: u64, node: &NodeName) {
        self.violate(
            Invariant::L8,
            now,
            format!("{node} is in an endless loop: it produces outputs while no time passes"),
        );
    }

    /// Records that a node has lost its saved generation (start counter), so its message numbers
    /// may go backwards at its next start.
    pub(crate) fn forgets(&mut self, node: usize, now: u64) {
        self.forgetful[node] = true;
        self.forgot_at[node] = now;
    }

    pub(crate) fn is_forgetful(&self, node: usize) -> bool {
        self.forgetful[node]
    }

    pub(crate) fn forged(&mut self, to: usize, from: usize, forged: &Message, now: u64) {
        self.forged_at[to] = Some(now);
        let (Some(generation), Some(sequence)) = (forged.generation, forged.sequence) else {
            return;
        };
        let known = &mut self.doubted[to][from];
        *known = (*known).max((generation, sequence));
    }

    /// Returns whether the node has received a forged or replayed frame within `deadtime`.
    pub(crate) fn may_believe_forgery(&self, node: usize, now: u64) -> bool {
        let dead = crate::run::nanos(self.timing.deadtime()) / 100 * 102;
        self.forged_at[node].is_some_and(|at| now.saturating_sub(at) <= dead)
    }

    /// Returns whether replayed frames may look newer to the node than the real ones of `peer`, whose
    /// generation has gone backwards.
    pub(crate) fn may_believe_older_run(&self, node: usize, peer: usize, now: u64) -> bool {
        self.forgetful[peer] && self.may_believe_forgery(node, now)
    }

    pub(crate) fn booted(&mut self, node: usize, generation: u64, now: u64, name: &NodeName) {
        if self.newest[node].0.0 >= generation && !self.forgetful[node] {
            let what = format!(
                "{name} begins generation {generation} after {}",
                self.newest[node].0.0
            );
            self.violate(Invariant::S11, now, what);
        }
        for (other, received) in self.received[node].iter_mut().enumerate() {
            // The restarted node may have saved the peer's last message number, and then rejects
            // older messages that are still in flight.
            let number = received
                .take()
                .map_or_else(Default::default, |received| received.number);
            self.doubted[node][other] = self.doubted[node][other].max(number);
        }
        self.latest[node].fill_with(Default::default);
        self.claims[node] = claims::ClaimHistory::default();
        self.observations[node] = observations::NodeObservations::default();
    }

    /// Records a sent message, and checks that message numbers only grow (invariant S11). `newest`
    /// is the sequence number of the node's newest heartbeat.
    pub(crate) fn note_sent(
        &mut self,
        node: usize,
        message: &Message,
        newest: Option<Sequence>,
        now: u64,
    ) {
        let (Some(generation), Some(sequence)) = (message.generation, message.sequence) else {
            return;
        };
        let before = self.newest[node];
        if self.forgetful[node] {
            // A node that lost its state may reuse message numbers, but only until it exceeds the
            // highest that it sent before.
            self.forgetful[node] = (generation, sequence) <= before || now == self.forgot_at[node];
            self.newest[node] = before.max((generation, sequence));
            self.sent_at[node].overwrite((generation, sequence), now);
            return;
        }
        self.applied.count(Invariant::S11);
        let is_newest =
            newest == Some(sequence) && matches!(message.body, MessageBody::Status { .. });
        if generation < before.0 || is_newest && (generation, sequence) <= before {
            let what = format!(
                "{} sends {generation:?} {sequence:?} after {before:?}",
                message.from
            );
            self.violate(Invariant::S11, now, what);
        }
        self.newest[node] = before.max((generation, sequence));
        self.sent_at[node].note((generation, sequence), now);
    }

    /// Returns whether `node` acknowledges messages from the current run of `other`'s daemon. A
    /// restarted peer is not trusted at once, especially while its older messages are being
    /// replayed.
    fn trusts_incarnation(&self, node: usize, other: usize) -> bool {
        let acknowledged = self.observations[node]
            .acknowledged
            .get(&other)
            .map(|(known_generation, _)| *known_generation);
        self.received[node][other]
            .as_ref()
            .is_some_and(|received| Some(received.number.0) == acknowledged)
    }

    /// Returns whether the node certainly never sent a message with this number. False for numbers
    /// older than the recorded history.
    fn never_sent(&self, node: usize, number: (Generation, Sequence)) -> bool {
        let sent = &self.sent_at[node];
        sent.get(number).is_none() && sent.first().is_none_or(|first| first < number)
    }

    /// Returns whether the node's messages are unreliable, because it was cloned or its message
    /// numbers have gone backwards.
    fn doubtful(&self, node: usize) -> bool {
        self.cloned_at[node].is_some() || self.forgetful[node]
    }

    /// Was the message sent shortly before it arrived?
    fn is_fresh(&self, from: usize, number: (Generation, Sequence), arrived: u64) -> bool {
        self.sent_at[from]
            .get(number)
            .is_some_and(|at| arrived.checked_sub(*at).is_some_and(|age| age < FRESH_NS))
    }

    /// Records a message that reached the host at `arrived`, and is read by the core at `now`.
    pub(crate) fn received(
        &mut self,
        to: usize,
        from: usize,
        message: &Message,
        (arrived, now): (u64, u64),
        own_time: u64,
    ) {
        let (Some(generation), Some(sequence)) = (message.generation, message.sequence) else {
            return;
        };
        let number = (generation, sequence);
        if let MessageBody::Status {
            beat: Some(beat), ..
        } = &message.body
            && !self.latest[to][from]
                .beat
                .as_ref()
                .is_some_and(|last| Arc::ptr_eq(last, beat))
        {
            self.claims[to].note_any_beat(from, beat);
            self.note_latest(to, from, number, beat);
        }
        if self.forgetful[from] {
            // The sender is about to raise its generation (start counter), after which delayed
            // messages with the current generation are rejected.
            self.doubted[to][from] = self.doubted[to][from].max(number);
        }
        if number <= self.doubted[to][from] {
            self.claims[to].doubt(from);
            self.observations[to].establish_incarnation(from, message);
            // Forget the group states that the sender reported earlier, unless this message is
            // older than that report.
            self.received[to][from].take_if(|known| known.number < number);
            return;
        }
        // Use the arrival time: a frame that waited for a stalled process is not a replay.
        let fresh = self.is_fresh(from, number, arrived);
        match &message.body {
            MessageBody::Status {
                beat: Some(beat), ..
            } if fresh => {
                self.claims[to].received(from, number, beat);
                self.observations[to].note_held_groups(beat, now);
            }
            _ if !fresh => {
                self.claims[to].note_replayed(from, number);
                self.observations[to].establish_incarnation(from, message);
            }
            _ => {}
        }
        let known = &mut self.received[to][from];
        // Count the sender's generation (start counter) as known only if a heartbeat carried it,
        // not if it was merely read from disk. The node may have rejected a doubted heartbeat.
        let latest = &self.latest[to][from];
        let before = if latest.beat.is_some() && latest.number > self.doubted[to][from] {
            latest.number.0
        } else {
            Generation::default()
        };
        let known_generation = known.as_ref().map_or(before, |known| known.number.0);
        // A shutdown message that follows a restart or too many missed messages takes effect only
        // once a heartbeat has arrived.
        let missed = known
            .as_ref()
            .map_or(0, |known| sequence.0.saturating_sub(known.number.1.0));
        let alone = message.body == MessageBody::ShutDone
            && (known_generation != generation || missed > MISSED_MAX);
        if !fresh || !self.observations[to].accept_if_newest(from, number, alone) {
            return;
        }
        let claims = match &message.body {
            MessageBody::Status {
                beat: Some(beat), ..
            } => beat.claims.iter().map(|c| (c.group, c.state)).collect(),
            MessageBody::ShutDone => Vec::new(),
            _ => {
                self.observations[to].other_message_at.insert(from, now);
                return;
            }
        };
        // A large jump in the sequence number is treated like a restart of the sender, which is not
        // trusted at once.
        let near = |known: &LastReceived| sequence.0.saturating_sub(known.number.1.0) <= FAR;
        let same = known
            .as_ref()
            .filter(|known| known.number.0 == generation && near(known));
        let incarnation_since = same.map_or(own_time, |known| known.incarnation_since);
        *known = Some(LastReceived {
            number,
            at: now,
            own_time,
            claims,
            incarnation_since,
        });
    }
}

#[cfg(test)]
mod tests;
