//! A group that a reload has added or edited. An inspection compares what runs with the new
//! definition, and its result is handled like any other.

use crate::cluster::Cluster;
use crate::group::{GroupState, GroupStep, ManagedGroup, placement};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::job::JobKind;
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::settings::GroupSettings;
use systole_types::settings::rules::Rules;
use systole_types::time::Moment;

/// The time that the home node gets for the warm services and the first checks of a new group.
const HOME_READY_WITHIN: Duration = Duration::from_secs(30);

/// Why a new group is left to its home node. Its data are there, and what it wrote on another node would
/// be lost when it moves home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum HomeWait {
    Reload,
    Readiness { until: Moment },
}

impl ManagedGroup {
    /// Creates a group that a reload has added. Such a group has no replica.
    pub(crate) fn added(settings: GroupSettings, now: Moment) -> ManagedGroup {
        ManagedGroup {
            is_edited: true,
            home_wait: Some(HomeWait::Reload),
            ..ManagedGroup::new(settings, None, now)
        }
    }

    /// Explains why a new group does not start, if that takes a reload on its home node.
    pub(super) fn awaited_reload(&self) -> Option<String> {
        let home = self.settings.home()?;
        (self.home_wait == Some(HomeWait::Reload)).then(|| {
            format!("it starts on its home node {home}, once that has the same haresources")
        })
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
    /// Ends a new group's wait for its home node once that has started it, or cannot.
    pub(super) fn watch_new_group(&mut self, index: usize) {
        self.groups[index].home_wait = self.next_home_wait(&self.groups[index]);
    }

    fn next_home_wait(&self, group: &ManagedGroup) -> Option<HomeWait> {
        let wait = group.home_wait?;
        let id = group.settings.id;
        let home = placement::home_peer(group, self)?;

        let is_available = home.is_alive()
            && !home.is_leaving()
            && !self.overrides.is_drained(&home.name)
            && self.settings.rules.include(Rules::LateEvidence);
        let mut claims = self.peers.values().filter_map(|peer| peer.claim(id));
        let has_started = group.hold().is_some() || claims.any(|claim| claim.state.runs());
        if !is_available || has_started || group.settings.follows {
            return None;
        }

        let Some(claim) = home.claim(id) else {
            return Some(HomeWait::Reload);
        };
        let is_preparing = claim.fitness == Fitness::Unable
            && (group.settings.warm
                || claim.state != ClaimState::Idle
                || group.settings.has_checks && home.check_failures(id).is_none());
        let until = match wait {
            HomeWait::Reload => self.clock.now + HOME_READY_WITHIN,
            HomeWait::Readiness { until } => until,
        };
        (is_preparing && !self.clock.due(until)).then_some(HomeWait::Readiness { until })
    }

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
