//! Checks voluntary moves: each ends with the group served (H2), and a refused one has stopped
//! nothing (H3).

use crate::clock::SECOND;
use crate::oracle::{Invariant, InvariantViolation};
use crate::run::{apply_script, check_served, nanos};
use crate::script::SimScript;
use crate::world::SimWorld;
use std::collections::BTreeSet;
use systole_types::switchover::PREPARE_TIMEOUT;
use systole_types::{ClusterResponse, GroupId, RequestId, Rules, StopCause};

/// The required end of the first group's move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveExpectation {
    Moved,
    Refused,
    Undone,
    /// Either node may run the group.
    Served,
}

/// One move in a healthy pair. A fault of a step affects the first group.
#[derive(Debug)]
pub struct MoveCase {
    /// The script that leaves all groups on `source`.
    pub setup: SimScript,
    pub script: SimScript,
    pub source: usize,
    pub expected: MoveExpectation,
}

/// The observations of a simulation's only move.
#[derive(Debug, Clone)]
pub(crate) struct SingleMove {
    source: usize,
    /// No process or link fails during the move, so the nodes know the actual state.
    is_undisturbed: bool,
    /// The groups that were stopped for the operator's command.
    stopped: BTreeSet<GroupId>,
}

impl SimWorld {
    /// Checks that the node which reports a refused move has not begun to stop the group.
    pub(crate) fn check_refused_move(&mut self, index: usize, id: GroupId) {
        self.oracle.applied.count(Invariant::H3);
        let has_stopped = self.oracle.claims[index]
            .own_claim(id)
            .is_some_and(|claim| !claim.state.is_held());
        if has_stopped || self.oracle.observations[index].releasing.contains(&id) {
            let what = format!(
                "{} reports the move of {id} as refused, but has stopped it",
                self.nodes[index].name
            );
            self.oracle.violate(Invariant::H3, self.now, what);
        }
    }

    pub(crate) fn note_voluntary_stop(&mut self, id: GroupId, cause: StopCause) {
        if let (Some(single), StopCause::Operator) = (&mut self.oracle.single_move, cause) {
            single.stopped.insert(id);
        }
    }

    /// Compares the response to a command with what became of its groups.
    pub(crate) fn check_move_answer(
        &mut self,
        index: usize,
        id: RequestId,
        answer: &ClusterResponse,
    ) {
        let Some(single) = self.oracle.single_move.clone() else {
            return;
        };
        let groups = self.oracle.observations[index]
            .moves
            .get(&id.0)
            .map(|request| request.groups.clone())
            .unwrap_or_default();
        // A partly refused command has moved its other groups.
        let all_stopped = groups
            .iter()
            .all(|group| single.stopped.contains(&self.plan.groups()[*group].id));

        for group in groups {
            let has_moved = self.nodes[1 - single.source].resources[group].answers_clients();
            let was_stopped = single.stopped.contains(&self.plan.groups()[group].id);
            let (invariant, is_true) = match answer {
                ClusterResponse::Done { .. } if single.is_undisturbed => (Invariant::H2, has_moved),
                ClusterResponse::Refused { .. } if single.is_undisturbed => {
                    (Invariant::H3, !all_stopped && (!was_stopped || has_moved))
                }
                // The source knows what it has stopped, whatever fails.
                ClusterResponse::Refused { .. } if index == single.source => {
                    (Invariant::H3, !all_stopped)
                }
                _ => continue,
            };

            self.oracle.applied.count(invariant);
            if !is_true {
                let what = format!(
                    "group {group} (stopped: {was_stopped}, moved: {has_moved}) belies {answer:?}"
                );
                self.oracle.violate(invariant, self.now, what);
            }
        }
    }

    /// Returns whether any node takes part in a move, works on a job, or owes an operator a
    /// response.
    pub(crate) fn is_moving(&self) -> bool {
        self.nodes
            .iter()
            .zip(&self.oracle.observations)
            .filter(|(node, _)| node.core.is_some())
            .any(|(node, observed)| {
                observed
                    .beat
                    .as_ref()
                    .is_some_and(|beat| !beat.moves.is_empty())
                    || !observed.moves.is_empty()
                    || node.resources.iter().any(|resource| resource.job.is_some())
            })
    }
}

/// Makes one move, and checks its end while the fault of its step still lasts.
pub fn check_move(world: &mut SimWorld, case: &MoveCase) -> Result<(), InvariantViolation> {
    apply_script(world, &case.setup)?;
    check_served(world, Invariant::L2)?;
    let source = case.source;
    let is_undisturbed = case.expected != MoveExpectation::Served;
    if world
        .nodes
        .iter()
        .all(|node| node.settings.rules.include(Rules::NoHarm))
    {
        world.oracle.single_move = Some(SingleMove {
            source,
            is_undisturbed,
            stopped: BTreeSet::new(),
        });
    }

    let before = world.nodes[source].resources[0].newest;
    let starts = world.starts;
    apply_script(world, &case.script)?;
    let deadline = world.now + nanos(PREPARE_TIMEOUT);
    while world.is_moving() && world.now < deadline {
        world.run(SECOND)?;
    }
    check_served(world, Invariant::H2)?;

    let on_source = &world.nodes[source].resources[0];
    let (invariant, is_as_expected) = match case.expected {
        MoveExpectation::Refused => (
            Invariant::H3,
            on_source.answers_clients() && on_source.newest == before,
        ),
        MoveExpectation::Undone => (Invariant::H2, on_source.answers_clients()),
        MoveExpectation::Moved => (
            Invariant::H2,
            world.nodes[1 - source].resources[0].answers_clients(),
        ),
        MoveExpectation::Served => (Invariant::H2, true),
    };
    if !is_as_expected || world.is_moving() {
        world.oracle.violate(
            invariant,
            world.now,
            format!("the move has not ended as {:?}", case.expected),
        );
    }

    // Each group starts once, and the first once more if its move is undone.
    let starts = world.starts - starts;
    if is_undisturbed && starts > world.plan.groups().len() as u64 + 1 {
        world.oracle.violate(
            Invariant::H2,
            world.now,
            format!("one move has cost {starts} starts"),
        );
    }
    world.check_invariants()
}
