//! How each member of an active group fares. This outlasts a reload and a restart of the daemon.

use super::lifecycle::{MemberFailure, MemberState};
use super::state::{Group, Service};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use systole_types::Moment;
use systole_types::util::backoff::backoff_delay;

/// The first restart is immediate. The pause then doubles from the least to the most.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// A member that runs for this long after a restart has recovered.
const STABLE: Duration = Duration::from_secs(60);

/// The health of a group's services, by their word in haresources. Those in the default state are left out.
pub type GroupHealth = BTreeMap<String, MemberHealth>;

/// Whether clients can connect to a service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Clients {
    #[default]
    Unknown,
    /// It was seen to run without a listening socket or a published port.
    None,
    Some,
}

/// What has been learned of one service since its group came to this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberHistory {
    pub clients: Clients,
    /// The failures without a recovery in between, of those that the supervisor has handled itself.
    pub failures: u32,
    repaired_at: Moment,
    /// Its health check has failed it, and has not passed since.
    pub was_restarted_for_check: bool,
    /// When it failed on the active node, if the core's jobs have yet to restart or stop the group.
    #[serde(default)]
    pub unrecovered_since: Option<Moment>,
}

/// What an inspection could not find out about a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberHealth {
    repair: Option<MemberState>,
    history: MemberHistory,
}

impl Service {
    /// Returns whether the member has yet to recover from its last failure.
    pub(super) fn is_unstable(&self, now: Moment) -> bool {
        let is_recent = now.since(self.history.repaired_at) < STABLE;
        self.history.failures > 0 && (self.state.is_in_repair() || is_recent)
    }

    pub(super) fn repaired(&mut self, now: Moment) {
        self.state.end_repair();
        self.history.repaired_at = now;
    }

    fn schedule_repair(&mut self, why: &str, least_pause: Duration, now: Moment) {
        let mut pause = Duration::ZERO;
        if self.is_unstable(now) {
            pause = backoff_delay(RETRY_PAUSE_MIN, self.history.failures).min(RETRY_PAUSE_MAX);
        } else {
            self.history.failures = 0;
        }

        self.history.failures = self.history.failures.saturating_add(1);
        self.state
            .begin_repair(why, now, now + pause.max(least_pause));
    }
}

impl Group {
    /// Returns the index and the failure of the member from which the next start restarts the group.
    pub(super) fn failure(&self) -> Option<(usize, MemberFailure)> {
        let mut services = self.services();
        services.find_map(|(index, service)| Some((index, service.state.failure()?)))
    }

    /// Makes the next start restart this member, instead of one that has failed earlier.
    pub(super) fn set_failure(&mut self, failed: usize, failure: MemberFailure) {
        for (index, service) in self.services_mut() {
            if index == failed {
                service.state.fail(failure);
            } else {
                service.state.forget_failure();
            }
        }
    }

    pub(super) fn forget_failure(&mut self) {
        for (_, service) in self.services_mut() {
            service.state.forget_failure();
        }
    }

    /// Returns the index of the member whose failure the core is dealing with, and the time of the failure.
    pub(super) fn unrecovered_member(&self) -> Option<(usize, Moment)> {
        let mut services = self.services();
        services.find_map(|(index, service)| Some((index, service.history.unrecovered_since?)))
    }

    /// Records that the member is down, and that its dependants start again after it.
    pub(super) fn mark_failed(&mut self, failed: usize, why: &str, pause: Duration, now: Moment) {
        let affected = self.with_dependants(failed);
        for (index, service) in self.services_mut() {
            if index == failed {
                service.schedule_repair(why, pause, now);
            } else if affected.contains(&index) {
                service.state.await_dependency();
            }
        }
    }

    pub(super) fn is_under_repair(&self, index: usize) -> bool {
        let service = self.members.get(index).and_then(|member| member.service());
        service.is_some_and(|service| service.state.is_in_repair())
    }

    /// Returns whether the group counts as whole although this member is down.
    pub(super) fn runs_without(&self, index: usize) -> bool {
        self.services().any(|(failed, service)| {
            matches!(service.state, MemberState::UnderRepair { .. })
                && self.with_dependants(failed).contains(&index)
                && self.serves_without(failed)
        })
    }

    /// Leaves the members that the group cannot do without to the next start job.
    pub(super) fn end_essential_repairs(&mut self) {
        let indexes = 0..self.members.len();
        let dispensable: Vec<_> = indexes.filter(|index| self.runs_without(*index)).collect();
        for (index, service) in self.services_mut() {
            if !dispensable.contains(&index) {
                service.state.end_repair();
            }
        }
    }

    /// Forgets what is known of the members, because they all start afresh.
    pub(super) fn reset_health(&mut self) {
        for (_, service) in self.services_mut() {
            service.state.end_repair();
            service.history = MemberHistory::default();
        }
    }

    pub(super) fn saved_health(&self) -> GroupHealth {
        let mut saved = GroupHealth::new();
        for (_, service) in self.services() {
            let health = MemberHealth {
                repair: service.state.is_in_repair().then(|| service.state.clone()),
                history: service.history,
            };
            if health != MemberHealth::default() {
                saved.insert(service.word.clone(), health);
            }
        }
        saved
    }

    /// Takes over what was known before a reload, or under the previous daemon.
    pub(super) fn restore_health(&mut self, saved: &GroupHealth) {
        for (_, service) in self.services_mut() {
            if let Some(health) = saved.get(&service.word) {
                service.state = health.repair.clone().unwrap_or(MemberState::Untouched);
                service.history = health.history;
            }
        }

        // An edit can be judged only if all that it touches is started.
        let has_new_dependant = self.services().any(|(index, it)| {
            self.runs_without(index)
                && (!it.state.is_in_repair() || self.probation.is_new(&it.word))
        });
        if self.probation.is_interrupting || has_new_dependant {
            self.reset_health();
        }
        self.end_essential_repairs();

        // A hung service still reports that it runs, so an inspection would overlook its failure.
        if let Some((index, at)) = self.unrecovered_member() {
            let is_requested = false;
            self.set_failure(index, MemberFailure { at, is_requested });
        }
    }
}
