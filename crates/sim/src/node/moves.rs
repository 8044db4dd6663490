//! The simulated hands process's steps in a voluntary move, and their faults.

use super::observer::PREFLIGHT_ERROR;
use crate::clock::SECOND;
use crate::world::{ScheduledEvent, SimWorld};
use std::time::Duration;
use systole_types::readiness::service::{ServiceResponse, ServiceResults, ServiceTarget};
use systole_types::readiness::verification::{
    LAN_ALLOWANCE, MoveVerification, ProbeAttempt, Prober, ReachedTargets, VerificationStep,
};
use systole_types::switchover::{MoveId, MoveStep, MoveTask, StepReport};
use systole_types::{GroupId, Input, JobOutcome};

/// The interval at which an unfinished step reports its progress.
const PROGRESS_NS: u64 = SECOND / 2;
/// The duration of a slow preparation. It exceeds the time for which a shutdown prepares.
const SLOW_NS: u64 = 30 * SECOND;
/// The time for which a lying prober lies.
const LIE_NS: u64 = 3 * SECOND;
const PORT: ServiceTarget = ServiceTarget::Port(80);

/// The faults of one group's moves on one node, as counts of active faults. None of them affects a
/// failover.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct MoveFaultCounts {
    pub(crate) prepare_fails: u32,
    pub(crate) prepare_slow: u32,
    pub(crate) prepare_hangs: u32,
    pub(crate) hand_over_fails: u32,
    pub(crate) verify_hangs: u32,
    pub(crate) firewalled: u32,
    pub(crate) admits_only_peer: u32,
    /// The faults of this node as the source of a move.
    pub(crate) probes: ProberFaultCounts,
    /// The faults of the witness in a move to this node.
    pub(crate) witness_probes: ProberFaultCounts,
}

/// The faults of a machine that probes the target of a move.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ProberFaultCounts {
    pub(crate) lost: u32,
    pub(crate) late: u32,
    pub(crate) lie: u32,
}

impl ProberFaultCounts {
    /// Returns what the target learns about its port, which is nothing without a timely reply.
    fn reply(self, is_blocked: bool, elapsed_ns: u64) -> ServiceResults {
        let is_late = self.late > 0 && (elapsed_ns / PROGRESS_NS).is_multiple_of(2);
        if self.lost > 0 || is_late {
            return ServiceResults::new();
        }
        if is_blocked || self.lie > 0 && elapsed_ns < LIE_NS {
            return vec![(PORT, ServiceResponse::Silent)];
        }
        vec![(PORT, ServiceResponse::Open)]
    }
}

/// A node's work on the moves of one group.
#[derive(Debug, Clone, Default)]
pub(crate) struct SimMove {
    pub(crate) faults: MoveFaultCounts,
    task: Option<MoveTask>,
    pub(super) began_at: u64,
    /// The move that this node has prepared as its target, with its source.
    baseline: Option<(MoveId, usize)>,
    verification: Option<MoveVerification>,
    /// The newest job is a stop that can be undone.
    pub(super) is_voluntary_stop: bool,
}

impl SimMove {
    /// Returns the outcome of a job, given that of its agents.
    pub(super) fn job_outcome(&self, outcome: JobOutcome) -> JobOutcome {
        if outcome == JobOutcome::Done && self.is_voluntary_stop && self.faults.hand_over_fails > 0
        {
            return JobOutcome::NotHandedOver {
                why: "the last data did not arrive".into(),
            };
        }
        outcome
    }
}

impl SimWorld {
    /// Cancels the running step of a group's move, and begins `task` if there is one.
    pub(crate) fn begin_move_step(&mut self, node: usize, id: GroupId, task: Option<MoveTask>) {
        let Some(group) = self.plan.groups().iter().position(|group| group.id == id) else {
            return;
        };
        let work = &mut self.nodes[node].resources[group].moves;
        work.task = task;
        work.began_at = self.now;
        work.verification = None;

        if let Some(task) = task
            && self.nodes[node].hands_up
        {
            self.trace(|w| {
                format!(
                    "{}: begins {:?} of group {group}",
                    w.nodes[node].name, task.step
                )
            });
            let hands_life = self.nodes[node].hands_incarnation;
            self.push(
                self.now,
                ScheduledEvent::MoveStep {
                    node,
                    hands_life,
                    group,
                    task,
                },
            );
        }
    }

