//! Voluntary moves as transactions: prepare, hand over, verify (decision 48).
//!
//! ```text
//! source:              Checking -> Offered ................> HandingOver ...............> Completed
//! target:  (Requested) ..................> Preparing -> Prepared ........> Verifying ---> Completed
//!                                                                              '-> Returning -> Failed
//! ```
//!
//! Each node repeats its stage in its heartbeats, so a lost message only causes a delay. A move
//! never permits a start: that still needs a `SafeToTake`. See source.rs and target.rs for the two
//! sides.

mod source;
pub(super) mod state;
mod target;

pub(crate) use source::ReleaseDecision;
pub(crate) use state::MoveKind;

use crate::cluster::Cluster;
use crate::group::ManagedGroup;
use crate::node::requests::MoveFailure;
use crate::node::text_budget::TextBudget;
use crate::peer::Peers;
use state::{AutomaticRetry, MoveSide, Switchover};
use systole_types::api::output::Output;
use systole_types::names::{GroupId, NodeName};
use systole_types::settings::rules::Rules;
use systole_types::switchover::{
    MoveId, MoveReport, MoveStage, MoveStatus, MoveStep, MoveTask, StepReport,
};

impl ManagedGroup {
    /// Returns the report for the next heartbeat. The end of a move is repeated until the peer has
    /// ended it too.
    pub(crate) fn move_report(&self, peers: &Peers, budget: &mut TextBudget) -> Option<MoveReport> {
        let group = self.settings.id;
        let latest = self.moves.latest.as_ref()?;
        let peer_waits = latest
            .peer_report(group, peers)
            .is_some_and(|report| !report.stage.is_final());
        if latest.stage.is_final() && !peer_waits {
            return None;
        }

        let detail = budget.take(&latest.detail);
        Some(MoveReport {
            group,
            id: latest.id,
            peer: latest.peer.clone(),
            stage: latest.stage,
            detail,
        })
    }

    /// Describes the move in progress by the stage of the node that is working, or else a failed
    /// automatic move.
    pub(crate) fn move_status(&self, cluster: &Cluster) -> Option<MoveStatus> {
        let Some(active) = self.moves.active() else {
            return self.moves.retry.as_ref().map(|retry| retry.last.clone());
        };

        let me = cluster.settings.me.clone();
        let (from, to) = match active.side {
            MoveSide::Source(_) => (me, active.peer.clone()),
            MoveSide::Target => (active.peer.clone(), me),
        };
        let (stage, detail) = match active.peer_report(self.settings.id, &cluster.peers) {
            Some(theirs) if theirs.stage > active.stage => (theirs.stage, &theirs.detail),
            _ => (active.stage, &active.detail),
        };
        Some(MoveStatus {
            from,
            to,
            stage,
            detail: detail.clone(),
        })
    }

    /// Returns whether either node is in a stage that has a timeout of its own.
    pub(crate) fn is_move_worked_on(&self, cluster: &Cluster) -> bool {
        use MoveStage::{Checking, Offered, Preparing, Returning, Verifying};
        let stage = self.move_status(cluster).map(|status| status.stage);
        matches!(
            stage,
            Some(Checking | Offered | Preparing | Verifying | Returning)
        )
    }
}

impl Cluster {
    /// Advances the group's move from the state of both nodes. Starts and stops nothing.
    pub(super) fn advance_move(&mut self, index: usize) {
        if !self.settings.rules.include(Rules::NoHarm) || self.clock.stalls.draining {
            return;
        }

        if let Some(active) = self.groups[index].moves.active().cloned() {
            match active.side {
                MoveSide::Source(kind) => self.advance_as_source(index, &active, kind),
                MoveSide::Target => self.advance_as_target(index, &active),
            }
        }
        if self.groups[index].is_free() {
            self.groups[index].moves.retry = None;
            self.join_move_as_target(index);
        }
    }

    /// Gives the hands process the step of the current stage, or cancels the step of an earlier
    /// one.
    pub(super) fn dispatch_move_step(&mut self, index: usize) {
        let group = &mut self.groups[index];
        let task = group.moves.active().and_then(Switchover::task);
        if self.incarnation.hands.up && group.moves.task != task {
            group.moves.task = task;
            self.outbox.push(Output::MoveStep {
                group: group.settings.id,
                task,
            });
        }
    }

