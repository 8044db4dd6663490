//! The quorum model with a witness store, which has no clock and holds only numbered entries.

use super::{Doubled, Game, Mistake, Node, RIGHT, WITH_PROMISES, explore, mistaken, was_taken};
use crate::question::Made;
use crate::time::Moment;
use crate::voices::row::{Purpose, Row};
use crate::vote::{Newest, Rule};
use std::collections::BTreeSet;
use std::time::Duration;

/// Entry numbers and times are relative to these constants, to keep the state space finite.
const NEWEST: u64 = 10;
const NOW: Moment = Moment(100_000_000_000);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    nodes: [Node; 2],
    views: [View; 2],
}

/// A compact `Row`: how many entries a node is behind, and how many ticks ago it last found a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct View {
    behind: u8,
    moved: u8,
}

fn newest(number: u64) -> Newest {
    Newest { mark: 1, number }
}

fn ticks(count: u8) -> Duration {
    Duration::from_secs(count.into())
}

impl View {
    fn row(self) -> Row {
        Row { newest: Some(newest(NEWEST - u64::from(self.behind))), moved: NOW - ticks(self.moved), ..Row::default() }
    }

    fn of(row: &Row, newest: u64) -> View {
        let behind = row.newest.map_or(2, |known| (newest - known.number).min(2));
        View { behind: behind as u8, moved: NOW.since(row.moved).as_secs() as u8 }
    }
}

impl State {
    fn tick(self, passes: u8, game: Game) -> State {
        let views = self.views.map(|view| View { moved: (view.moved + 1).min(game.patience), ..view });
        let before = State { nodes: self.nodes.map(|node| node.older(game)), views };
        let mut next = before;
        for me in (0..2).filter(|me| passes >> me & 1 == 1) {
            next.nodes[me].hear(before.nodes[1 - me], me == 1, game);
            let mut row = views[me].row();
            views[1 - me].row().newest.into_iter().for_each(|theirs| row.told(theirs));
            next.views[me] = View::of(&row, NEWEST);
        }
        next
    }

    /// Makes a store request whose response may be `lost`. The flag says whether the node believes that it created the
    /// entry.
    fn ask(mut self, me: usize, purpose: Purpose, lost: bool) -> (State, bool) {
        let mut row = self.views[me].row();
        let created = row.next(purpose, false).is_some_and(|creation| creation.number > NEWEST);
        let (number, made) = if created { (NEWEST + 1, Made::AsAsked) } else { (NEWEST, Made::Otherwise) };
        let ours = !lost && row.answered(purpose, newest(number), made, NOW);
        (self.views[me], self.views[1 - me]) = (View::of(&row, number), View::of(&self.views[1 - me].row(), number));
        self.nodes[me].by_witness = if ours { 0 } else { self.nodes[me].by_witness };
        (self, ours)
    }

    fn steps(self, game: Game, next: &mut Vec<State>) -> Result<(), Doubled> {
        next.extend((0..4).map(|passes| self.tick(passes, game)));
        for (me, node) in self.nodes.into_iter().enumerate() {
            for (nodes, crashed) in Node::alone(self.nodes, me, game) {
                let mut state = State { nodes, ..self };
                state.views[me] = if crashed { View { behind: 2, moved: 0 } } else { state.views[me] };
                next.push(state);
            }
            next.push(self.ask(me, Purpose::Look, false).0);
            let majority = node.rule() == Rule::Majority;
            if node.holds && majority {
                next.extend([false, true].map(|lost| self.ask(me, Purpose::Renew, lost).0));
            }
            if node.holds && majority && game.mistake == Some(Mistake::Late) {
                let mut state = self;
                state.nodes[me].by_witness = 0;
                next.push(state);
            }
            let quiet =
                self.views[me].row().is_quiet(ticks(game.patience), NOW) || game.mistake == Some(Mistake::Blind);
            if !node.holds && node.heard >= game.patience {
                let (mut state, won) =
                    if majority && quiet { self.ask(me, Purpose::Win, false) } else { (self, false) };
                if node.rule().takes(won) {
                    state.nodes[me] = state.nodes[me].take(self.nodes[1 - me], game)?;
                }
                next.push(state);
            }
        }
        Ok(())
    }
}

fn play(game: Game) -> Result<BTreeSet<State>, Doubled> {
    let start = State { nodes: Node::pair(game), views: [View { behind: 0, moved: game.patience }; 2] };
    explore(start, |state, next| state.steps(game, next))
}

#[test]
fn with_a_folder_no_loss_and_no_crash_makes_two_holders() {
    let states = play(RIGHT).unwrap_or_default();
    assert!(!states.is_empty(), "two nodes hold the group");
    assert!(states.iter().any(|state| was_taken(state.nodes, RIGHT)));
}

#[test]
fn each_deliberate_mistake_of_a_folder_is_found() {
    mistaken(&[Mistake::NoTransit, Mistake::Blind, Mistake::Late])
        .for_each(|game| assert!(play(game).is_err(), "{game:?}"));
}

#[test]
fn promises_make_no_second_holder() {
    let states = play(WITH_PROMISES).unwrap_or_default();
    assert!(states.iter().any(|state| state.nodes[0].spared && state.nodes[0].holds));
}
