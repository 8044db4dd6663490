//! A group that a reload has added or edited. An inspection compares what runs with the new
//! definition, and its result is handled like any other.

use crate::cluster::Cluster;
use crate::group::{GroupState, GroupStep, ManagedGroup};
use systole_types::api::job::JobKind;
use systole_types::message::beat::ClaimState;
use systole_types::settings::GroupSettings;
use systole_types::time::Moment;

impl ManagedGroup {
    /// Creates a group that a reload has added. Such a group has no replica.
    pub(crate) fn added(settings: GroupSettings, now: Moment) -> ManagedGroup {
        ManagedGroup {
            is_edited: true,
            ..ManagedGroup::new(settings, None, now)
        }
    }

    /// Returns whether a job works with the group's definition, or is about to.
    pub(crate) fn is_in_transition(&self) -> bool {
        let state = self.claim_state();
        matches!(state, ClaimState::Starting | ClaimState::Stopping) || self.job.is_some()
    }

    /// Returns whether an edit has yet to be applied, or maintenance has left the group incomplete.
    pub(super) fn may_differ_from_its_settings(&self) -> bool {
        let is_incomplete = self
            .hold()
            .is_some_and(|hold| hold.deferred_failure.is_some());
        self.is_edited || self.change_pending || is_incomplete
    }

    /// Takes over the settings of a reload. The interfaces stay, because the hands process reports
    /// each change of them.
    pub(crate) fn continue_with(&mut self, settings: GroupSettings, is_edited: bool) {
        if !settings.has_checks {
            self.checks.failures = None;
        }
        if settings.follows != self.settings.follows {
            self.following = Default::default();
        }
        self.settings = GroupSettings {
            interfaces: std::mem::take(&mut self.settings.interfaces),
            ..settings
        };
        if !is_edited {
            return;
        }

        self.is_edited = true;
        // The edit may be the repair of what has failed.
        self.forget_failures();
        self.warm.forget();
        self.moves.lose_hands();
        self.reported_role = None;
    }
}

impl Cluster {
    /// Inspects an added or edited group, or one with stray services, as soon as the result cannot do harm.
    pub(super) fn inspect_edited(&mut self, index: usize) {
        let group = &self.groups[index];
        let is_due = group.is_edited || group.has_strays;
        if !is_due || group.job.is_some() || !self.incarnation.hands.up {
            return;
        }

        let id = group.settings.id;
        let may_inspect = match &group.state {
            GroupState::Uninspected => true,
            // Addresses that are off on purpose would be found missing.
            GroupState::Held(hold) => hold.up && !self.has_disabled_addresses(group),
            // Whatever is found running here is stopped.
            GroupState::Idle(_) | GroupState::Want { .. } | GroupState::Blocked => {
                !group.lingers && !self.maintenance.covers(id)
            }
            GroupState::Found(_) | GroupState::Stopping { .. } => false,
        };
        if may_inspect {
            self.apply_step(index, GroupStep::job(JobKind::Inspect));
        }
    }
}
