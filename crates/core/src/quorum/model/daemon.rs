//! The quorum model with a witness daemon.

use super::{
    BothActive, CORRECT, ModelParameters, QuorumBug, QuorumModelNode, WITH_PROMISES, explore,
    mistaken, was_taken,
};
use crate::quorum::ballot::{Ballot, VoterView};
use rustc_hash::FxHashSet;
use std::time::Duration;
use systole_types::vote::{ExclusionCause, ExclusionRequest, NodeIndex, Vote};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct WitnessModelState {
    nodes: [QuorumModelNode; 2],
    /// For each node, whether the witness's latest reply excludes its peer.
    seconded: [bool; 2],
    ballot: Ballot,
    /// For each node, the ticks since the witness received its last heartbeat.
    silent_ticks: [u8; 2],
    /// Whether the second node abstains, and whether its last heartbeat to reach the witness said so.
    abstains: bool,
    abstention_heard: bool,
}

/// The node that may abstain.
const STANDBY: usize = 1;

fn seat(node: usize) -> NodeIndex {
    NodeIndex(node as u8)
}

impl WitnessModelState {
    /// Delivers to the witness the vote of a node that has had no heartbeat from its peer for
    /// `silent` ticks.
    fn witness_receives(
        &mut self,
        me: usize,
        silent: u8,
        moves: bool,
        parameters: ModelParameters,
    ) {
        self.silent_ticks[me] = 0;
        let misses = if silent >= parameters.timeout {
            seat(1 - me).bit()
        } else {
            0
        };
        let exclusion = moves.then_some(ExclusionRequest {
            against: seat(1 - me),
            cause: ExclusionCause::Silence,
        });
        if me == STANDBY {
            self.abstention_heard = self.abstains;
        }

        let ticks = |count: u8| Duration::from_secs(count.into());
        let voter = |node: usize, vote: Vote| VoterView {
            index: seat(node),
            silence: ticks(self.silent_ticks[node]),
            timeout: ticks(parameters.timeout),
            vote: Some(Vote {
                isolated: node == STANDBY && self.abstention_heard,
                ..vote
            }),
        };
        let vote = Vote {
            misses,
            exclusion_request: exclusion,
            ..Vote::default()
        };
        let sender = voter(me, vote);
        let other = voter(1 - me, Vote::default());
        self.ballot.lift_for_isolated(sender, other);
        self.ballot.update(sender, other);
    }

    /// Returns the state after the standby has begun or ceased to abstain, if it may.
    fn toggle_abstention(self, parameters: ModelParameters) -> Option<WitnessModelState> {
        let standby = self.nodes[STANDBY];
        if !parameters.abstention || standby.holds || standby.silent_ticks < parameters.timeout {
            return None;
        }

        let mut next = self;
        next.abstains = !self.abstains;
        next.seconded[STANDBY] &= parameters.mistake == Some(QuorumBug::KeptVote);
        Some(next)
    }

    /// Advances one tick. `passes` has a delivery bit for each of the six directions; messages
    /// carry the state from the start of the tick.
    fn tick(self, passes: u8, parameters: ModelParameters) -> WitnessModelState {
        let silent_ticks = self
            .silent_ticks
            .map(|age| (age + 1).min(parameters.timeout));
        let before = WitnessModelState {
            nodes: self.nodes.map(|node| node.older(parameters)),
            silent_ticks,
            ..self
        };
        let mut next = before;
        for me in 0..2 {
            let passes = |way: usize| passes >> (2 * way + me) & 1 == 1;
            if passes(0) {
                next.nodes[me].receive(before.nodes[1 - me], me == 1, parameters);
                next.abstains &= me != STANDBY;
            }
            if passes(1) {
                next.seconded[me] = next.ballot.excluded == Some(seat(1 - me));
                if next.ballot.excluded != Some(seat(me)) {
                    next.nodes[me].by_witness =
                        next.nodes[me].by_witness.min(before.silent_ticks[me]);
                }
            }
            if passes(2) {
                next.witness_receives(me, before.nodes[me].silent_ticks, false, parameters);
            }
        }
        next
    }

    fn steps(
        self,
        parameters: ModelParameters,
        next: &mut Vec<WitnessModelState>,
    ) -> Result<(), BothActive> {
        next.extend((0..64).map(|passes| self.tick(passes, parameters)));
        next.extend(self.toggle_abstention(parameters));
        for (me, node) in self.nodes.into_iter().enumerate() {
            for (nodes, crashed) in QuorumModelNode::alone(self.nodes, me, parameters) {
                let mut state = WitnessModelState { nodes, ..self };
                state.seconded[me] &= !crashed;
                state.abstains &= !(crashed && me == STANDBY);
                next.push(state);
            }
            if me == STANDBY && self.abstains {
                continue;
            }
            // An active node may ask at any time, to get its own vote back.
            if node.silent_ticks < parameters.timeout && !node.holds {
                continue;
            }
            let mut asked = self;
            asked.witness_receives(me, node.silent_ticks, true, parameters);
            if asked.ballot.excluded == Some(seat(1 - me)) {
                asked.seconded[me] = true;
                asked.nodes[me].by_witness = 0;
                next.push(asked);
            }
            if !node.holds
                && node
                    .rule()
                    .allows_failover(self.seconded[me] && node.by_witness < parameters.lease)
            {
                let mut state = self;
                state.nodes[me] = node.take(self.nodes[1 - me], parameters)?;
                next.push(state);
            }
        }
        let age = if parameters.mistake == Some(QuorumBug::Forgetful) {
            parameters.timeout
        } else {
            0
        };
        next.push(WitnessModelState {
            ballot: Ballot::default(),
            silent_ticks: [age; 2],
            abstention_heard: false,
            ..self
        });
        Ok(())
    }
}

fn play(parameters: ModelParameters) -> Result<FxHashSet<WitnessModelState>, BothActive> {
    let start = WitnessModelState {
        nodes: QuorumModelNode::pair(parameters),
        seconded: [false; 2],
        ballot: Ballot::default(),
        silent_ticks: [0; 2],
        abstains: false,
        abstention_heard: false,
    };
    explore(start, |state, next| state.steps(parameters, next))
}

#[test]
fn witness_daemon_prevents_split_brain_despite_loss_and_crashes() {
    let states = play(CORRECT).unwrap_or_default();
    assert!(!states.is_empty(), "two nodes hold the group");
    assert!(
        states
            .iter()
            .any(|state| state.seconded[1] && was_taken(state.nodes, CORRECT))
    );
}

#[test]
fn each_injected_bug_is_found_with_a_witness_daemon() {
    mistaken(&[
        QuorumBug::NoTransit,
        QuorumBug::Forgetful,
        QuorumBug::KeptVote,
    ])
    .for_each(|parameters| assert!(play(parameters).is_err(), "{parameters:?}"));
}

#[test]
fn giving_up_a_vote_causes_no_split_brain() {
    let states = play(WITH_PROMISES).unwrap_or_default();
    assert!(
        states
            .iter()
            .any(|state| state.nodes[0].spared && state.nodes[0].holds)
    );
}

#[test]
fn an_abstaining_standby_causes_no_split_brain() {
    let parameters = ModelParameters {
        abstention: true,
        ..CORRECT
    };
    let states = play(parameters).unwrap_or_default();

    // The first node has won the vote, although the witness still hears the standby.
    assert!(states.iter().any(|state| {
        state.abstains
            && state.silent_ticks[STANDBY] == 0
            && state.seconded[0]
            && state.nodes[0].holds
    }));
}
