//! The quorum model with a witness store, which has no clock and holds only numbered entries.

use super::{
    BothActive, CORRECT, ModelParameters, QuorumBug, QuorumModelNode, WITH_PROMISES, explore,
    mistaken, was_taken,
};
use crate::quorum::store_view::{StoreIntent, StoreView};
use rustc_hash::FxHashSet;
use std::time::Duration;
use systole_types::api::network::EntryOrigin;
use systole_types::time::Moment;
use systole_types::vote::{QuorumRule, StoreHead};

/// Entry numbers and times are relative to these constants, to keep the state space finite.
const NEWEST: u64 = 10;
const NOW: Moment = Moment(100_000_000_000);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct StoreModelState {
    nodes: [QuorumModelNode; 2],
    views: [CompactStoreView; 2],
}

/// A compact `StoreView`: how many entries a node is behind, and how many ticks ago it last found a
/// new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct CompactStoreView {
    behind: u8,
    moved: u8,
}

fn newest(number: u64) -> StoreHead {
    StoreHead {
        identity: 1,
        number,
    }
}

fn ticks(count: u8) -> Duration {
    Duration::from_secs(count.into())
}

impl CompactStoreView {
    fn row(self) -> StoreView {
        StoreView {
            newest: Some(newest(NEWEST - u64::from(self.behind))),
            changed_at: NOW - ticks(self.moved),
            ..StoreView::default()
        }
    }

    fn of(store: &StoreView, newest: u64) -> CompactStoreView {
        let behind = store
            .newest
            .map_or(2, |known| (newest - known.number).min(2));
        CompactStoreView {
            behind: behind as u8,
            moved: NOW.since(store.changed_at).as_secs() as u8,
        }
    }
}

impl StoreModelState {
    fn tick(self, passes: u8, parameters: ModelParameters) -> StoreModelState {
        let views = self.views.map(|view| CompactStoreView {
            moved: (view.moved + 1).min(parameters.timeout),
            ..view
        });
        let before = StoreModelState {
            nodes: self.nodes.map(|node| node.older(parameters)),
            views,
        };
        let mut next = before;
        for me in (0..2).filter(|me| passes >> me & 1 == 1) {
            next.nodes[me].receive(before.nodes[1 - me], me == 1, parameters);
            let mut store = views[me].row();
            views[1 - me]
                .row()
                .newest
                .into_iter()
                .for_each(|theirs| store.adopt_announced(theirs));
            next.views[me] = CompactStoreView::of(&store, NEWEST);
        }
        next
    }

    /// Makes a store request whose response may be `lost`. The flag says whether the node believes
    /// that it created the entry.
    fn ask(mut self, me: usize, intent: StoreIntent, lost: bool) -> (StoreModelState, bool) {
        let mut store = self.views[me].row();
        let created = store
            .next(intent, false)
            .is_some_and(|creation| creation.number > NEWEST);
        let (number, origin) = if created {
            (NEWEST + 1, EntryOrigin::ThisRequest)
        } else {
            (NEWEST, EntryOrigin::Otherwise)
        };
        let ours = !lost && store.apply_response(intent, newest(number), origin, NOW);
        (self.views[me], self.views[1 - me]) = (
            CompactStoreView::of(&store, number),
            CompactStoreView::of(&self.views[1 - me].row(), number),
        );
        self.nodes[me].by_witness = if ours { 0 } else { self.nodes[me].by_witness };
        (self, ours)
    }

    fn steps(
        self,
        parameters: ModelParameters,
        next: &mut Vec<StoreModelState>,
    ) -> Result<(), BothActive> {
        next.extend((0..4).map(|passes| self.tick(passes, parameters)));
        for (me, node) in self.nodes.into_iter().enumerate() {
            for (nodes, crashed) in QuorumModelNode::alone(self.nodes, me, parameters) {
                let mut state = StoreModelState { nodes, ..self };
                state.views[me] = if crashed {
                    CompactStoreView {
                        behind: 2,
                        moved: 0,
                    }
                } else {
                    state.views[me]
                };
                next.push(state);
            }
            next.push(self.ask(me, StoreIntent::Read, false).0);
            let majority = node.rule() == QuorumRule::Majority;
            if !node.holds && majority {
                next.push(self.ask(me, StoreIntent::Offer, false).0);
            }
            if node.holds && majority {
                next.extend([false, true].map(|lost| self.ask(me, StoreIntent::Renew, lost).0));
            }
            if node.holds && majority && parameters.mistake == Some(QuorumBug::Late) {
                let mut state = self;
                state.nodes[me].by_witness = 0;
                next.push(state);
            }
            let quiet = self.views[me]
                .row()
                .is_quiet(ticks(parameters.timeout), NOW)
                || parameters.mistake == Some(QuorumBug::Blind);
            if !node.holds && node.silent_ticks >= parameters.timeout {
                let (mut state, won) = if majority && quiet {
                    self.ask(me, StoreIntent::Exclude, false)
                } else {
                    (self, false)
                };
                if node.rule().allows_failover(won) {
                    state.nodes[me] = state.nodes[me].take(self.nodes[1 - me], parameters)?;
                }
                next.push(state);
            }
        }
        Ok(())
    }
}

fn play(parameters: ModelParameters) -> Result<FxHashSet<StoreModelState>, BothActive> {
    let start = StoreModelState {
        nodes: QuorumModelNode::pair(parameters),
        views: [CompactStoreView {
            behind: 0,
            moved: parameters.timeout,
        }; 2],
    };
    explore(start, |state, next| state.steps(parameters, next))
}

#[test]
fn witness_store_prevents_split_brain_despite_loss_and_crashes() {
    let states = play(CORRECT).unwrap_or_default();
    assert!(!states.is_empty(), "two nodes hold the group");
    assert!(states.iter().any(|state| was_taken(state.nodes, CORRECT)));
}

#[test]
fn each_injected_bug_is_found_with_a_witness_store() {
    mistaken(&[QuorumBug::NoTransit, QuorumBug::Blind, QuorumBug::Late])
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
