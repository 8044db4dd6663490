//! How each member of an active group fares. This outlasts a reload and a restart of the daemon.

use super::state::{Group, MemberKind};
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

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum MemberState {
    /// It runs, or a job of the core is in charge of it.
    #[default]
    Working,
    /// The group runs without it, and the supervisor restarts it.
    Failed {
        why: String,
        at: Moment,
        retry_at: Moment,
    },
    /// It starts again after a failed member on which it depends.
    AwaitsDependency,
}

/// What is known of one service since its group came to this node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberHealth {
    pub(super) state: MemberState,
    pub(super) clients: Clients,
    /// The failures without a recovery in between, of those that the supervisor has handled itself.
    pub(super) failures: u32,
    repaired_at: Moment,
    /// Its health check has failed it, and has not passed since.
    pub(super) was_restarted_for_check: bool,
}

impl MemberHealth {
    pub(super) fn is_working(&self) -> bool {
        self.state == MemberState::Working
    }

    pub(super) fn failed_at(&self) -> Option<Moment> {
        match self.state {
            MemberState::Failed { at, .. } => Some(at),
            MemberState::Working | MemberState::AwaitsDependency => None,
        }
    }

    /// Returns whether the member has yet to recover from its last failure.
    pub(super) fn is_unstable(&self, now: Moment) -> bool {
        self.failures > 0 && (!self.is_working() || now.since(self.repaired_at) < STABLE)
    }

    pub(super) fn repaired(&mut self, now: Moment) {
        self.state = MemberState::Working;
        self.repaired_at = now;
    }

    fn fail(&mut self, why: &str, least_pause: Duration, now: Moment) {
        let mut pause = Duration::ZERO;
        if self.is_unstable(now) {
            pause = backoff_delay(RETRY_PAUSE_MIN, self.failures).min(RETRY_PAUSE_MAX);
        } else {
            self.failures = 0;
        }

        self.failures = self.failures.saturating_add(1);
        self.state = MemberState::Failed {
            why: why.to_owned(),
            at: now,
            retry_at: now + pause.max(least_pause),
        };
    }
}

impl Group {
    /// Records that the member is down, and that its dependants start again after it.
    pub(super) fn mark_failed(&mut self, index: usize, why: &str, pause: Duration, now: Moment) {
        for affected in self.with_dependants(index) {
            match self.health_mut(affected) {
                Some(health) if affected == index => health.fail(why, pause, now),
                Some(health) if health.is_working() => health.state = MemberState::AwaitsDependency,
                _ => {}
            }
        }
    }

    /// Returns whether the member is down while the supervisor, and no job, is in charge of it.
    pub(super) fn is_under_repair(&self, index: usize) -> bool {
        let service = self.members.get(index).and_then(|member| member.service());
        service.is_some_and(|service| !service.health.is_working())
    }

    /// Returns whether the group counts as whole although this member is down.
    pub(super) fn runs_without(&self, index: usize) -> bool {
        self.services().any(|(failed, service)| {
            service.health.failed_at().is_some()
                && self.with_dependants(failed).contains(&index)
                && self.serves_without(failed)
        })
    }

    /// Leaves the members that the group cannot do without to the next start job.
    pub(super) fn end_essential_repairs(&mut self) {
        for index in 0..self.members.len() {
            if self.is_under_repair(index)
                && !self.runs_without(index)
                && let Some(health) = self.health_mut(index)
            {
                health.state = MemberState::Working;
            }
        }
    }

    /// Forgets what is known of the members, because they all start afresh.
    pub(super) fn reset_health(&mut self) {
        for index in 0..self.members.len() {
            if let Some(health) = self.health_mut(index) {
                *health = MemberHealth::default();
            }
        }
    }

    pub(super) fn saved_health(&self) -> GroupHealth {
        let mut saved = GroupHealth::new();
        for (_, service) in self.services() {
            if service.health != MemberHealth::default() {
                saved.insert(service.word.clone(), service.health.clone());
            }
        }
        saved
    }

    /// Takes over what was known before a reload, or under the previous daemon.
    pub(super) fn restore_health(&mut self, saved: &GroupHealth) {
        for member in &mut self.members {
            if let MemberKind::Service(service) = &mut member.kind
                && let Some(health) = saved.get(&service.word)
            {
                service.health = health.clone();
            }
        }

        // An edit can be judged only if all that it touches is started.
        let has_new_dependant = self.services().any(|(index, it)| {
            self.runs_without(index) && (it.health.is_working() || self.probation.is_new(&it.word))
        });
        if self.probation.is_interrupting || has_new_dependant {
            self.reset_health();
        }
        self.end_essential_repairs();
    }

    pub(super) fn health_mut(&mut self, index: usize) -> Option<&mut MemberHealth> {
        match &mut self.members.get_mut(index)?.kind {
            MemberKind::Service(service) => Some(&mut service.health),
            _ => None,
        }
    }
}
