//! The quorum model with a witness daemon.

use super::{Doubled, Game, Mistake, Node, RIGHT, WITH_PROMISES, explore, mistaken, was_taken};
use crate::voices::ballot::{Ballot, Voter};
use crate::vote::{Cause, Motion, Seat, Vote};
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    nodes: [Node; 2],
    /// For each node, whether the witness's latest reply excludes its peer.
    seconded: [bool; 2],
    ballot: Ballot,
    /// For each node, the ticks since the witness received its last heartbeat.
    heard: [u8; 2],
}

fn seat(node: usize) -> Seat {
    Seat(node as u8)
}

impl State {
    /// Delivers to the witness the vote of a node that has had no heartbeat from its peer for `silent` ticks.
    fn witness_hears(&mut self, me: usize, silent: u8, moves: bool, game: Game) {
        self.heard[me] = 0;
        let misses = if silent >= game.patience { seat(1 - me).bit() } else { 0 };
        let motion = moves.then_some(Motion { against: seat(1 - me), cause: Cause::Silence });
        let ticks = |count: u8| Duration::from_secs(count.into());
        let voter = |node: usize, word| Voter {
            seat: seat(node),
            silence: ticks(self.heard[node]),
            patience: ticks(game.patience),
            word,
        };
        self.ballot.weigh(voter(me, Some(Vote { misses, motion, ..Vote::default() })), voter(1 - me, None));
    }

    /// Advances one tick. `passes` has a delivery bit for each of the six directions; messages carry the state from the
    /// start of the tick.
    fn tick(self, passes: u8, game: Game) -> State {
        let heard = self.heard.map(|age| (age + 1).min(game.patience));
        let before = State { nodes: self.nodes.map(|node| node.older(game)), heard, ..self };
        let mut next = before;
        for me in 0..2 {
            let passes = |way: usize| passes >> (2 * way + me) & 1 == 1;
            if passes(0) {
                next.nodes[me].hear(before.nodes[1 - me], me == 1, game);
            }
            if passes(1) {
                next.seconded[me] = next.ballot.out == Some(seat(1 - me));
                if next.ballot.out != Some(seat(me)) {
                    next.nodes[me].by_witness = next.nodes[me].by_witness.min(before.heard[me]);
                }
            }
            if passes(2) {
                next.witness_hears(me, before.nodes[me].heard, false, game);
            }
        }
        next
    }

    fn steps(self, game: Game, next: &mut Vec<State>) -> Result<(), Doubled> {
        next.extend((0..64).map(|passes| self.tick(passes, game)));
        for (me, node) in self.nodes.into_iter().enumerate() {
            for (nodes, crashed) in Node::alone(self.nodes, me, game) {
                let mut state = State { nodes, ..self };
                state.seconded[me] &= !crashed;
                next.push(state);
            }
            if node.heard < game.patience {
                continue;
            }
            let mut asked = self;
            asked.witness_hears(me, node.heard, true, game);
            if asked.ballot.out == Some(seat(1 - me)) {
                (asked.seconded[me], asked.nodes[me].by_witness) = (true, 0);
                next.push(asked);
            }
            if !node.holds && node.rule().takes(self.seconded[me] && node.by_witness < game.lease) {
                let mut state = self;
                state.nodes[me] = node.take(self.nodes[1 - me], game)?;
                next.push(state);
            }
        }
        let age = if game.mistake == Some(Mistake::Forgetful) { game.patience } else { 0 };
        next.push(State { ballot: Ballot::default(), heard: [age; 2], ..self });
        Ok(())
    }
}

fn play(game: Game) -> Result<BTreeSet<State>, Doubled> {
    let start = State { nodes: Node::pair(game), seconded: [false; 2], ballot: Ballot::default(), heard: [0; 2] };
    explore(start, |state, next| state.steps(game, next))
}

#[test]
fn with_a_machine_no_loss_and_no_crash_makes_two_holders() {
    let states = play(RIGHT).unwrap_or_default();
    assert!(!states.is_empty(), "two nodes hold the group");
    assert!(states.iter().any(|state| state.seconded[1] && was_taken(state.nodes, RIGHT)));
}

#[test]
fn each_deliberate_mistake_of_a_machine_is_found() {
    mistaken(&[Mistake::NoTransit, Mistake::Forgetful]).for_each(|game| assert!(play(game).is_err(), "{game:?}"));
}

#[test]
fn promises_make_no_second_holder() {
    let states = play(WITH_PROMISES).unwrap_or_default();
    assert!(states.iter().any(|state| state.nodes[0].spared && state.nodes[0].holds));
}
