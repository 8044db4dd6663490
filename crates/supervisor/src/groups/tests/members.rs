//! The invariants about single members. They speak of units, whose independence the oracle can tell by name.

use super::daemon::{Task, Work};
use super::haresources::{is_unit, words};
use super::invariants::{Invariant, Oracle, Scene};
use super::machine::words_of;
use crate::groups::{CheckResponse, FailureResponse, GroupHandle};
use systole_config::ResourceGroup;
use systole_types::JobKind;

/// What the supervisor was told of a service.
#[derive(Debug, Default)]
pub struct MemberRecord {
    /// It has failed, and was not seen healthy since.
    pub has_failed: bool,
    pub is_known_worker: bool,
    pub was_restarted_for_check: bool,
}

/// Returns whether only units follow the group's first address.
fn has_only_units(group: &ResourceGroup) -> bool {
    words(group)[1..].iter().all(|word| is_unit(word))
}

impl Oracle {
    pub fn member(&mut self, word: &str) -> &mut MemberRecord {
        self.members.entry(word.to_owned()).or_default()
    }

    /// Allows the supervisor to forget the members of a group that starts afresh.
    pub fn forget_members(&mut self, group: &ResourceGroup) {
        for word in words(group) {
            let record = self.member(&word);
            record.is_known_worker = false;
            record.was_restarted_for_check = false;
        }
    }

    /// Returns whether the group has only units, and no edit or first start of it is being tried.
    pub fn is_plain(&self, scene: &Scene<'_>, handle: GroupHandle) -> bool {
        let group = scene.definition(handle);
        let changes = scene.daemon.supervisor.open_changes(Default::default());
        let label = scene.daemon.supervisor.label(handle);
        let is_tried = changes.iter().any(|change| change.label == label);
        has_only_units(group) && !self.is_edited(group) && !is_tried && !self.is_in_maintenance
    }

    pub fn check_supervision(&mut self, scene: &Scene<'_>, group: GroupHandle) {
        let Some(restarting) = &scene.daemon.groups[&group].restarting else {
            return;
        };
        let supervisor = &scene.daemon.supervisor;
        let mut supervised = Vec::new();
        for index in supervisor.duties(group).into_keys() {
            supervised.extend(words_of(supervisor, group.member(index)));
        }

        let mut others = words(scene.definition(group));
        others.retain(|word| is_unit(word) && word != restarting);
        self.demand(
            Invariant::NeighbourIsSupervised,
            supervised == others,
            || format!("{supervised:?} of {others:?}"),
        );
    }

    pub fn check_healthy_unit(&mut self, scene: &Scene<'_>, task: &Task, word: &str) {
        let is_restart = match &task.work {
            Work::Job(_, job) if job.kind == JobKind::Start => {
                !task.is_rolling_back && !scene.daemon.groups[&task.group].restarts_all
            }
            work => matches!(work, Work::Repair(..)),
        };
        let group = scene.definition(task.group);
        if is_restart && has_only_units(group) && !self.is_edited(group) {
            let holds = self.member(word).has_failed;
            self.demand(Invariant::HealthyUnitStays, holds, || word.to_owned());
        }
    }

    pub fn check_judged(&mut self, word: &str, response: CheckResponse) {
        let restarts = response == CheckResponse::Failed;
        if self.member(word).was_restarted_for_check {
            self.demand(Invariant::OneRestartForCheck, !restarts, || word.to_owned());
        }
        self.member(word).was_restarted_for_check |= restarts;
    }

    pub fn failure_judged(
        &mut self,
        scene: &Scene<'_>,
        group: GroupHandle,
        word: &str,
        response: FailureResponse,
    ) {
        self.note(format!("{word} has failed: {response:?}"));
        self.member(word).has_failed = true;

        let line = words(scene.definition(group));
        let has_web_server = line.iter().any(|word| word.starts_with("nginx"));
        if self.member(word).is_known_worker && has_web_server && self.is_plain(scene, group) {
            let holds = response == FailureResponse::Repair;
            self.demand(Invariant::WorkerMovesNothing, holds, || word.to_owned());
        }
    }
}