    /// Reports the progress or the result of a step, unless it was cancelled.
    pub(crate) fn continue_move_step(
        &mut self,
        node: usize,
        hands_life: u64,
        group: usize,
        task: MoveTask,
    ) {
        if self.nodes[node].hands_incarnation != hands_life
            || self.nodes[node].resources[group].moves.task != Some(task)
        {
            return;
        }

        let report = match task.step {
            MoveStep::PrepareTarget if let Some(report) = self.check_mounts_afresh(node, group) => {
                Some(report)
            }
            MoveStep::PrepareSource | MoveStep::PrepareTarget => {
                self.preparation(node, group, task.step)
            }
            MoveStep::Verify => self.verification(node, group, task.id),
        };
        if task.step == MoveStep::PrepareTarget && report == Some(StepReport::Passed) {
            self.record_baseline(node, group, task.id);
        }
        if matches!(report, None | Some(StepReport::Progress(_))) {
            self.push(
                self.now + PROGRESS_NS,
                ScheduledEvent::MoveStep {
                    node,
                    hands_life,
                    group,
                    task,
                },
            );
        }
        if let Some(report) = report {
            self.input(
                node,
                Input::MoveStepped {
                    group: self.plan.groups()[group].id,
                    task,
                    report,
                },
            );
        }
    }

    /// Returns `None` while the preparation hangs.
    fn preparation(&self, node: usize, group: usize, step: MoveStep) -> Option<StepReport> {
        let resource = &self.nodes[node].resources[group];
        let faults = resource.moves.faults;
        if faults.prepare_hangs > 0 {
            return None;
        }

        let is_target = step == MoveStep::PrepareTarget;
        let is_slow = faults.prepare_slow > 0 && self.now < resource.moves.began_at + SLOW_NS;
        Some(
            if is_slow || is_target && self.is_replica_behind(node, group) {
                StepReport::Progress("the replica is catching up".into())
            } else if faults.prepare_fails > 0 {
                StepReport::Failed("replication cannot connect".into())
            } else if is_target && resource.faults.preflight_fails > 0 {
                StepReport::Failed(PREFLIGHT_ERROR.into())
            } else {
                StepReport::Passed
            },
        )
    }

    /// Only a port that the target reaches on the source is expected to answer after the move.
    fn record_baseline(&mut self, target: usize, group: usize, id: MoveId) {
        let source = self.active_node(group).filter(|source| {
            let resource = &self.nodes[*source].resources[group];
            resource.answers_clients() && resource.moves.faults.firewalled == 0
        });
        self.nodes[target].resources[group].moves.baseline = source.map(|source| (id, source));
    }

    /// Returns `None` while the verification hangs, or repeats its probes.
    fn verification(&mut self, node: usize, group: usize, id: MoveId) -> Option<StepReport> {
        let resource = &self.nodes[node].resources[group];
        if resource.moves.faults.verify_hangs > 0 {
            return None;
        }
        if !resource.answers_clients() {
            return Some(StepReport::Failed("port 80 refuses connections".into()));
        }
        let Some((_, source)) = resource
            .moves
            .baseline
            .filter(|(prepared, _)| *prepared == id)
        else {
            return Some(StepReport::Passed);
        };

        let elapsed_ns = self.now - resource.moves.began_at;
        let faults = resource.moves.faults;
        let mut attempt = ProbeAttempt::default();
        let mut reached = ReachedTargets::default();
        reached.by_peer.insert(PORT);
        if self.nodes[source].hands_up {
            let prober = self.nodes[source].resources[group].moves.faults.probes;
            attempt.of_peer = prober.reply(faults.firewalled > 0, elapsed_ns);
        }
        // Without a fault that concerns it, the witness stands for one that has never reached the port.
        if faults.admits_only_peer > 0 || faults.witness_probes != ProberFaultCounts::default() {
            reached.by_witness.insert(PORT);
            let is_blocked = faults.firewalled > 0 || faults.admits_only_peer > 0;
            attempt.of_witness = faults.witness_probes.reply(is_blocked, elapsed_ns);
        }

        let work = &mut self.nodes[node].resources[group].moves;
        let verification = work
            .verification
            .get_or_insert(MoveVerification::new(reached, LAN_ALLOWANCE));
        match verification.judge(Duration::from_nanos(elapsed_ns), &attempt) {
            VerificationStep::Repeat => None,
            VerificationStep::Keep => Some(StepReport::Passed),
            VerificationStep::Undo(unreached) => Some(StepReport::Failed(match unreached.prober {
                Prober::Peer => "port 80 does not answer the source".into(),
                Prober::Witness => "port 80 does not answer the witness".into(),
            })),
        }
    }
}