    /// Handles the progress or the result of a step. A report on a cancelled step is ignored.
    pub(crate) fn on_move_step(&mut self, group: GroupId, task: MoveTask, report: StepReport) {
        let Some(index) = self.index_of(group) else {
            return;
        };
        let is_stale = self.groups[index].has_stale_data(self.context());
        let moves = &mut self.groups[index].moves;
        let Some(active) = moves
            .latest
            .as_mut()
            .filter(|latest| latest.task() == Some(task))
        else {
            return;
        };
        let failure = match report {
            StepReport::Progress(text) => {
                active.detail = text;
                return;
            }
            StepReport::Passed => None,
            StepReport::Failed(why) => Some(why),
        };
        moves.task = None;

        let me = &self.settings.me;
        match (task.step, failure) {
            (MoveStep::PrepareSource, None) => {
                self.enter_move_stage(index, MoveStage::Offered, String::new())
            }
            // The step is repeated until the source, too, has seen the replica catch up.
            (MoveStep::PrepareTarget, None) if is_stale && moves.awaits_backlog() => {}
            (MoveStep::PrepareTarget, None) => {
                self.enter_move_stage(index, MoveStage::Prepared, String::new())
            }
            (MoveStep::Verify, None) => {
                moves.failed_verification = None;
                self.enter_move_stage(index, MoveStage::Completed, String::new());
            }
            (MoveStep::PrepareSource | MoveStep::PrepareTarget, Some(why)) => {
                self.end_move(index, MoveFailure::Refused(format!("on {me}, {why}")));
            }
            (MoveStep::Verify, Some(why)) => {
                let detail = format!("on {me}, {why}");
                moves.failed_verification = Some(why);
                self.enter_move_stage(index, MoveStage::Returning, detail);
            }
        }
    }

    /// Returns an ID that neither a peer nor an earlier incarnation has used.
    fn new_move_id(&mut self, index: usize) -> MoveId {
        let moves = &mut self.groups[index].moves;
        moves.begun = moves.begun.wrapping_add(1);
        let generation = self.incarnation.identity.generation.0;
        let unique = format!(
            "{} {generation} {} {}",
            self.settings.me,
            self.sender.first().0,
            moves.begun
        );
        MoveId(GroupId::of_key(&unique).0)
    }

    fn begin_move(
        &mut self,
        index: usize,
        id: MoveId,
        peer: NodeName,
        side: MoveSide,
        stage: MoveStage,
    ) {
        let since = self.clock.now;
        self.groups[index].moves.latest = Some(Switchover {
            id,
            peer,
            side,
            stage,
            since,
            detail: String::new(),
        });
        self.sender.send_now();
    }

    fn enter_move_stage(&mut self, index: usize, stage: MoveStage, detail: String) {
        let Some(latest) = &mut self.groups[index].moves.latest else {
            return;
        };
        latest.stage = stage;
        latest.since = self.clock.now;
        latest.detail = detail;
        self.sender.send_now();
    }

    /// Forgets a move that other events have overtaken. The rules for failures decide what becomes
    /// of the group.
    fn abandon_move(&mut self, index: usize) {
        self.groups[index].moves.latest = None;
        self.sender.send_now();
    }

    /// Ends the move without success, and fails the commands that wait for it.
    fn end_move(&mut self, index: usize, failure: MoveFailure) {
        let Some(active) = self.groups[index].moves.active().cloned() else {
            return;
        };
        // A refusal says that the group keeps running, which another rule may just have ended.
        let is_overtaken = matches!(active.side, MoveSide::Source(_))
            && active.stage < MoveStage::HandingOver
            && self.groups[index].hold().is_none();
        if is_overtaken && self.settings.rules.include(Rules::OneWayLoss) {
            return self.abandon_move(index);
        }

        let (stage, why) = match &failure {
            MoveFailure::Refused(why) => (MoveStage::Refused, why.clone()),
            MoveFailure::Failed(why) => (MoveStage::Failed, why.clone()),
        };
        self.enter_move_stage(index, stage, why.clone());
        self.groups[index].order = None;
        self.requests.fail_move(index, &failure);

        if let MoveSide::Source(kind) = active.side {
            let last = MoveStatus {
                from: self.settings.me.clone(),
                to: active.peer,
                stage,
                detail: why,
            };
            self.report_failed_move(index, kind, last);
        }
    }
}
