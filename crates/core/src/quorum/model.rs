//! Exhaustive model check of the quorum rules, with one group, two nodes and discrete time.
//!
//! Any message may be lost and any voter may crash at any time. The invariant: no node takes over a
//! group that its peer still holds, unless both follow `QuorumRule::Pair`. The decisions are the
//! production code (`QuorumRule`, `Ballot`, `Lease`). systole-sim covers fast failure detection and
//! stalls.

mod daemon;
mod store;

use rustc_hash::FxHashSet;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::hash::Hash;
use systole_types::vote::QuorumRule;

/// The model's parameters, in ticks. The lease counts from sending an acknowledged heartbeat, the
/// timeout from the last one received.
#[derive(Debug, Clone, Copy)]
struct ModelParameters {
    lease: u8,
    timeout: u8,
    mistake: Option<QuorumBug>,
    /// A node may shut down cleanly, and give up its vote.
    promises: bool,
    /// The second node may abstain while it misses its peer, as a stale standby does.
    abstention: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QuorumBug {
    /// The quorum mode changes from `Pair` to `Majority` directly, without a transitional mode.
    NoTransit,
    /// A witness that was restarted calls a node dead at once.
    Forgetful,
    /// A standby does not wait for the lease in the store to expire.
    Blind,
    /// An active node treats a failed store write as a lease renewal.
    Late,
    /// A node leaves a transitional quorum mode before its peer has acknowledged that mode.
    Unconfirmed,
    /// A node that has given up its vote still takes over on a timeout.
    BrokenPromise,
    /// A node that abstains still relies on the witness's earlier vote against its peer.
    KeptVote,
}

/// The value of the field `lead` while a node has received no heartbeat from its peer since it
/// started.
const UNHEARD: i8 = -2;

const CORRECT: ModelParameters = ModelParameters {
    lease: 2,
    timeout: 3,
    mistake: None,
    promises: false,
    abstention: false,
};
/// Also lets nodes give up their vote at shutdown. That multiplies the states, so only the full
/// test tier uses it.
const WITH_PROMISES: ModelParameters = ModelParameters {
    promises: true,
    ..CORRECT
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct QuorumModelNode {
    holds: bool,
    /// This node's counter of quorum mode changes. `lead` is how far ahead the peer's was in its
    /// last heartbeat.
    number: u8,
    lead: i8,
    /// The peer has acknowledged this node's latest change of the quorum mode.
    confirmed: bool,
    /// Whether this node has given up its vote (persisted). `spared` means that the peer has, so
    /// this node needs no lease.
    spares: bool,
    spared: bool,
    /// Ages in ticks: of the peer's last heartbeat, and of our latest heartbeats acknowledged by
    /// the peer and by the witness.
    silent_ticks: u8,
    by_node: u8,
    by_witness: u8,
}

/// The invariant is violated: both nodes hold the group.
#[derive(Debug, PartialEq, Eq)]
struct BothActive;

impl QuorumModelNode {
    fn pair(parameters: ModelParameters) -> [QuorumModelNode; 2] {
        let node = QuorumModelNode {
            lead: 0,
            by_node: 0,
            ..QuorumModelNode::started(0, false, parameters)
        };
        [true, false].map(|holds| QuorumModelNode { holds, ..node })
    }

    /// Returns a node that has just started, and so knows only its persisted state.
    fn started(
        number: u8,
        spares: bool,
        ModelParameters { lease, .. }: ModelParameters,
    ) -> QuorumModelNode {
        let holds = false;
        let confirmed = false;
        let spared = false;
        QuorumModelNode {
            holds,
            number,
            lead: UNHEARD,
            confirmed,
            spares,
            spared,
            silent_ticks: 0,
            by_node: lease,
            by_witness: lease,
        }
    }

    /// The quorum mode counters of this node and its peer, each raised by a full cycle of four to
    /// avoid underflow.
    fn numbers(self) -> (u64, Option<u64>) {
        let number = u64::from(self.number) + 4;
        (
            number,
            number
                .checked_add_signed(self.lead.into())
                .filter(|_| self.lead != UNHEARD),
        )
    }

    fn rule(self) -> QuorumRule {
        let (number, theirs) = self.numbers();
        QuorumRule::in_force(number, theirs)
    }

    fn older(
        self,
        parameters @ ModelParameters { lease, timeout, .. }: ModelParameters,
    ) -> QuorumModelNode {
        let by_node = (self.by_node + 1).min(lease);
        let by_witness = (self.by_witness + 1).min(lease);
        let node = QuorumModelNode {
            silent_ticks: (self.silent_ticks + 1).min(timeout),
            by_node,
            by_witness,
            ..self
        };
        QuorumModelNode {
            holds: node.holds && node.is_leased(parameters),
            ..node
        }
    }

    fn is_leased(self, parameters: ModelParameters) -> bool {
        let from = self
            .rule()
            .lease_from(Reverse(self.by_node), Reverse(self.by_witness));
        self.spared || from.is_none_or(|Reverse(age)| age < parameters.lease)
    }

    /// Receives the peer's heartbeat. If both nodes hold the group, the second one yields.
    fn receive(&mut self, other: QuorumModelNode, second: bool, parameters: ModelParameters) {
        let lead = (other.number + 4 - self.number) % 4;
        assert!(
            lead != 2 || parameters.mistake == Some(QuorumBug::NoTransit),
            "two steps apart: {self:?} {other:?}"
        );
        self.lead = [0, 1, 0, -1][usize::from(lead)];
        self.silent_ticks = 0;
        let knows = other
            .numbers()
            .1
            .is_some_and(|known| known % 4 == u64::from(self.number));
        self.confirmed =
            QuorumRule::of(self.number.into()).is_transition() && (self.confirmed || knows);
        self.spares &= other.silent_ticks != 1;
        if std::mem::take(&mut self.spared) {
            self.by_node = 0;
        }
        self.holds &= !(second && other.holds);
        self.by_node = if other.holds {
            self.by_node
        } else {
            self.by_node.min(other.silent_ticks)
        };
        // The heartbeat may have changed the quorum mode, and the core checks the lease after each
        // input.
        self.holds &= self.is_leased(parameters);
    }

    /// Advances to the next quorum mode, assuming the witness to be up or down as that change
    /// requires.
    fn step(self, parameters: ModelParameters) -> Option<QuorumModelNode> {
        let (number, theirs) = self.numbers();
        let may_step = self.confirmed || parameters.mistake == Some(QuorumBug::Unconfirmed);
        let theirs = theirs
            .filter(|theirs| may_step || !QuorumRule::awaits_confirmation(number, *theirs))?;
        let next = [true, false]
            .into_iter()
            .find_map(|works| QuorumRule::step(number, (theirs, theirs), works));
        let next = (next.filter(|_| self.by_node < parameters.lease)? % 4) as u8;
        Some(match parameters.mistake {
            Some(QuorumBug::NoTransit) => QuorumModelNode {
                number: (next + 1) % 4,
                lead: 0,
                ..self
            },
            _ => QuorumModelNode {
                number: next,
                lead: self.lead - 1,
                confirmed: false,
                ..self
            },
        })
    }

    fn take(
        self,
        other: QuorumModelNode,
        parameters: ModelParameters,
    ) -> Result<QuorumModelNode, BothActive> {
        if self.spares
            && self.rule() != QuorumRule::Pair
            && parameters.mistake != Some(QuorumBug::BrokenPromise)
        {
            return Ok(self);
        }
        let excused = self.rule() == QuorumRule::Pair && other.rule() == QuorumRule::Pair;
        if other.holds && !excused {
            Err(BothActive)
        } else {
            Ok(QuorumModelNode {
                holds: true,
                ..self
            })
        }
    }

    /// The transitions that do not involve the witness. The flag means that the node restarted and
    /// kept only its persisted state.
    fn alone(
        nodes: [QuorumModelNode; 2],
        me: usize,
        parameters: ModelParameters,
    ) -> impl Iterator<Item = ([QuorumModelNode; 2], bool)> {
        let node = nodes[me];
        let other = nodes[1 - me];
        let crashed = QuorumModelNode::started(node.number, node.spares, parameters);
        // The node shuts down cleanly, gives up its vote to the peer, and starts again.
        let left = [
            QuorumModelNode {
                spares: true,
                ..crashed
            },
            QuorumModelNode {
                spared: true,
                silent_ticks: 1,
                ..other
            },
        ];
        let both_majority = [node, other]
            .iter()
            .all(|node| node.rule() == QuorumRule::Majority);
        let left = (parameters.promises
            && both_majority
            && !node.holds
            && !other.spares
            && other.silent_ticks == 0)
            .then_some((left, true));
        let given = [
            QuorumModelNode {
                holds: false,
                ..node
            },
            QuorumModelNode {
                holds: true,
                by_node: 0,
                ..other
            },
        ];
        let given = (node.holds && node.silent_ticks == 0 && other.silent_ticks == 0)
            .then_some((given, false));
        // The node abandons a change of quorum mode that was persisted too late, and crashes before
        // it has restored the previous mode on disk.
        let abandoned = QuorumModelNode { by_node: 0, ..node }
            .step(parameters)
            .filter(|next| QuorumRule::of(next.number.into()).is_transition());
        let abandoned = abandoned.map(|next| {
            (
                [
                    QuorumModelNode {
                        number: next.number,
                        ..crashed
                    },
                    other,
                ],
                true,
            )
        });
        let stepped = node.step(parameters).map(|node| ([node, other], false));
        let all = [
            stepped,
            Some(([crashed, other], true)),
            abandoned,
            given,
            left,
        ];
        all.into_iter()
            .flatten()
            .map(move |([node, other], crashed)| {
                (
                    if me == 0 {
                        [node, other]
                    } else {
                        [other, node]
                    },
                    crashed,
                )
            })
    }
}

/// Returns every reachable state. `steps` appends the successors of a state.
fn explore<S: Eq + Hash + Copy>(
    start: S,
    steps: impl Fn(S, &mut Vec<S>) -> Result<(), BothActive>,
) -> Result<FxHashSet<S>, BothActive> {
    let mut seen = FxHashSet::from_iter([start]);
    let mut open = VecDeque::from([start]);
    let mut next = Vec::new();
    while let Some(state) = open.pop_front() {
        steps(state, &mut next)?;
        open.extend(next.drain(..).filter(|state| seen.insert(*state)));
    }
    Ok(seen)
}

/// Whether a failover has happened. Tests check this because a rule that never fails over would be
/// trivially safe.
fn was_taken([_, node]: [QuorumModelNode; 2], parameters: ModelParameters) -> bool {
    node.holds
        && node.rule() == QuorumRule::Majority
        && node.silent_ticks == parameters.timeout
        && node.by_witness == 0
}

fn mistaken(mistakes: &[QuorumBug]) -> impl Iterator<Item = ModelParameters> {
    let long = ModelParameters {
        lease: CORRECT.timeout + 1,
        ..CORRECT
    };
    let common = [QuorumBug::Unconfirmed, QuorumBug::BrokenPromise].iter();
    mistakes
        .iter()
        .chain(common)
        .map(|bug| ModelParameters {
            mistake: Some(*bug),
            promises: *bug == QuorumBug::BrokenPromise,
            abstention: *bug == QuorumBug::KeptVote,
            ..CORRECT
        })
        .chain([long])
}
